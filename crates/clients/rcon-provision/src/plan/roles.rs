//! Which hosts become managers. No manager is ever demoted.

use rcon_types::{Failure, FailureKind, Role};

use crate::{Cluster, Host};

/// The fewest managers that tolerate a failure.
const FAULT_TOLERANT: usize = 3;

/// Hosts by their position in the command.
pub struct Roles {
    /// All that are managers afterwards, in order.
    pub managers: Vec<usize>,
    /// Those of them that are workers now.
    pub promoted: Vec<usize>,
    /// Set if the cluster has more managers than were asked for.
    pub warning: Option<String>,
}

impl Roles {
    /// New hosts fill the vacancies before workers do. Without `--managers`, roles change only together with a join, so that an upgrade leaves
    /// the roles that an operator has chosen.
    pub fn choose(asked: Option<usize>, hosts: &[Host], cluster: Option<&Cluster>) -> Result<Self, Failure> {
        let role = |at: usize| Some(cluster?.node(hosts[at].member?.node)?.role);
        let with_role = |wanted: Option<Role>| (0..hosts.len()).filter(|at| role(*at) == wanted).collect::<Vec<_>>();
        let (new, workers) = (with_role(None), with_role(Some(Role::Worker)));
        let existing = cluster.map_or(0, |cluster| cluster.managers().count());
        let possible = existing + new.len() + workers.len();
        let wanted = match asked {
            Some(asked) if asked > possible => {
                let message = format!("--managers {asked} needs more hosts: these allow {possible}");
                return Err(Failure::new(FailureKind::InvalidArgument, message).hint("name more hosts, or ask for fewer managers"));
            }
            Some(asked) => asked,
            None if !new.is_empty() && (hosts.len() >= FAULT_TOLERANT || existing > 1) => FAULT_TOLERANT,
            None => 1,
        };
        let chosen: Vec<usize> = new.iter().chain(&workers).copied().take(wanted.saturating_sub(existing)).collect();
        let mut managers = [with_role(Some(Role::Manager)), chosen.clone()].concat();
        managers.sort_unstable();
        let warning = asked
            .filter(|asked| *asked < existing)
            .map(|asked| format!("the cluster keeps its {existing} managers instead of {asked}; `rconctl node demote` makes one a worker"));
        Ok(Self { managers, promoted: chosen.into_iter().filter(|at| workers.contains(at)).collect(), warning })
    }
}
