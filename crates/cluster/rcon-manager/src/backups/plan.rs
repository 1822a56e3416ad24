//! When a backup is due, which nodes get it, and what is recorded of it. Pure.

use rcon_backup::{BackupName, Reason};
use rcon_proto::{Bytes, Message, backups::INTERVAL_MS, v1};
use rcon_state::State;
use rcon_types::{Failure, NodeId, Revision};
use sha2::{Digest as _, Sha256};

use crate::limits::{BACKUP_COPIES, BACKUP_DELAY_MS, BACKUP_DELAY_PER_NODE_MS, BACKUP_ERROR_CHARS, BACKUP_RETRY_MS};

/// Since when the newest backup has been outdated.
#[derive(Default)]
pub struct Changes {
    /// The last attempt that was seen.
    attempted_ms: u64,
    checked: Option<Revision>,
    since_ms: Option<u64>,
}

impl Changes {
    /// Why a backup is due now. A clock that was set back counts as time that has passed, so it cannot suspend backups.
    pub fn due(&mut self, state: &State, now_ms: u64) -> Option<Reason> {
        let cluster = state.cluster()?;
        let (settings, status) = (cluster.backups.as_ref()?, cluster.backup_status.as_ref()?);
        if self.attempted_ms != status.attempted_ms {
            *self = Self { attempted_ms: status.attempted_ms, ..Self::default() };
        }
        if settings.request != status.request {
            return Some(Reason::Requested);
        }
        let may_retry = now_ms.abs_diff(status.attempted_ms) >= BACKUP_RETRY_MS;
        if status.created_ms != status.attempted_ms && !may_retry {
            return None;
        }
        if now_ms.abs_diff(status.scheduled_ms) >= INTERVAL_MS {
            return Some(Reason::Scheduled);
        }
        if self.since_ms.is_none() && self.checked.replace(state.revision()) != Some(state.revision()) && is_outdated(state, status) {
            self.since_ms = Some(now_ms);
        }
        let delay_ms = BACKUP_DELAY_MS + BACKUP_DELAY_PER_NODE_MS * state.node_count() as u64;
        let has_changed = self.since_ms.is_some_and(|since_ms| now_ms.abs_diff(since_ms) >= delay_ms);
        (has_changed || (may_retry && !status.error.is_empty())).then_some(Reason::Change)
    }
}

fn is_outdated(state: &State, status: &v1::BackupStatus) -> bool {
    let copies = ready(state).filter(|(_, node)| status.node_ids.contains(&node.id)).count();
    (status.error.is_empty() && copies < wanted_copies(state)) || status.fingerprint != fingerprint(state)
}

/// After a restore or a recovery, a node's state is that of the past until it has reported to the new manager.
fn ready(state: &State) -> impl Iterator<Item = (NodeId, &v1::Node)> {
    let is_current = move |id| state.epoch() == 1 || state.volume_inventory(id).is_some_and(|inventory| inventory.epoch == state.epoch());
    state.nodes().filter(move |(id, node)| node.state() == v1::NodeState::Ready && is_current(*id))
}

fn wanted_copies(state: &State) -> usize {
    ready(state).take(BACKUP_COPIES).count().max(1)
}

/// A digest of what a restored cluster could not work out again. Tasks, endpoints and the liveness of nodes are left out.
pub fn fingerprint(state: &State) -> Bytes {
    let mut digest = Sha256::new();
    if let Some(cluster) = state.cluster() {
        let repository = cluster.repository.clone().map(|all| v1::BackupRepository { checked_ms: 0, damage: String::new(), ..all });
        digest.update(v1::Cluster { version: 0, backup_status: None, repository, ..cluster.clone() }.encode_to_vec());
    }
    for (_, node) in state.nodes() {
        digest.update(&node.public_key_digest);
        digest.update(format!("{} {} {:?} {}", node.role, node.availability, node.labels, node.control_address_override));
    }
    for (node, copy) in state.all_volume_copies() {
        for claim in state.claims_on(&copy.name, Some(node)) {
            digest.update(format!("{node} {} {} {} {}", claim.name, claim.service, claim.slot, claim.started));
        }
    }
    for (id, service) in state.services() {
        let container = service.spec.as_ref().and_then(|spec| spec.task.as_ref()?.container.as_ref());
        if let Some(login) = container.and_then(|container| state.service_login(id, &container.image)) {
            digest.update(login.encode_to_vec());
        }
    }
    state.replications().for_each(|replication| digest.update(replication.encode_to_vec()));
    if let Some(alerting) = state.alerting() {
        digest.update(format!("{} {} {} {}", alerting.alert_url, alerting.heartbeat_url, alerting.format, alerting.delay_ms));
    }
    let versions = state.services().map(|(_, service)| service.spec_version);
    let versions = versions.chain(state.networks().map(|(_, network)| network.version));
    let versions = versions.chain(state.secrets().map(|(_, secret)| secret.version));
    versions.chain(state.tokens().map(|(_, token)| token.version)).for_each(|version| digest.update(version.to_le_bytes()));
    digest.finalize().to_vec().into()
}

/// The nodes to try, with their hostnames: the leader, other managers, then workers, those behind NAT last. Ties go by hostname, so that
/// an operator who has lost the managers knows where to look.
pub fn candidates(state: &State, leader: NodeId) -> Vec<(NodeId, String)> {
    let nodes = ready(state).filter(|(id, _)| *id != leader).chain(state.node(leader).map(|node| (leader, node)));
    let ranked = nodes.filter_map(|(id, node)| {
        let described = node.description.as_ref()?;
        Some(((id != leader, node.manager.is_none(), described.behind_nat), &described.hostname, id))
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_unstable();
    ranked.into_iter().take(2 * BACKUP_COPIES).map(|(_, hostname, id)| (id, hostname.clone())).collect()
}

/// One backup, while it is being stored.
pub struct Attempt {
    pub name: BackupName,
    /// The nodes that have stored it.
    pub node_ids: Vec<Bytes>,
    pub failures: Vec<Failure>,
    began_ms: u64,
}

impl Attempt {
    pub fn new(state: &State, reason: Reason, now_ms: u64) -> Self {
        let cluster = state.cluster_id().map(|id| id.short()).unwrap_or_default();
        let created_s = u32::try_from(now_ms / 1000).unwrap_or(u32::MAX);
        let name = BackupName { cluster, epoch: state.epoch(), revision: state.revision().0, created_s, reason };
        Self { name, node_ids: Vec::new(), failures: Vec::new(), began_ms: now_ms }
    }

    /// What to record. `state` is the one that was backed up.
    pub fn status(self, state: &State) -> v1::BackupStatus {
        let before = state.cluster().and_then(|cluster| cluster.backup_status.clone()).unwrap_or_default();
        let request = state.cluster().and_then(|cluster| cluster.backups.as_ref()).map_or(0, |settings| settings.request);
        let status = v1::BackupStatus { attempted_ms: self.began_ms, request, error: self.error(wanted_copies(state)), ..before };
        if self.node_ids.is_empty() {
            return status;
        }
        let begins_interval = self.name.reason == Reason::Scheduled || status.scheduled_ms == 0;
        v1::BackupStatus {
            created_ms: self.began_ms,
            name: self.name.to_string(),
            node_ids: self.node_ids,
            fingerprint: fingerprint(state),
            scheduled_ms: if begins_interval { self.began_ms } else { status.scheduled_ms },
            ..status
        }
    }

    fn error(&self, wanted: usize) -> String {
        if self.node_ids.len() >= wanted {
            return String::new();
        }
        let one_line = |failure: &Failure| [std::slice::from_ref(&failure.message), &failure.causes[..]].concat().join(": ");
        let reasons: Vec<String> = self.failures.iter().map(one_line).collect();
        let error = format!("the backup was stored on {} of {wanted} nodes: {}", self.node_ids.len(), reasons.join("; "));
        error.chars().filter(|character| !character.is_control()).take(BACKUP_ERROR_CHARS).collect()
    }
}
