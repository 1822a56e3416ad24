//! What a plan consists of.

use std::fmt;

use rcon_types::Role;

use crate::{Address, Firewall, Installation, Version};

/// One thing that is done to one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Copy the package, install it, and start or restart the daemon.
    Install {
        /// As a Debian package or from the tarball.
        kind: Installation,
        /// The version of the package.
        version: Version,
        /// The version that it upgrades.
        replaces: Option<Version>,
    },
    /// Enable the service, so that it starts at boot.
    Enable,
    /// Start the daemon, or restart one that is not the installed program.
    Restart,
    /// Unlock the manager with the key that another one has.
    Unlock,
    /// Add these rules.
    OpenFirewall(Firewall),
    /// Run the doctor with these control, VXLAN and WireGuard ports, and stop at an error.
    Check([u32; 3]),
    /// Create the cluster.
    Init {
        /// As for `--advertise-addr`.
        advertise: String,
    },
    /// Join the cluster.
    Join {
        /// The role of the new node.
        role: Role,
        /// As for `--advertise-addr`.
        advertise: String,
        /// Addresses of managers to try before those that they advertise.
        through: Vec<Address>,
    },
    /// Make the worker a manager.
    Promote,
    /// Wait until [`why_not_ready`](crate::why_not_ready) has no reason, and unlock a manager that its restart has locked.
    Wait,
    /// Add this user to the group of the daemon's socket.
    GrantAccess(String),
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Install { version, replaces: None, .. } => write!(f, "install rcon {version}"),
            Self::Install { version, replaces: Some(old), .. } => write!(f, "upgrade rcon from {old} to {version}"),
            Self::Enable => f.write_str("enable rcond"),
            Self::Restart => f.write_str("restart rcond"),
            Self::Unlock => f.write_str("unlock the manager"),
            Self::OpenFirewall(firewall) => write!(f, "allow {} in the rules of {firewall}", firewall.rules.join(", ")),
            Self::Check(_) => f.write_str("run the doctor"),
            Self::Init { advertise } if advertise.is_empty() => f.write_str("create the cluster"),
            Self::Init { advertise } => write!(f, "create the cluster at {advertise}"),
            Self::Join { role, .. } => write!(f, "join as a {role}"),
            Self::Promote => f.write_str("promote to a manager"),
            Self::Wait => f.write_str("wait until the node is ready"),
            Self::GrantAccess(user) => write!(f, "add the user {user} to the group of rcond's socket"),
        }
    }
}

/// Hosts, by their position in the command, with their actions. The hosts of a stage work at the same time, and each does its actions in order.
pub type Stage = Vec<(usize, Vec<Action>)>;

/// The way from the facts to the request. A stage begins when the one before it has succeeded on all its hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// None of them is empty.
    pub stages: Vec<Stage>,
    /// The number of stages before the first join or promotion, if there is one. When they are done the hosts can probe each other, and
    /// the rest is planned again.
    pub preparation: Option<usize>,
    /// Whether the stages only bring the managers back, because the rest cannot be planned without them.
    pub is_partial: bool,
    /// The hosts that are managers afterwards.
    pub managers: Vec<usize>,
    /// The members that get another version.
    pub upgrades: Vec<usize>,
    /// Whether only some managers have this release before the stages. Such a cluster refuses new networks and settings.
    pub is_half_upgraded: bool,
    /// What the user should know, although it stops nothing.
    pub warnings: Vec<String>,
}

impl Plan {
    /// The plan without the doctor, for hosts that have just passed it.
    #[must_use]
    pub fn without_checks(mut self) -> Self {
        for mut stage in std::mem::take(&mut self.stages) {
            stage.iter_mut().for_each(|(_, actions)| actions.retain(|action| !matches!(action, Action::Check(_))));
            self.together(stage);
        }
        Self { preparation: None, ..self }
    }

    /// Adds a stage of the hosts that have something to do.
    pub(crate) fn together(&mut self, hosts: impl IntoIterator<Item = (usize, Vec<Action>)>) {
        let stage: Stage = hosts.into_iter().filter(|(_, actions)| !actions.is_empty()).collect();
        if !stage.is_empty() {
            self.stages.push(stage);
        }
    }

    /// Adds a stage for each host.
    pub(crate) fn one_by_one(&mut self, hosts: impl IntoIterator<Item = (usize, Vec<Action>)>) {
        hosts.into_iter().for_each(|host| self.together([host]));
    }
}
