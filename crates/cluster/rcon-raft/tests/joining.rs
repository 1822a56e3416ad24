//! Managers catch up under a leader whose own joining is in the entries that they lack.

use crate::support::{Cluster, eventually, patient};

/// The first entries that the new manager gets end before the leader's own reservation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_joins_under_a_leader_that_joined_late() {
    let mut cluster = Cluster::with(1, patient()).await;
    for number in 0..40 {
        cluster.running().propose(cluster.network(&format!("n{number}"))).await.unwrap();
    }
    let late = cluster.join().await;
    cluster.all_vote().await;
    cluster.hosts[0].consensus().transfer_leader(cluster.hosts[late].node_id).await.unwrap();
    eventually("the second manager leads", || *cluster.hosts[late].consensus().is_leader().borrow()).await;

    let third = cluster.join().await;
    assert!(cluster.hosts[third].consensus().read().await.unwrap().network_by_name("n39").is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_that_was_down_follows_a_leader_that_joined_meanwhile() {
    let mut cluster = Cluster::with(3, patient()).await;
    let leader = cluster.leader().await;
    let absent = (leader + 1) % 3;
    cluster.hosts[absent].kill().await;
    let late = cluster.join().await;
    let consensus = cluster.hosts[leader].consensus();
    eventually("the leader hears the new manager", || consensus.membership().participants.last().is_some_and(|new| new.reachable)).await;
    consensus.set_voters(consensus.membership().participants.iter().map(|member| member.raft_id).collect()).await.unwrap();
    consensus.transfer_leader(cluster.hosts[late].node_id).await.unwrap();
    eventually("the new manager leads", || *cluster.hosts[late].consensus().is_leader().borrow()).await;
    cluster.hosts[late].consensus().propose(cluster.network("missed")).await.unwrap();

    cluster.hosts[absent].start().await;
    eventually("it has caught up", || cluster.hosts[absent].consensus().state().network_by_name("missed").is_some()).await;
    assert_eq!(cluster.leader().await, late);
}
