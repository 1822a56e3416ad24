//! What becomes of the pins in a stored state.

use rcon_planner::volumes::only_copies;
use rcon_proto::v1::{self, VolumeContent, op::Op};
use rcon_types::FailureKind;

use crate::harness::{Cluster, log::node_id, specs::*, upgrade::WITH_PINS};

#[test]
fn a_pinned_slot_waits_for_its_node_and_says_so() {
    let mut cluster = Cluster::running(2, web(1).volume("local"));
    cluster.disconnect(1);
    cluster.store_as(WITH_PINS);
    cluster.upgrade();
    assert!(cluster.run(120).is_empty());
    let reasons = cluster.pending_reasons();
    assert!(reasons[0].starts_with("no suitable node (volume `data` is on node h1, which is down); start that node"), "{reasons:?}");
    cluster.log.upgrade_node(1);
    cluster.reconnect(1);
    assert!(cluster.run(5).is_empty());
    assert_eq!(cluster.placement(), "1:h1");
}

#[test]
fn a_pinned_volume_is_protected_until_it_has_a_claim() {
    let mut cluster = Cluster::running(2, web(1).volume("local"));
    cluster.store_as(WITH_PINS);
    for _ in ["before the migration", "before the first plan"] {
        assert_eq!(only_copies(&cluster.log.state, node_id(1))[0].slots, ["web.1"]);
        assert_eq!(cluster.forget("data", "", "").unwrap_err().kind, FailureKind::Unavailable);
        cluster.upgrade();
    }
}

#[test]
fn pins_become_claims_without_a_restart_and_then_outlive_their_service() {
    let spec = |replicas| web(replicas).named_volume("db-{{.Task.Slot}}", "local");
    let mut cluster = Cluster::running(3, spec(3));
    cluster.update(spec(2));
    cluster.run(10);
    cluster.store_as(WITH_PINS);
    cluster.upgrade();
    assert!(cluster.run(10).is_empty());
    assert_eq!(cluster.log.state.all_pins().count(), 0);
    assert_eq!(cluster.copies(), ["db-1 h1 web.1", "db-2 h2 web.2", "db-3 h3 web.3"]);

    cluster.remove_service("web");
    cluster.create(web(5).named("other").constraint("node.hostname==h1"));
    cluster.create(spec(3));
    cluster.run(10);
    assert_eq!(cluster.placement(), "1:h1 2:h2 3:h3");
}

#[test]
fn a_pin_for_an_external_volume_binds_nothing_after_the_upgrade() {
    let mut cluster = Cluster::new(2);
    [1, 2].into_iter().for_each(|node| cluster.put_volume(node, "data", VolumeContent::External));
    cluster.create(web(1).volume(""));
    cluster.run(10);
    cluster.store_as(WITH_PINS);
    cluster.upgrade();
    cluster.run(1);
    cluster.disconnect(1);
    cluster.confirm_off(1);
    cluster.run(30);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn the_volume_that_a_rollback_needs_is_migrated_too() {
    let mut cluster = Cluster::running(1, web(1).volume(""));
    cluster.update(web(1).named_volume("other", ""));
    cluster.run(10);
    cluster.store_as(WITH_PINS);
    cluster.upgrade();
    cluster.run(1);
    assert_eq!(cluster.copies(), ["data h1 web.1", "other h1 web.1"]);
}

#[test]
fn a_forgotten_volume_whose_node_was_removed_before_the_upgrade_is_not_mounted_when_its_host_joins_again() {
    let mut cluster = Cluster::running(1, web(1).volume("local"));
    cluster.store_as(WITH_PINS);
    cluster.remove_node(1);
    cluster.upgrade();
    cluster.run(10);
    cluster.forget("data", "", "").unwrap();
    cluster.disks.insert(2, cluster.disks[&1].clone());
    cluster.add_node(2);
    cluster.run(20);
    assert_eq!((cluster.nodes_of("web"), cluster.copies()), (vec![], vec!["data h2 obsolete".to_owned()]));
    cluster.adopt("data", 2, "").unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
}

#[test]
fn a_service_gives_up_its_volumes_only_after_its_pins_have_become_claims() {
    for is_removed in [true, false] {
        let mut cluster = Cluster::with_copy_per_replica(2, web(2).volume("local"));
        cluster.store_as(WITH_PINS);
        cluster.upgrade();
        cluster.update(web(0).volume("local"));
        let update = cluster.log.update_op(v1::ServiceChange::Update, web(0).into());
        let change = [if is_removed { Op::RemoveService(cluster.service().id.clone()) } else { update }];
        assert_eq!(cluster.log.try_apply(&change).unwrap_err().kind(), v1::RejectedKind::Conflict);
        cluster.run(1);
        cluster.log.try_apply(&change).unwrap();
        assert_eq!(cluster.log.state.claims_of_slot("web", 2).map(v1::VolumeClaim::node).collect::<Vec<_>>(), [Some(node_id(2))]);
    }
}
