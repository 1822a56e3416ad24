//! The shortest form of each bug that the simulation has found.

use rcon_proto::v1::{self, TaskState, VolumeContent};

use crate::harness::{Cluster, agent::report, specs::*};

fn db() -> Spec {
    web(1).volume("local")
}

#[test]
fn after_a_restore_a_slot_that_was_to_start_empty_waits_for_the_nodes_on_which_it_may_have_started() {
    let mut cluster = Cluster::running(3, db());
    cluster.forget("data", "", "").unwrap();
    let backup = cluster.log.state.clone();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
    cluster.log.restore(&backup);
    cluster.disconnect(2);
    cluster.run(60);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    cluster.reconnect(2);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
}
