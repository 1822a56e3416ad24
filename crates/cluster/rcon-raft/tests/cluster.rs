//! Three managers over mutual TLS: what they agree on survives the leader, a restart and a repetition.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::support::{Cluster, DEADLINE, eventually, patient};
use rcon_identity::Lock;
use rcon_proto::{convert, v1};
use rcon_raft::{Consensus, ProposeError, RaftError, Timing};
use rcon_types::{FailureKind, Role};

fn has(consensus: &Consensus, name: &str) -> bool {
    consensus.state().network_by_name(name).is_some()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_proposed_on_any_manager_is_read_on_any_other() {
    let cluster = Cluster::new(3).await;
    for (position, host) in cluster.hosts.iter().enumerate() {
        let name = format!("n{position}");
        let applied = host.consensus().propose(cluster.network(&name)).await.unwrap();
        assert!(has(host.consensus(), &name), "the proposer has it at once");
        for other in &cluster.hosts {
            let state = other.consensus().read().await.unwrap();
            assert!(state.network_by_name(&name).is_some() && state.revision().0 >= applied.index, "a read elsewhere sees it");
        }
    }
    let digests: Vec<[u8; 32]> = cluster.hosts.iter().map(|host| host.consensus().state().digest()).collect();
    assert!(digests.iter().all(|digest| *digest == digests[0]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_gets_the_leaders_time_whatever_its_proposer_says() {
    let cluster = Cluster::new(3).await;
    for (position, host) in cluster.hosts.iter().enumerate() {
        let (digest, before_ms) = (vec![position as u8 + 1; 32], host.consensus().now_ms());
        // Valid for an hour, by a clock that is two minutes ahead.
        let token = v1::JoinToken {
            id: digest[..16].to_vec().into(),
            secret_sha256: digest.into(),
            role: v1::Role::Worker.into(),
            expires_ms: before_ms + 120_000 + 3_600_000,
            ..Default::default()
        };
        let txn = v1::Txn { time_ms: before_ms + 120_000, ..cluster.txn(vec![v1::op::Op::PutToken(token.clone())]) };
        host.consensus().propose(txn).await.unwrap();
        let state = host.consensus().state();
        let issued_ms = state.tokens().find(|(_, stored)| stored.id == token.id).unwrap().1.expires_ms - 3_600_000;
        assert!((before_ms..before_ms + 60_000).contains(&issued_ms), "{issued_ms} is not shortly after {before_ms}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejection_reaches_the_proposer_whole() {
    let cluster = Cluster::new(3).await;
    let follower = (cluster.leader().await + 1) % 3;
    for host in [&cluster.hosts[follower], &cluster.hosts[cluster.leader().await]] {
        let error = host.consensus().propose(cluster.network("bad name")).await.unwrap_err();
        assert!(matches!(&error, ProposeError::Rejected(rejected) if rejected.op == 0), "{error:?}");
        assert_eq!(error.failure().kind, FailureKind::InvalidArgument);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_is_proposed_twice_takes_effect_once() {
    let cluster = Cluster::new(3).await;
    let txn = cluster.network("once");
    let first = cluster.hosts[0].consensus().propose(txn.clone()).await.unwrap();
    let again = cluster.hosts[1].consensus().propose(txn.clone()).await.unwrap();
    assert_eq!(first, again);
    let (a, b) = tokio::join!(cluster.hosts[1].consensus().propose(txn.clone()), cluster.hosts[2].consensus().propose(txn));
    assert_eq!((a.unwrap(), b.unwrap()), (first.clone(), first));
    assert_eq!(cluster.hosts[0].consensus().read().await.unwrap().networks().count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_go_on_without_the_leader_and_it_comes_back_with_all_of_them() {
    let mut cluster = Cluster::new(3).await;
    cluster.hosts[0].consensus().propose(cluster.network("before")).await.unwrap();
    let leader = cluster.leader().await;
    cluster.hosts[leader].kill().await;
    let since = Instant::now();
    let other = (leader + 1) % 3;
    cluster.hosts[other].consensus().propose(cluster.network("without")).await.unwrap();
    eprintln!("the next write took {} ms after the leader was killed", since.elapsed().as_millis());
    assert!(cluster.hosts[other].consensus().read().await.unwrap().network_by_name("before").is_some());
    cluster.hosts[leader].start().await;
    let back = cluster.hosts[leader].consensus();
    assert!(has(back, "before"), "its own log is replayed before it answers");
    assert!(back.read().await.unwrap().network_by_name("without").is_some());
    back.propose(cluster.network("after")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_in_good_order_hands_over_first() {
    let mut cluster = Cluster::new(3).await;
    let leader = cluster.leader().await;
    cluster.hosts[leader].stop().await;
    let since = Instant::now();
    cluster.hosts[(leader + 1) % 3].consensus().propose(cluster.network("next")).await.unwrap();
    eprintln!("the next write took {} ms after the leader stopped", since.elapsed().as_millis());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_managers_may_stop_and_come_back_with_everything() {
    let mut cluster = Cluster::new(3).await;
    for n in 0..20 {
        cluster.hosts[n % 3].consensus().propose(cluster.network(&format!("n{n}"))).await.unwrap();
    }
    for host in &mut cluster.hosts {
        host.kill().await;
    }
    for host in &mut cluster.hosts {
        host.start().await;
    }
    for host in &cluster.hosts {
        assert_eq!(host.consensus().read().await.unwrap().networks().count(), 20);
    }
}

/// Plays a scene, which gives the time of its slowest refusal. The machine does not stall three times in a row at that very moment.
async fn within_two_seconds(scene: impl AsyncFn() -> Duration) {
    let mut took = Vec::new();
    while took.last().is_none_or(|slowest| *slowest >= Duration::from_secs(2)) {
        assert!(took.len() < 3, "{took:?}");
        took.push(scene().await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_writes_and_reads_fail_within_two_seconds_and_name_who_is_missing() {
    within_two_seconds(async || {
        let mut cluster = Cluster::new(3).await;
        let leader = cluster.leader().await;
        let (one, two) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.hosts[one].kill().await;
        cluster.hosts[two].kill().await;
        let mut slowest = Duration::ZERO;
        for _ in 0..2 {
            let since = Instant::now();
            let error = cluster.hosts[leader].consensus().propose(cluster.network("never")).await.unwrap_err();
            slowest = slowest.max(since.elapsed());
            let ProposeError::NoQuorum { mut missing } = error else { panic!("{error:?}") };
            missing.sort();
            let mut expected = vec![format!("h{}", one + 1), format!("h{}", two + 1)];
            expected.sort();
            assert_eq!(missing, expected);
        }
        let since = Instant::now();
        let error = cluster.hosts[leader].consensus().read().await.unwrap_err();
        slowest = slowest.max(since.elapsed());
        assert!(matches!(error, RaftError::NoLeader { .. }), "{error:?}");
        let hint = error.failure().hint.unwrap();
        assert!(hint.contains("--stale") && !hint.contains("take effect"), "{hint}");
        assert!(cluster.hosts[leader].consensus().state().cluster().is_some(), "stale reads go on");
        cluster.hosts[one].start().await;
        cluster.hosts[one].consensus().propose(cluster.network("again")).await.unwrap();
        slowest
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_a_quorum_names_who_is_missing_too() {
    within_two_seconds(async || {
        let mut cluster = Cluster::new(3).await;
        let leader = cluster.leader().await;
        let (one, two) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.hosts[leader].kill().await;
        cluster.hosts[two].kill().await;
        let since = Instant::now();
        let error = cluster.hosts[one].consensus().propose(cluster.network("never")).await.unwrap_err();
        assert!(matches!(&error, ProposeError::NoQuorum { missing } if missing.len() == 2), "{error:?}");
        since.elapsed()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leadership_is_transferred_from_any_manager() {
    let cluster = Cluster::new(3).await;
    let leader = cluster.leader().await;
    let (to, from) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.hosts[from].consensus().transfer_leader(cluster.hosts[to].node_id).await.unwrap();
    eventually("leading", || *cluster.hosts[to].consensus().is_leader().borrow()).await;
    assert_eq!(cluster.hosts[from].consensus().leader(), Some(cluster.hosts[to].node_id));
    cluster.hosts[from].consensus().propose(cluster.network("next")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn votes_are_taken_away_even_the_leaders_but_never_the_quorum() {
    let mut cluster = Cluster::with(3, patient()).await;
    let leader = cluster.leader().await;
    let (gone, heir) = (&cluster.hosts[leader], &cluster.hosts[(leader + 1) % 3]);
    heir.consensus().transfer_leader(heir.node_id).await.unwrap();
    let gone = (gone.consensus().raft_id(), gone.node_id);
    let now = (leader + 1) % 3;
    let consensus = cluster.hosts[now].consensus();
    let hears_all = || consensus.membership().participants.iter().all(|participant| participant.reachable);
    eventually("the heir leads and hears all", || *consensus.is_leader().borrow() && hears_all()).await;
    let rest: BTreeSet<u64> = consensus.membership().participants.iter().map(|p| p.raft_id).filter(|id| *id != gone.0).collect();
    assert!(consensus.remove_learner(gone.0).await.is_err(), "a voter is not taken out");
    consensus.set_voters(rest.clone()).await.unwrap();
    consensus.remove_learner(gone.0).await.unwrap();
    let view = consensus.membership();
    assert_eq!((view.voters().len(), view.participants.iter().any(|p| p.node_id == gone.1)), (2, false));
    cluster.hosts[leader].kill().await;
    cluster.hosts[3 - leader - now].kill().await;
    let alone = BTreeSet::from([cluster.hosts[now].consensus().raft_id()]);
    let others = rest.difference(&alone).copied().collect();
    assert!(cluster.hosts[now].consensus().set_voters(others).await.is_err(), "nobody would be left who answers");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_voters_that_broke_off_half_way_is_finished_by_asking_again() {
    let mut cluster = Cluster::new(1).await;
    cluster.join().await;
    cluster.join().await;
    let first = cluster.hosts[0].consensus().clone();
    eventually("the leader hears all managers", || first.membership().participants.iter().all(|p| p.reachable)).await;
    let all: BTreeSet<u64> = first.membership().participants.iter().map(|p| p.raft_id).collect();
    // openraft commits the joint voters, and it is the caller who then asks for the new ones alone. This caller is polled only once, so it
    // never does. Unconstrained, because tokio's budget could end that poll before the first request is sent.
    let mut change = tokio::task::unconstrained(first.set_voters(all.clone()));
    assert!(futures::poll!(&mut change).is_pending());
    eventually("the joint configuration", || first.membership().joint).await;
    drop(change);
    assert_eq!(first.membership().voters().len(), 3);
    let since = Instant::now();
    while let Err(error) = first.set_voters(all.clone()).await {
        // The first half may still be on its way to the others.
        assert!(since.elapsed() < Duration::from_secs(5), "{error:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(!first.membership().joint);
    first.propose(cluster.network("with-the-first")).await.unwrap();
    cluster.hosts[0].kill().await;
    cluster.hosts[1].consensus().propose(cluster.network("without-the-first")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raft_ids_are_never_reused_and_a_node_rejoins_under_a_new_one() {
    let mut cluster = Cluster::with(3, patient()).await;
    let ids = |cluster: &Cluster| -> Vec<u64> { cluster.hosts.iter().map(|host| host.consensus().raft_id()).collect() };
    let before = ids(&cluster);
    let leaver = (cluster.leader().await + 1) % 3;
    let leading = cluster.hosts[cluster.leader().await].consensus();
    let gone = cluster.hosts[leaver].consensus().raft_id();
    leading.set_voters(before.iter().copied().filter(|id| *id != gone).collect()).await.unwrap();
    leading.remove_learner(gone).await.unwrap();
    cluster.hosts[leaver].consensus.take().unwrap().shutdown().await;
    std::fs::remove_dir_all(&cluster.hosts[leaver].directory).unwrap();
    let managers: Vec<String> = cluster.hosts.iter().map(|host| host.address.clone()).collect();
    let host = &mut cluster.hosts[leaver];
    let joined = Consensus::join(host.options(), host.identity.clone(), &host.gate, &managers).await.unwrap();
    host.consensus = Some(joined);
    let after = ids(&cluster);
    assert!(after[leaver] > *before.iter().max().unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_is_not_taken_in() {
    let mut cluster = Cluster::new(1).await;
    let stranger = cluster.add_host(Role::Worker).await;
    let managers = vec![cluster.hosts[0].address.clone()];
    let host = &cluster.hosts[stranger];
    let error = Consensus::join(host.options(), host.identity.clone(), &host.gate, &managers).await.unwrap_err();
    assert_eq!(error.failure().kind, FailureKind::PermissionDenied, "{}", error.failure());
    // Nor is a node with a manager's certificate that the state does not know.
    let unknown = cluster.add_host(Role::Manager).await;
    let host = &cluster.hosts[unknown];
    let error = Consensus::join(host.options(), host.identity.clone(), &host.gate, &managers).await.unwrap_err();
    assert_eq!(error.failure().kind, FailureKind::NotFound, "{}", error.failure());
    assert!(!Consensus::exists(&host.directory));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_has_one_membership_and_planted_bugs_are_refused() {
    let mut cluster = Cluster::new(1).await;
    let host = &cluster.hosts[0];
    let error = Consensus::join(host.options(), host.identity.clone(), &host.gate, &[]).await.unwrap_err();
    assert!(matches!(error, RaftError::AlreadyMember { .. }), "{error:?}");
    cluster.hosts[0].stop().await;
    let host = &cluster.hosts[0];
    let mut options = host.options();
    options.planted.read_without_quorum = true;
    assert!(matches!(Consensus::open(options, host.identity.clone(), &host.gate).await, Err(RaftError::Options { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_hears_what_changes_and_nothing_else() {
    let cluster = Cluster::new(3).await;
    let consensus = cluster.hosts[1].consensus();
    // A follower may not have heard yet that this node has joined.
    consensus.read().await.unwrap();
    let mailbox = consensus.subscribe_to_all();
    consensus.propose(cluster.txn(Vec::new())).await.unwrap();
    assert!(mailbox.take().is_none(), "an empty transaction changes nothing");
    let node = v1::SetNodeState {
        node_id: rcon_proto::convert::id_bytes(cluster.hosts[2].node_id),
        state: v1::NodeState::Ready.into(),
        message: String::new(),
    };
    let applied = consensus.propose(cluster.txn(vec![v1::op::Op::SetNodeState(node)])).await.unwrap();
    mailbox.changed().await;
    let changes = mailbox.take().unwrap();
    assert_eq!((changes.state.revision().0, changes.keys.len()), (applied.index, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_that_is_far_behind_gets_a_snapshot_and_the_log_stays_short() {
    let timing = Timing { snapshot_every: 40, entries_kept: 5, digest_every: 8, ..Timing::default() };
    let mut cluster = Cluster::with(3, timing).await;
    let behind = (cluster.leader().await + 1) % 3;
    cluster.hosts[behind].kill().await;
    for n in 0..150 {
        cluster.running().propose(cluster.network(&format!("n{n}"))).await.unwrap();
    }
    // It subscribes before the leader can reach it. Old connections lead to the old gate.
    let host = &mut cluster.hosts[behind];
    host.gate = rcon_raft::RaftGate::new();
    host.consensus = Some(Consensus::open(host.options(), host.identity.clone(), &host.gate).await.unwrap());
    let mailbox = host.consensus().subscribe_to_all();
    host.serve().await;
    let back = cluster.hosts[behind].consensus();
    assert_eq!(back.read().await.unwrap().networks().count(), 150);
    assert!(cluster.hosts[behind].directory.join("snapshot").exists());
    mailbox.changed().await;
    assert!(mailbox.take().unwrap().everything, "a snapshot changes everything");
    for host in &cluster.hosts {
        host.consensus().propose(cluster.network(&format!("h{}", host.node_id))).await.unwrap();
    }
    for host in &mut cluster.hosts {
        host.kill().await;
        host.start().await;
    }
    for host in &cluster.hosts {
        assert_eq!(host.consensus().read().await.unwrap().networks().count(), 153);
        assert!(host.consensus().stopped().borrow().is_none(), "the digests of all managers agree");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_with_a_full_disk_refuses_proposals_and_says_whose_disk_it_is() {
    let mut cluster = Cluster::new(1).await;
    cluster.hosts[0].stop().await;
    cluster.hosts[0].disk.refuse_below_bytes = u64::MAX;
    cluster.hosts[0].disk.ballast_bytes = 0;
    cluster.hosts[0].start().await;
    cluster.leader().await;
    let error = cluster.running().propose(cluster.network("no")).await.unwrap_err();
    assert!(matches!(&error, ProposeError::Full { manager, .. } if *manager == cluster.hosts[0].address), "{error:?}");
    assert_eq!(error.failure().kind, FailureKind::ResourceExhausted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_speaks_for_another_cluster_epoch_or_manager() {
    let cluster = Cluster::new(2).await;
    let (speaker, hearer) = (&cluster.hosts[1], &cluster.hosts[0]);
    let channel = rcon_rpc::connect(&hearer.address.parse().unwrap(), &speaker.identity, Some(hearer.node_id)).unwrap();
    let mut client = rcon_rpc::v1::raft_client::RaftClient::new(channel);
    let ask = v1::VoteAsk { vote: Some(v1::Vote::default()), pre_vote: true, ..v1::VoteAsk::default() };
    let right = v1::RaftMessage {
        to: hearer.consensus().raft_id(),
        from: speaker.consensus().raft_id(),
        cluster_id: rcon_proto::convert::id_bytes(speaker.identity.cluster_id()),
        epoch: 1,
        payload: rcon_proto::Message::encode_to_vec(&ask).into(),
        ..v1::RaftMessage::default()
    };
    client.vote(right.clone()).await.unwrap();
    let wrong = [
        v1::RaftMessage { from: hearer.consensus().raft_id(), ..right.clone() },
        v1::RaftMessage { from: 999, ..right.clone() },
        v1::RaftMessage { to: 999, ..right.clone() },
        v1::RaftMessage { epoch: 2, ..right.clone() },
        v1::RaftMessage { cluster_id: vec![1; 16].into(), ..right.clone() },
        v1::RaftMessage { payload: vec![0xff; 9].into(), ..right },
    ];
    for message in wrong {
        let kind = rcon_rpc::status_to_failure(client.vote(message.clone()).await.unwrap_err()).kind;
        let refused = [FailureKind::PermissionDenied, FailureKind::FailedPrecondition, FailureKind::InvalidArgument];
        assert!(refused.contains(&kind), "{message:?}: {kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_that_is_gone_is_called_again_with_pauses() {
    let mut cluster = Cluster::new(3).await;
    let leader = cluster.leader().await;
    let gone = (leader + 1) % 3;
    cluster.hosts[gone].kill().await;
    // Somebody else has its port, and hangs up on whoever calls.
    let listener = tokio::net::TcpListener::bind(&cluster.hosts[gone].address).await.unwrap();
    cluster.hosts[leader].consensus().propose(cluster.network("missed")).await.unwrap();
    let (mut calls, second) = (0, Duration::from_secs(1));
    let _ = tokio::time::timeout(second, async {
        while listener.accept().await.is_ok() {
            calls += 1;
        }
    })
    .await;
    // A heartbeat each 100 ms, and entries each 200 ms.
    assert!((1..=30).contains(&calls), "{calls} calls within a second");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_that_was_given_up_leaves_the_log_to_the_next_try() {
    let mut cluster = Cluster::new(1).await;
    let added = cluster.add_host(Role::Manager).await;
    let create = v1::op::Op::CreateNode(cluster.hosts[added].object());
    cluster.running().propose(cluster.txn(vec![create])).await.unwrap();
    let managers = vec![cluster.hosts[0].address.clone()];
    let host = &cluster.hosts[added];
    // Given up at the first moment at which there is something to go on with.
    let joining = Consensus::join(host.options(), host.identity.clone(), &host.gate, &managers);
    tokio::select! {
        biased;
        () = eventually("the id is written", || Consensus::exists(&host.directory)) => {}
        joined = joining => { joined.unwrap().shutdown().await; }
    }
    let again = Consensus::open(host.options(), host.identity.clone(), &host.gate).await.unwrap();
    eventually("catching up", || again.state().cluster().is_some()).await;
    again.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_that_is_left_goes_on_with_all_that_its_log_has() {
    let mut cluster = Cluster::new(3).await;
    for n in 0..20 {
        cluster.hosts[n % 3].consensus().propose(cluster.network(&format!("n{n}"))).await.unwrap();
    }
    for host in &mut cluster.hosts {
        host.kill().await;
    }
    let (directory, node) = (cluster.hosts[0].directory.clone(), cluster.hosts[0].node_id);
    let mut state = rcon_raft::salvage(&directory, node, &Arc::default()).await.unwrap();
    assert_eq!(state.networks().count(), 20);
    let mut ops = vec![v1::op::Op::PutCluster(v1::Cluster { epoch: 2, ..state.cluster().unwrap().clone() })];
    ops.extend(cluster.hosts.iter().map(|host| v1::op::Op::ClearManager(convert::id_bytes(host.node_id))));
    let reserve = v1::ReserveRaftId { node_id: convert::id_bytes(node), address: cluster.hosts[0].address.clone() };
    ops.push(v1::op::Op::ReserveRaftId(reserve));
    state.apply(state.revision().0 + 1, &cluster.txn(ops)).unwrap().result.unwrap();
    let kept = rcon_raft::plant(&directory, node, &Lock::none(), &state).unwrap().unwrap();
    assert!(kept.join("log").is_dir(), "what was there is kept");

    cluster.hosts[0].start().await;
    let alone = cluster.hosts[0].consensus();
    alone.propose(cluster.network("after")).await.unwrap();
    assert_eq!(alone.read().await.unwrap().networks().count(), 21);
    // One of the others comes back, and learns that it was left behind.
    cluster.hosts[1].start().await;
    let mut stopped = cluster.hosts[1].consensus().stopped();
    let why = tokio::time::timeout(DEADLINE, stopped.wait_for(Option::is_some)).await.unwrap().unwrap().clone().unwrap();
    assert!(matches!(*why, RaftError::LeftBehind { epoch: 2 }), "{why}");
    cluster.hosts[0].kill().await;
    cluster.hosts[0].start().await;
    cluster.hosts[0].consensus().propose(cluster.network("still")).await.unwrap();
}
