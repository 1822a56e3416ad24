//! A cluster that goes on with one manager: after the others were lost for good, or on a new host out of a backup.
//!
//! Pure but for the randomness of ids: the state of before flows in, that of after flows out, under a new epoch that shuts out managers of the old one.
//! Those go on as workers when they come back. Nodes, networks, tokens and the authority stay.

use std::time::{Duration, SystemTime};

use rcon_identity::{CertificateChain, IdentityError, RequestedKey, RootBundle, Subject, UnlockKey, lock};
use rcon_proto::{Message, convert, v1};
use rcon_state::{State, rejected_failure};
use rcon_types::{Failure, FailureKind, NodeId, Role};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::{
    authority::{authority, roots},
    random::{self, RandomError},
    transaction::{op, transaction},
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
    let broken = |error: &dyn std::fmt::Display| {
        Failure::new(FailureKind::Internal, error.to_string()).during("could not set up the cluster's state")
    };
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
    let txn = transaction(random::id().map_err(RandomError::failure)?, now, ops.into_iter().map(op).collect());
    let mut after = state.clone();
    let outcome = after.apply(state.revision().0 + 1, &txn).map_err(|error| broken(&error))?;
    outcome.result.map_err(|rejected| rejected_failure(&rejected))?;
    Ok(after)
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
    let broken = |why: &str| Failure::new(FailureKind::InvalidArgument, why).during("this backup is incomplete");
    let had_address = |node: &v1::Node| node.manager.as_ref().is_some_and(|manager| manager.address == address);
    let (node_id, _) = state.managers().max_by_key(|(_, node)| had_address(node)).ok_or_else(|| broken("it has no manager"))?;
    let mut snapshot = state.snapshot();
    for node in snapshot.nodes.iter_mut().filter(|node| node.id[..] == node_id.to_bytes()) {
        node.description = Some(description.clone());
        node.public_key_digest = key.digest().to_vec().into();
        node.control_address_override.clear();
        node.reached_addresses.clear();
    }
    let state = State::from_snapshot(snapshot).map_err(|error| broken(&error.to_string()))?;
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
