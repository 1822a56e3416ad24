//! The fan-out of a real replica after a panic.

use std::time::{Duration, SystemTime};

use rcon_identity::{Identity, Membership, NodeKey, RequestedKey};
use rcon_raft::{Consensus, RaftGate, RaftOptions};

use super::*;
use crate::{Founding, fixture::description, initial_transaction, replica::Change};

/// Nobody dials the only manager.
const ADDRESS: &str = "127.0.0.1:1";

#[tokio::test]
async fn a_panic_ends_the_sessions_and_the_next_ones_miss_no_change() {
    let (directory, key, gate) = (tempfile::tempdir().unwrap(), NodeKey::generate().unwrap(), RaftGate::new());
    let requested = RequestedKey::from_request(&key.certificate_request().unwrap()).unwrap();
    let founded = initial_transaction(&Founding::new(description(1), ADDRESS.to_owned()), &requested, SystemTime::now()).unwrap();
    let identity = Arc::new(Identity::new(Membership { key, certificate: founded.certificate, roots: founded.roots }).unwrap());
    let node = identity.node_id();
    let options = RaftOptions::new(directory.path().join("raft"), node, ADDRESS.to_owned());
    let consensus = Consensus::bootstrap(options, Arc::clone(&identity), &gate, founded.txn).await.unwrap();
    let shared = Arc::new(Shared::new(Replica::new(consensus), identity));
    let set_state = async |state: v1::NodeState| {
        let op = v1::SetNodeState { node_id: rcon_proto::convert::id_bytes(node), state: state.into(), message: String::new() };
        shared.replica.propose(Change::new(vec![v1::op::Op::SetNodeState(op)]), &shared.replica.state()).await.unwrap().index
    };

    let mut is_first = true;
    tokio::spawn(supervise(Arc::clone(&shared), move |shared| {
        let panics = std::mem::take(&mut is_first);
        async move {
            if panics {
                shared.fanout.mailbox.changed().await;
                let _held = (shared.fanout.mailbox.take(), shared.fanout.schedule.locked());
                panic!("planted: it loses a change, and poisons the lock");
            }
            follow(shared).await;
        }
    }));
    let sessions = async {
        let (mut session, old) = (shared.sessions.begin(node).unwrap(), shared.fanout.subscribe(&shared.replica, node));
        old.take().unwrap();
        let lost = set_state(v1::NodeState::Down).await;
        session.displaced().await;
        assert!(old.quiet().is_none(), "the old session must not pass for up to date");

        let new = shared.fanout.subscribe(&shared.replica, node);
        drop(old);
        assert!(new.take().is_some_and(|first| first.before.is_none() && first.after.revision().0 >= lost));
        let next = set_state(v1::NodeState::Ready).await;
        while new.take().is_none_or(|batch| batch.after.revision().0 < next) {
            new.changed().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), sessions).await.unwrap();
}
