//! The gate for changes while the state has the previous format.

use rcon_proto::{
    convert,
    format::{CURRENT, PREVIOUS},
    v1::{self, op::Op},
};
use rcon_raft::ProposeError;
use rcon_rpc::v1::raft_client::RaftClient;
use rcon_state::migrate;

use crate::support::{Cluster, Host, patient};

fn upgraded(host: &Host) -> Op {
    let description = host.object().description.map(|old| v1::NodeDescription { feature_level: CURRENT, ..old });
    Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(host.node_id), description })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_is_refused_while_other_managers_are_left_and_then_waits_for_the_migration() {
    let cluster = Cluster::of_format(3, patient(), PREVIOUS).await;
    let consensus = cluster.hosts[0].consensus();
    let refused = consensus.propose(cluster.network("early")).await.unwrap_err();
    assert_eq!(refused, ProposeError::Upgrading { managers: vec!["h2".to_owned(), "h3".to_owned()] });
    assert!(refused.failure().hint.unwrap().contains("rconctl swarm provision"));
    assert_eq!(consensus.require_migrated().await, Err(refused));

    consensus.propose(cluster.txn(cluster.hosts[1..].iter().map(upgraded).collect())).await.unwrap();
    let migration = async {
        consensus.propose(cluster.txn(vec![upgraded(&cluster.hosts[0])])).await.unwrap();
        let next = migrate::next(&consensus.state()).unwrap();
        consensus.propose(cluster.txn(vec![Op::PutCluster(next)])).await.unwrap()
    };
    let (created, migrated) = tokio::join!(biased; consensus.propose(cluster.network("waiting")), migration);
    assert!(created.unwrap().index > migrated.index);
    assert!(consensus.state().network_by_name("early").is_none());
    assert_eq!(consensus.require_migrated().await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_writes_a_change_that_a_manager_of_the_previous_format_forwards() {
    let cluster = Cluster::of_format(2, patient(), PREVIOUS).await;
    let leader = cluster.leader().await;
    let (follower, leader) = (&cluster.hosts[1 - leader], &cluster.hosts[leader]);
    let channel = rcon_rpc::connect(&leader.address.parse().unwrap(), &follower.identity, Some(leader.node_id)).unwrap();
    let request = v1::ProposeRequest { txn: Some(cluster.network("forwarded")) };
    let outcome = RaftClient::new(channel).propose(request).await.unwrap().into_inner().outcome.unwrap().outcome;
    assert!(matches!(outcome, Some(v1::txn_outcome::Outcome::Applied(_))), "{outcome:?}");
}
