//! Managers whose directory is restored from an older copy, and writes that a stop interrupts.

use std::{path::PathBuf, process::Command};

use rcon_raft::{ProposeError, RaftError};

use crate::support::{Cluster, Host, eventually, patient};

/// Copies the directory of a manager while it is off.
async fn take_snapshot(host: &mut Host) -> PathBuf {
    let snapshot = host.directory.with_extension("snapshot");
    host.kill().await;
    assert!(Command::new("cp").arg("-a").arg(&host.directory).arg(&snapshot).status().unwrap().success());
    host.start().await;
    snapshot
}

async fn restore(host: &mut Host, snapshot: PathBuf) {
    host.kill().await;
    std::fs::remove_dir_all(&host.directory).unwrap();
    std::fs::rename(snapshot, &host.directory).unwrap();
    host.start().await;
}

/// Creates networks `n0` to `n4`, and waits until every manager has them.
async fn write_and_replicate(cluster: &Cluster) {
    for number in 0..5 {
        cluster.running().propose(cluster.network(&format!("n{number}"))).await.unwrap();
        eventually("all have it", || cluster.hosts.iter().all(|host| host.consensus().state().networks().count() == number + 1)).await;
    }
}

fn is_rolled_back(host: &Host) -> bool {
    matches!(host.consensus().stopped().borrow().as_deref(), Some(RaftError::RolledBack))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_has_lost_committed_entries_never_counts_for_a_quorum_again() {
    let mut cluster = Cluster::with(3, patient()).await;
    let leader = cluster.leader().await;
    let (restored, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let snapshot = take_snapshot(&mut cluster.hosts[restored]).await;
    // Without the third manager every commit needs the acknowledgement of the one that is restored.
    cluster.hosts[other].kill().await;
    for name in ["first", "second"] {
        cluster.hosts[leader].consensus().propose(cluster.network(name)).await.unwrap();
    }
    restore(&mut cluster.hosts[restored], snapshot).await;
    eventually("it stops", || is_rolled_back(&cluster.hosts[restored])).await;
    assert!(cluster.hosts[leader].consensus().propose(cluster.network("third")).await.is_err());

    // These two would be a majority that knows nothing of the writes.
    cluster.hosts[leader].kill().await;
    cluster.hosts[restored].kill().await;
    cluster.hosts[restored].start().await;
    cluster.hosts[other].start().await;
    assert!(is_rolled_back(&cluster.hosts[restored]), "it remembers without being told");
    assert!(cluster.hosts[other].consensus().read().await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_stops_when_a_learner_has_what_it_has_lost() {
    let mut cluster = Cluster::with(1, patient()).await;
    let learner = cluster.join().await;
    let snapshot = take_snapshot(&mut cluster.hosts[0]).await;
    write_and_replicate(&cluster).await;
    restore(&mut cluster.hosts[0], snapshot).await;
    eventually("it stops", || is_rolled_back(&cluster.hosts[0])).await;
    let learner = cluster.hosts[learner].consensus();
    assert!(learner.stopped().borrow().is_none() && learner.state().networks().count() == 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_from_before_the_others_joined_does_not_lead_a_second_cluster() {
    let mut cluster = Cluster::with(1, patient()).await;
    let snapshot = take_snapshot(&mut cluster.hosts[0]).await;
    cluster.join().await;
    cluster.join().await;
    cluster.all_vote().await;
    cluster.hosts[0].consensus().transfer_leader(cluster.hosts[1].node_id).await.unwrap();
    write_and_replicate(&cluster).await;
    restore(&mut cluster.hosts[0], snapshot).await;
    eventually("it stops", || is_rolled_back(&cluster.hosts[0])).await;
    assert_eq!(cluster.hosts[1].consensus().read().await.unwrap().networks().count(), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_a_stop_interrupts_is_not_reported_as_refused() {
    let mut cluster = Cluster::with(3, patient()).await;
    let leader = cluster.leader().await;
    cluster.hosts[(leader + 1) % 3].kill().await;
    cluster.hosts[(leader + 2) % 3].kill().await;
    let consensus = cluster.hosts[leader].consensus();
    // `biased` polls the write first, so it is under way when the manager stops.
    let (written, ()) = tokio::join!(biased; consensus.propose(cluster.network("pending")), consensus.abandon());
    let error = written.unwrap_err();
    assert!(matches!(error, ProposeError::Interrupted(_)), "{error:?}");
    assert!(error.failure().to_string().contains("may still take effect"), "{}", error.failure());

    let refused = consensus.propose(cluster.network("never sent")).await.unwrap_err();
    assert!(matches!(refused, ProposeError::Stopped { .. }), "{refused:?}");
}
