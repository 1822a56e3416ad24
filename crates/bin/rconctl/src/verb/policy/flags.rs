//! The flags that give a new service or container its allow lists.

use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser},
};
use rcon_proto::{
    policy::{self, parse_setting},
    v1,
};
use rcon_types::policy::Mode;

use crate::report::{Report, invalid};

/// The flags of `service create`, `run` and `create`.
#[derive(Debug, Args)]
pub struct PolicyFlags {
    /// Accept connections over overlays only from SERVICE, stack:NAME or *, each with an optional :PORT[-PORT][/udp]; or none (repeatable)
    #[arg(long, value_name = "SOURCE")]
    allow_from: Vec<String>,
    /// Outside its overlays, connect only to an address, a CIDR or internet, each with an optional :PORT[-PORT][/udp]; or none (repeatable)
    #[arg(long, value_name = "DESTINATION")]
    allow_to: Vec<String>,
    /// Refuse what the allow lists do not allow (enforce, the default), or only count it (audit)
    #[arg(long, value_name = "MODE", value_parser = mode_parser(), hide_possible_values = true)]
    policy_mode: Option<Mode>,
}

impl PolicyFlags {
    /// Adds the flags to what labels have set.
    pub fn apply(&self, stored: &mut Option<v1::NetworkPolicy>) -> Result<(), Report> {
        let mut lists = stored.as_ref().map(policy::read).unwrap_or_default();
        for (name, has_flag, has_label) in [
            ("allow-from", !self.allow_from.is_empty(), lists.allow_from.is_some()),
            ("allow-to", !self.allow_to.is_empty(), lists.allow_to.is_some()),
            ("policy-mode", self.policy_mode.is_some(), lists.mode != Mode::Enforce),
        ] {
            if has_flag && has_label {
                return Err(invalid(format!("--{name} and the label rcon.{name} are the same setting; give only one of them")));
            }
        }
        if !self.allow_from.is_empty() {
            lists.allow_from = Some(parse_setting("--allow-from", &self.allow_from)?);
        }
        if !self.allow_to.is_empty() {
            lists.allow_to = Some(parse_setting("--allow-to", &self.allow_to)?);
        }
        lists.mode = self.policy_mode.unwrap_or(lists.mode);
        *stored = policy::write(&lists);
        Ok(())
    }
}

pub(super) fn mode_parser() -> impl TypedValueParser<Value = Mode> {
    PossibleValuesParser::new(["enforce", "audit"]).try_map(|text: String| text.parse::<Mode>())
}
