//! A cluster that goes on with one manager: after the others were lost for good, or on a new host out of a backup.
//!
//! Pure but for the randomness of ids: the state of before flows in, that of after flows out, under a new epoch that shuts out managers of the old one.
//! Those go on as workers when they come back. Nodes, networks, tokens and the authority stay.

use std::time::{Duration, SystemTime};

use rcon_identity::{CertificateChain, IdentityError, RequestedKey, RootBundle, Subject, UnlockKey, lock};
use rcon_proto::{
    Message,
    backups::{FORMER_MANAGER_LABEL, RESTORING_LABEL},
    convert, v1,
};
use rcon_state::{State, rejected_failure};
use rcon_types::{Failure, FailureKind, NodeId, Role};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::{
    authority::{authority, roots},
    random::{self, RandomError},
    transaction::{milliseconds, op, transaction},
};

/// A backup begins so; then come the SHA-256 of the rest (32 bytes), and the state's snapshot.
const MAGIC: &[u8; 8] = b"RCONBAK1";

/// What a backup's seal is over, so that nothing else that the same key has sealed is taken for one.
const BACKUP: &str = "backup";

/// The state as a file, with the cluster's keys in it; of a cluster that locks its managers, sealed with the key that people hold.
///
/// # Errors
/// When there is no randomness to seal it with.
pub fn pack(state: &State) -> Result<Vec<u8>, Failure> {
    let snapshot = Zeroizing::new(state.snapshot().encode_to_vec());
    let open = [MAGIC.as_slice(), &Sha256::digest(&*snapshot), &snapshot].concat();
    match state.cluster().and_then(|cluster| UnlockKey::from_slice(&cluster.unlock_key)) {
        Some(key) => Ok(lock::seal_with(key.as_bytes(), BACKUP, &Zeroizing::new(open))?),
        None => Ok(open),
    }
}

/// The state of a file that [`pack`] has made.
///
/// # Errors
/// When it is another file, or not whole; where it is sealed, also when the key is another, or missing.
pub fn unpack(backup: &[u8], key: Option<&UnlockKey>) -> Result<State, Failure> {
    if lock::is_sealed(backup) {
        let key = key.ok_or_else(|| {
            Failure::new(FailureKind::FailedPrecondition, "the backup is locked")
                .hint("give the unlock key that the cluster had when the backup was made")
                .field("unlock_key")
        })?;
        let opened = lock::open_with(key.as_bytes(), BACKUP, backup).ok_or_else(|| {
            Failure::new(FailureKind::InvalidArgument, IdentityError::WrongUnlockKey.to_string())
                .during("could not open the backup")
                .hint("it is encrypted with the unlock key that the cluster had when it was made; if the key is right, the file is damaged")
        })?;
        return unpack_open(&opened);
    }
    unpack_open(backup)
}

fn unpack_open(backup: &[u8]) -> Result<State, Failure> {
    let refuse = |why: String| Failure::new(FailureKind::InvalidArgument, why).during("this is not a cluster backup");
    let rest = backup.strip_prefix(MAGIC.as_slice()).ok_or_else(|| refuse("it has the wrong header".to_owned()))?;
    let (digest, snapshot) = rest.split_first_chunk::<32>().ok_or_else(|| refuse("it is truncated".to_owned()))?;
    if Sha256::digest(snapshot)[..] != digest[..] {
        return Err(refuse("it is damaged or truncated".to_owned()));
    }
    let state = State::decode_snapshot(snapshot).map_err(|error| refuse(error.to_string()))?;
    if state.cluster().is_none() {
        return Err(refuse("it contains no state".to_owned()));
    }
    Ok(state)
}

/// The state with `only`, which is a manager in it, as the only one, reached at `address`.
///
/// # Errors
/// When it is none.
pub fn alone(state: &State, only: NodeId, address: &str, now: SystemTime) -> Result<State, Failure> {
    let cluster = state.cluster().ok_or_else(|| broken(&"it contains no cluster"))?;
    let mut ops = vec![v1::op::Op::PutCluster(v1::Cluster { epoch: cluster.epoch + 1, ..cluster.clone() })];
    for (id, node) in state.nodes() {
        if node.manager.is_some() {
            ops.push(v1::op::Op::ClearManager(convert::id_bytes(id)));
        }
        if id != only && node.role() == v1::Role::Manager {
            ops.push(v1::op::Op::UpdateNodeSpec(v1::Node { role: v1::Role::Worker.into(), ..node.clone() }));
        }
    }
    ops.push(v1::op::Op::ReserveRaftId(v1::ReserveRaftId { node_id: convert::id_bytes(only), address: address.to_owned() }));
    applied(state, ops, now)
}

fn broken(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(FailureKind::Internal, error.to_string()).during("could not set up the cluster's state")
}

fn applied(state: &State, ops: Vec<v1::op::Op>, now: SystemTime) -> Result<State, Failure> {
    let txn = transaction(random::id().map_err(RandomError::failure)?, now, ops.into_iter().map(op).collect());
    let mut after = state.clone();
    let outcome = after.apply(state.revision().0 + 1, &txn).map_err(|error| broken(&error))?;
    outcome.result.map_err(|rejected| rejected_failure(&rejected))?;
    Ok(after)
}

/// The manager whose id a new host gets, since the other nodes accept no other: the one that had its address, or else its name.
fn predecessor(state: &State, host: &v1::NodeDescription, address: &str) -> Result<NodeId, Failure> {
    let had_address = |node: &v1::Node| node.manager.as_ref().is_some_and(|manager| manager.address == address);
    let had_name = |node: &v1::Node| node.description.as_ref().is_some_and(|former| former.hostname == host.hostname);
    let best = state.managers().max_by_key(|(_, node)| (had_address(node), had_name(node)));
    best.map(|(id, _)| id).ok_or_else(|| broken(&"it has no manager"))
}

/// Prepares a state from a repository for [`on_new_host`]. `epoch` is the latest of the cluster's backups there.
///
/// The host gets only the id of its predecessor, which keeps its labels, tasks and volumes under a new one. So every former node is down
/// until it reconnects or is replaced by name, and the host is paused until the data is back.
///
/// # Errors
/// When the state is not one of a whole cluster.
pub fn from_repository(
    state: &State,
    host: &v1::NodeDescription,
    address: &str,
    (repository, epoch): (v1::BackupRepository, u64),
    now: SystemTime,
) -> Result<State, Failure> {
    let (id, renamed) = (predecessor(state, host, address)?.to_bytes(), random::bytes::<16>().map_err(RandomError::failure)?);
    // An id is random, so its bytes are found in exactly the fields that refer to the node.
    let mut snapshot = Zeroizing::new(state.snapshot().encode_to_vec());
    for start in 0..snapshot.len() {
        if snapshot[start..].starts_with(&id) {
            snapshot[start..start + id.len()].copy_from_slice(&renamed);
        }
    }
    let mut snapshot = v1::StateSnapshot::decode(&snapshot[..]).map_err(|error| broken(&error))?;
    snapshot.nodes.sort_by(|one, other| one.id.cmp(&other.id));
    let state = State::from_snapshot(snapshot).map_err(|error| broken(&error))?;
    let mut cluster = state.cluster().cloned().unwrap_or_default();
    let kept = cluster.repository.get_or_insert_default();
    (kept.access, kept.state_key, cluster.epoch) = (repository.access, repository.state_key, epoch.max(cluster.epoch));
    let mut ops = vec![v1::op::Op::PutCluster(cluster)];
    for (_, node) in state.nodes() {
        let (mut node, node_id) = (node.clone(), node.id.clone());
        node.labels.remove(RESTORING_LABEL);
        node.labels.extend((node.role() == v1::Role::Manager).then(|| (FORMER_MANAGER_LABEL.to_owned(), String::new())));
        ops.extend([v1::op::Op::ClearManager(node_id.clone()), v1::op::Op::UpdateNodeSpec(node)]);
        ops.push(v1::op::Op::SetNodeState(v1::SetNodeState { node_id, state: v1::NodeState::Down.into(), ..Default::default() }));
    }
    ops.push(v1::op::Op::CreateNode(v1::Node {
        id: id.to_vec().into(),
        created_ms: milliseconds(now),
        role: v1::Role::Manager.into(),
        availability: v1::Availability::Pause.into(),
        labels: [(RESTORING_LABEL.to_owned(), String::new())].into(),
        description: Some(host.clone()),
        public_key_digest: vec![0; 32].into(),
        ..Default::default()
    }));
    ops.push(v1::op::Op::ReserveRaftId(v1::ReserveRaftId { node_id: id.to_vec().into(), address: address.to_owned() }));
    applied(&state, ops, now)
}

/// A cluster on a new host.
#[derive(Debug)]
pub struct Restored {
    /// With the host as its only manager.
    pub state: State,
    /// The host.
    pub node_id: NodeId,
    /// Its certificate.
    pub certificate: CertificateChain,
    /// Whom it trusts.
    pub roots: RootBundle,
}

/// The state with a new host, which proved `key`, in the place of a manager: of the one that had its address, if there is one, since that is whom the
/// other nodes look for there.
///
/// # Errors
/// When the state is not one of a whole cluster.
pub fn on_new_host(
    state: &State,
    description: v1::NodeDescription,
    address: &str,
    key: &RequestedKey,
    now: SystemTime,
) -> Result<Restored, Failure> {
    let (node_id, mut snapshot) = (predecessor(state, &description, address)?, state.snapshot());
    // No backup is late for the time in which the cluster did not exist.
    if let Some(v1::Cluster { repository, backups, backup_status, .. }) = &mut snapshot.cluster {
        repository.iter_mut().for_each(|repository| (repository.since_ms, repository.is_restored) = (milliseconds(now), true));
        backups.iter_mut().for_each(|settings| settings.enabled_ms = milliseconds(now));
        backup_status.iter_mut().for_each(|status| status.error.clear());
    }
    for node in snapshot.nodes.iter_mut().filter(|node| node.id[..] == node_id.to_bytes()) {
        node.description = Some(description.clone());
        node.public_key_digest = key.digest().to_vec().into();
        node.control_address_override.clear();
        node.reached_addresses.clear();
    }
    let state = State::from_snapshot(snapshot).map_err(|error| broken(&error))?;
    let authority = authority(&state)?;
    let life = Duration::from_secs(state.cluster().map_or(0, |cluster| cluster.certificate_life_s));
    let subject = Subject { node_id, role: Role::Manager, cluster_id: authority.cluster_id() };
    let (certificate, roots) = (authority.issue(key, subject, life, now)?, roots(&state)?);
    Ok(Restored { state: alone(&state, node_id, address, now)?, node_id, certificate, roots })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Fixture, description, now, requested_key};

    #[test]
    fn one_manager_goes_on_alone_and_the_others_are_workers() {
        let mut fixture = Fixture::new();
        let (first, second) = (fixture.founded.node_id, fixture.add_manager(2));
        let after = alone(&fixture.state, second, "10.0.0.2:2377", now()).unwrap();
        assert_eq!(after.epoch(), 2);
        let managers: Vec<NodeId> = after.managers().map(|(id, _)| id).collect();
        assert_eq!(managers, [second]);
        assert_eq!(after.node(first).unwrap().role(), v1::Role::Worker);
        assert!(after.node(second).unwrap().manager.as_ref().unwrap().raft_id > fixture.state.revision().0, "its Raft id is a new one");
        let stranger = NodeId::from_bytes([77; 16]);
        assert!(alone(&fixture.state, stranger, "10.0.0.2:2377", now()).is_err());
    }

    #[test]
    fn a_host_that_restores_from_a_repository_gets_a_managers_id_but_not_its_labels_or_volumes() {
        let mut fixture = Fixture::new();
        let id = fixture.founded.node_id;
        let node = v1::Node { labels: [("disk".to_owned(), "ssd".to_owned())].into(), ..fixture.state.node(id).unwrap().clone() };
        let copy = v1::VolumeCopy { name: "data".to_owned(), node_id: node.id.clone(), used: true, ..Default::default() };
        let edit = v1::EditVolumes { copies: vec![copy], ..Default::default() };
        fixture.apply(vec![v1::op::Op::UpdateNodeSpec(node), v1::op::Op::EditVolumes(edit)]);
        let repository = v1::BackupRepository { state_key: vec![7; 32].into(), ..Default::default() };
        let state = from_repository(&fixture.state, &description(9), "10.0.0.9:2377", (repository.clone(), 5), now()).unwrap();
        let Restored { state, node_id, .. } = on_new_host(&state, description(9), "10.0.0.9:2377", &requested_key(), now()).unwrap();

        let (own, (former_id, former)) = (state.node(id).unwrap(), state.nodes().find(|(other, _)| *other != id).unwrap());
        assert_eq!((node_id, state.epoch(), own.availability()), (id, 6, v1::Availability::Pause));
        assert_eq!(Vec::from_iter(own.labels.keys()), [RESTORING_LABEL]);
        assert_eq!(Vec::from_iter(former.labels.keys()), ["disk", FORMER_MANAGER_LABEL]);
        assert_eq!((former.state(), former.role()), (v1::NodeState::Down, v1::Role::Worker));
        assert_eq!(Vec::from_iter(state.volume_copies("data").map(|(node, _)| node)), [former_id]);
        let expected = v1::BackupRepository { since_ms: milliseconds(now()), is_restored: true, ..repository };
        assert_eq!(state.cluster().unwrap().repository, Some(expected));
    }

    #[test]
    fn the_new_id_of_a_former_manager_may_sort_anywhere_among_the_nodes() {
        let mut fixture = Fixture::new();
        for number in 2..6 {
            fixture.add_node(number, Role::Worker);
        }
        for _ in 0..20 {
            let state = from_repository(&fixture.state, &description(9), "10.0.0.9:2377", Default::default(), now()).unwrap();
            assert_eq!(state.node_count(), 6);
        }
    }

    #[test]
    fn a_restored_stack_has_its_releases_and_gives_out_later_tickets() {
        let mut fixture = Fixture::new();
        for _ in 0..2 {
            let change = v1::ReleaseChange { release: Some(Default::default()), ..Default::default() };
            fixture.apply(vec![v1::op::Op::CommitRelease(v1::CommitRelease {
                stack: "shop".to_owned(),
                version: fixture.state.stack("shop").map_or(0, |stack| stack.version),
                ticket: fixture.state.revision().0,
                data: Some(v1::ReleaseData { bytes: change.encode_to_vec().into() }),
                ..Default::default()
            })]);
        }
        let state = unpack(&pack(&fixture.state).unwrap(), None).unwrap();
        let restored = on_new_host(&state, description(9), "10.0.0.9:2377", &requested_key(), now()).unwrap().state;
        let stack = restored.stack("shop").unwrap();
        assert_eq!((Some(stack), stack.releases.len()), (fixture.state.stack("shop"), 2));
        assert!(stack.ticket < restored.revision().0);
    }

    #[test]
    fn a_backup_of_a_locked_cluster_opens_with_its_key_alone() {
        let mut fixture = Fixture::new();
        let (key, other) = (UnlockKey::generate().unwrap(), UnlockKey::generate().unwrap());
        let cluster = v1::Cluster { unlock_key: key.as_bytes().to_vec().into(), ..fixture.state.cluster().unwrap().clone() };
        fixture.apply(vec![v1::op::Op::PutCluster(cluster)]);
        let backup = pack(&fixture.state).unwrap();
        assert_eq!(unpack(&backup, Some(&key)).unwrap().digest(), fixture.state.digest());
        assert!(unpack(&backup, None).unwrap_err().message.contains("locked"));
        assert!(unpack(&backup, Some(&other)).is_err());
        assert!(!backup.windows(8).any(|bytes| bytes == &fixture.state.cluster().unwrap().ca_key_pkcs8[..8]));
    }

    #[test]
    fn a_backup_comes_back_on_a_new_host_or_is_refused() {
        let fixture = Fixture::new();
        let backup = pack(&fixture.state).unwrap();
        let state = unpack(&backup, None).unwrap();
        let restored = on_new_host(&state, description(9), "10.0.0.9:2377", &requested_key(), now()).unwrap();
        assert_eq!((restored.state.nodes().count(), restored.state.managers().count()), (1, 1));
        assert_eq!(restored.node_id, fixture.founded.node_id, "others look for it there");
        assert_eq!(restored.certificate.identity(now()).unwrap().node_id, restored.node_id);
        assert_eq!(restored.roots.to_pem(), fixture.founded.roots.to_pem());
        for cut in 0..backup.len() {
            assert!(unpack(&backup[..cut], None).is_err(), "cut at {cut}");
        }
        for byte in (0..backup.len()).step_by(7) {
            let mut flipped = backup.clone();
            flipped[byte] ^= 4;
            assert!(unpack(&flipped, None).is_err(), "byte {byte}");
        }
    }
}
