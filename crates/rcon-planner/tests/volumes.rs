//! Slots with local volumes.

use rcon_proto::{
    convert::id_bytes,
    v1::{Availability, op::Op},
};

use crate::harness::{Cluster, log::node_id, specs::*};

#[test]
fn a_pinned_slot_waits_for_its_node_and_says_so() {
    let mut cluster = Cluster::running(2, web(1).volume("local"));
    cluster.disconnect(1);
    assert!(cluster.run(120).is_empty());
    let reason = "no suitable node (volume `data` is on node h1; 1 node not available for new tasks); \
                  to run elsewhere, move it with `rconctl volume move`";
    assert_eq!(cluster.pending_reasons(), [reason]);
    cluster.reconnect(1);
    assert_eq!(cluster.run(5), ["1 down 1 v1", "2 up 1 v1"]);
    assert_eq!(cluster.placement(), "1:h1");
}

#[test]
fn a_drained_slot_stops_and_follows_its_volume() {
    let mut cluster = Cluster::running(2, web(1).volume("local").start_first());
    cluster.set_availability(1, Availability::Drain);
    assert_eq!(cluster.run(30), ["1 down 1 v1"]);
    cluster.move_volume(1, 2);
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn a_slot_whose_volume_moved_starts_only_when_its_old_task_is_known_to_have_ended() {
    let mut cluster = Cluster::running(2, web(1).volume("local"));
    cluster.disconnect(1);
    cluster.move_volume(1, 2);
    assert!(cluster.run(120).is_empty());
    assert!(cluster.pending_reasons()[0].contains("`rconctl node rm h1`"));
    cluster.log.apply(vec![Op::RemoveNode(id_bytes(node_id(1)))]);
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
}

#[test]
fn start_first_becomes_stop_first_without_a_timeout() {
    for (spec, expected) in [(web(1), ["100 down 1 stubborn", "101 up 1 v2"]), (global(), ["100 down h1 stubborn", "101 up h1 v2"])] {
        let spec = spec.volume("local").start_first();
        let mut cluster = Cluster::running(1, spec.clone().image("stubborn"));
        cluster.update(spec.image("v2"));
        assert_eq!(cluster.run(110), expected);
    }
}

#[test]
fn a_pin_outlives_scaling_down() {
    let mut cluster = Cluster::running(1, web(2).volume("local"));
    cluster.add_node(2);
    for replicas in [0, 3] {
        cluster.update(web(replicas).volume("local"));
        cluster.run(5);
    }
    assert_eq!(cluster.placement(), "1:h1 2:h1 3:h2");
}

#[test]
fn the_reason_of_a_pinned_slot_names_its_own_volume() {
    let mut cluster = Cluster::running(2, web(1).named_volume("db-{{.Task.Slot}}-{{.Node.Hostname}}", "local"));
    cluster.disconnect(1);
    cluster.run(120);
    assert!(cluster.pending_reasons()[0].contains("volume `db-1-h1` is on node h1"), "{:?}", cluster.pending_reasons());
}
