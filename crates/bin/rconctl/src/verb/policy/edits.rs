//! The flags that change the allow lists of a service.

use std::{collections::BTreeSet, fmt::Display, str::FromStr};

use clap::Args;
use rcon_proto::{
    policy::{self, parse_setting},
    v1,
};
use rcon_types::{Failure, policy::Mode};

use super::flags::mode_parser;
use crate::report::{Report, invalid};

/// The flags of `service update`.
#[derive(Debug, Args)]
pub struct PolicyEdits {
    /// Add to the sources that may connect: SERVICE, stack:NAME or *, with an optional :PORT; the first entry shuts out all others (repeatable)
    #[arg(long, value_name = "SOURCE")]
    allow_from_add: Vec<String>,
    /// Remove a source; without its last entry the list allows nothing (repeatable)
    #[arg(long, value_name = "SOURCE")]
    allow_from_rm: Vec<String>,
    /// Drop the list of sources, before any --allow-from-add
    #[arg(long, conflicts_with = "allow_from_rm")]
    allow_from_clear: bool,
    /// Add to the destinations: an address, a CIDR or internet, with an optional :PORT; the first entry shuts out all others (repeatable)
    #[arg(long, value_name = "DESTINATION")]
    allow_to_add: Vec<String>,
    /// Remove a destination; without its last entry the list allows nothing (repeatable)
    #[arg(long, value_name = "DESTINATION")]
    allow_to_rm: Vec<String>,
    /// Drop the list of destinations, before any --allow-to-add
    #[arg(long, conflicts_with = "allow_to_rm")]
    allow_to_clear: bool,
    /// Refuse what the allow lists do not allow (enforce), or only count it (audit)
    #[arg(long, value_name = "MODE", value_parser = mode_parser(), hide_possible_values = true)]
    policy_mode: Option<Mode>,
}

impl PolicyEdits {
    /// Applies the flags. A policy that they do not change stays as it is stored.
    pub fn apply(&self, stored: &mut Option<v1::NetworkPolicy>) -> Result<(), Report> {
        let before = stored.as_ref().map(policy::read).unwrap_or_default();
        let mut lists = before.clone();
        ListEdit { flag: "--allow-from", clear: self.allow_from_clear, remove: &self.allow_from_rm, add: &self.allow_from_add }
            .apply(&mut lists.allow_from)?;
        ListEdit { flag: "--allow-to", clear: self.allow_to_clear, remove: &self.allow_to_rm, add: &self.allow_to_add }
            .apply(&mut lists.allow_to)?;
        lists.mode = self.policy_mode.unwrap_or(lists.mode);
        if lists != before {
            *stored = policy::normalise(policy::write(&lists))?;
        }
        Ok(())
    }
}

struct ListEdit<'a> {
    flag: &'a str,
    clear: bool,
    remove: &'a [String],
    add: &'a [String],
}

impl ListEdit<'_> {
    /// Removing an entry that is not there is an error: the connections that it was meant to end might go on.
    fn apply<R: FromStr<Err = Failure> + Ord + Display>(&self, list: &mut Option<BTreeSet<R>>) -> Result<(), Report> {
        let flag = self.flag;
        if self.clear {
            *list = None;
        }
        let removed = parse_setting::<R>(&format!("{flag}-rm"), self.remove)?;
        if removed.is_empty() && !self.remove.is_empty() {
            return Err(invalid(format!("{flag}-rm: `none` is no entry")).with_hint(format!("{flag}-clear drops the list")));
        }
        for rule in removed {
            if !list.as_mut().is_some_and(|list| list.remove(&rule)) {
                let hint = "give the entry with its port, as `rconctl service inspect --pretty` shows it".to_owned();
                return Err(invalid(format!("{flag}-rm: the service has no entry `{rule}`")).with_hint(hint));
            }
        }
        if self.add.is_empty() {
            return Ok(());
        }
        let (added, list) = (parse_setting::<R>(&format!("{flag}-add"), self.add)?, list.get_or_insert_default());
        if added.is_empty() && !list.is_empty() {
            let hint = format!("to allow nothing, give {flag}-clear too");
            return Err(invalid(format!("{flag}-add: `none` cannot be added to a list that has entries")).with_hint(hint));
        }
        list.extend(added);
        Ok(())
    }
}
