//! Everything that depends on the format of the state. No other module of this crate compares formats.
//!
//! Entries of an earlier format replay with the effect that they had (`rules`). When no manager of an earlier format is left, the leader
//! writes [`next`], and that entry runs the migrations. Until then managers write only what [`admits`] allows.

mod claims;
mod copies;
mod gate;
mod logins;
mod nodes;
mod pins;
mod releases;
mod rollback_target;
mod rules;
mod saved_stacks;

use rcon_proto::{
    format::{CURRENT, PREVIOUS},
    v1,
};

pub(crate) use self::rules::Rule;
use self::rules::format_of;
pub use self::{
    claims::{has_claims, replace_pins},
    gate::{admits, restrict, restrict_status, restrict_volumes},
    nodes::{check_join, check_session, is_outdated, managers_left},
};
use crate::{
    ApplyError, SnapshotError, State,
    apply::{Halt, Transition},
    error::Refusal,
};

/// Whether the state has the format of this build.
#[must_use]
pub fn is_current(state: &State) -> bool {
    state.feature_level() == CURRENT
}

/// Whether the leader may plan tasks. A state that is older than the previous format only waits for its migration.
#[must_use]
pub fn is_plannable(state: &State) -> bool {
    state.feature_level() >= PREVIOUS
}

/// The cluster object for the `PutCluster` that runs the migrations, once no manager of an earlier format is left.
#[must_use]
pub fn next(state: &State) -> Option<v1::Cluster> {
    let cluster = state.cluster().filter(|cluster| cluster.feature_level < CURRENT && managers_left(state).is_empty())?;
    Some(v1::Cluster { feature_level: CURRENT, ..cluster.clone() })
}

/// Whether new overlays are encrypted by default, or will be after the migration. A request may be decided before that and written after it.
#[must_use]
pub fn encrypts_overlays(state: &State) -> bool {
    state.cluster().is_some_and(|cluster| cluster.encrypt_overlays || !state.follows(Rule::DefaultEncryption))
}

pub(crate) fn check_snapshot(snapshot: &v1::StateSnapshot) -> Result<(), SnapshotError> {
    let level = snapshot.cluster.as_ref().map_or(0, |cluster| cluster.feature_level);
    if level > CURRENT { Err(SnapshotError::FeatureLevel { level }) } else { Ok(()) }
}

pub(crate) const fn lowers_format(old: &v1::Cluster, new: &v1::Cluster) -> bool {
    new.feature_level < old.feature_level
}

impl Transition {
    /// A format that a manager does not support is refused; one that they all claim but this binary does not have stops it.
    pub(crate) fn check_format(&self, cluster: &v1::Cluster) -> Result<(), Halt> {
        let level = cluster.feature_level;
        if let Some((_, node)) = self.state.managers().find(|(_, node)| node.description.is_none() || format_of(node) < level) {
            let refusal = Refusal::invalid(format!("manager `{}` does not support feature level {level}", nodes::hostname(node)));
            return Err(refusal.hint("upgrade rcond on every manager first").into());
        }
        if level > CURRENT {
            return Err(Halt::Stop(ApplyError::FeatureLevel { index: self.index, level }));
        }
        Ok(())
    }

    /// Refuses a Raft id to a node that could not apply the log.
    pub(crate) fn check_manager_format(&self, node: &v1::Node) -> Result<(), Refusal> {
        let (level, knows) = (self.state.feature_level(), format_of(node));
        if self.state.follows(Rule::ManagerFormats) && knows < level {
            let message = format!("node `{}` supports feature level {knows}, the cluster is at {level}", nodes::hostname(node));
            return Err(Refusal::invalid(message).hint("upgrade rcond on that node first"));
        }
        Ok(())
    }

    /// Replaces the cluster object, and runs the migrations to its format.
    pub(crate) fn write_and_migrate(&mut self, cluster: &v1::Cluster) -> v1::written::Object {
        let from = self.state.feature_level();
        let begins = |rule: Rule| from < rule.first_format() && rule.first_format() <= cluster.feature_level;
        // The setting of an earlier format does not tell "off" from "never set".
        let encrypt_overlays = cluster.encrypt_overlays || begins(Rule::DefaultEncryption);
        let written = self.write_cluster(&v1::Cluster { encrypt_overlays, ..cluster.clone() });
        if begins(Rule::CopyIds) {
            self.issue_copy_ids();
        }
        if begins(Rule::Releases) {
            self.mark_served_services();
            self.migrate_stacks();
        }
        written
    }
}
