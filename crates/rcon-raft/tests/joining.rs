//! A new manager catches up from the start of the log.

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
