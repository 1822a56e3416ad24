//! A transfer of the leadership that a third manager wins.

use rcon_proto::{convert, v1};
use rcon_rpc::{status_to_failure, v1::raft_client::RaftClient};
use rcon_types::FailureKind;

use crate::support::{Cluster, patient};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_sends_a_transfer_on_when_a_third_manager_has_won() {
    let mut cluster = Cluster::with(3, patient()).await;
    let leader = cluster.leader().await;
    let (heir, third) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.hosts[third].consensus().propose(cluster.network("caught-up")).await.unwrap();
    cluster.hosts[heir].kill().await;
    let (leader, heir, third) = (&cluster.hosts[leader], &cluster.hosts[heir], &cluster.hosts[third]);
    let channel = rcon_rpc::connect(&leader.address.parse().unwrap(), &third.identity, Some(leader.node_id)).unwrap();
    let (mut first, mut second) = (RaftClient::new(channel.clone()), RaftClient::new(channel));
    let to = |host: &crate::support::Host| v1::HandOverRequest { node_id: convert::id_bytes(host.node_id) };

    // The heir is off, so the first transfer is still under way when the second one makes the third manager win.
    let overtake = async {
        second.read_index(v1::ReadIndexRequest {}).await.unwrap();
        second.hand_over(to(third)).await
    };
    let (to_heir, to_third) = tokio::join!(biased; first.hand_over(to(heir)), overtake);
    to_third.unwrap();
    let failure = status_to_failure(to_heir.unwrap_err());
    assert_eq!(failure.kind, FailureKind::Unavailable, "only this answer makes the caller ask the new leader: {failure}");
}
