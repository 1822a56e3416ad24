//! `--cap-add` and `--cap-drop`, which have the same names in `create` and `update`.

use clap::Args;
use rcon_proto::v1;

use super::values;

/// Changes to the capabilities of a service's containers.
#[derive(Debug, Clone, Default, Args)]
pub struct CapabilityFlags {
    /// Add a Linux capability, or ALL; RESET clears those added so far
    #[arg(long, value_name = "CAP", value_parser = values::capability)]
    cap_add: Vec<String>,
    /// Drop a Linux capability, or ALL; RESET clears those dropped so far
    #[arg(long, value_name = "CAP", value_parser = values::capability)]
    cap_drop: Vec<String>,
}

impl CapabilityFlags {
    /// As in Docker, adding a dropped capability only cancels the drop and the reverse, and adding wins if the flags name one twice.
    pub fn apply(&self, security: &mut v1::Security) {
        let named = |flags: &[String]| flags.iter().filter(|name| *name != "RESET").cloned().collect::<Vec<_>>();
        for (flags, stored) in [(&self.cap_add, &mut security.cap_add), (&self.cap_drop, &mut security.cap_drop)] {
            if flags.iter().any(|name| name == "RESET") {
                stored.clear();
            }
        }
        for name in named(&self.cap_drop).into_iter().filter(|name| !self.cap_add.contains(name)) {
            shift(name, &mut security.cap_add, &mut security.cap_drop);
        }
        for name in named(&self.cap_add) {
            shift(name, &mut security.cap_drop, &mut security.cap_add);
        }
    }
}

/// Removes a capability from `opposite` if it is there, and otherwise adds it to `list`.
fn shift(name: String, opposite: &mut Vec<String>, list: &mut Vec<String>) {
    if opposite.contains(&name) {
        opposite.retain(|other| *other != name);
    } else if !list.contains(&name) {
        list.push(name);
    }
}
