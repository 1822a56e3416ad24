//! What an update waits for, and what must not hold it up.

use rcon_proto::v1::{Availability, UpdateState};

use crate::harness::{Cluster, specs::*};

fn started(events: &[String], image: &str) -> usize {
    events.iter().filter(|event| event.contains(" up ") && event.ends_with(image)).count()
}

#[test]
fn a_slot_that_has_lost_its_node_holds_up_no_other_slot() {
    let drain: fn(&mut Cluster) = |cluster| cluster.set_availability(1, Availability::Drain);
    let pause: fn(&mut Cluster) = |cluster| cluster.set_availability(1, Availability::Pause);
    let power_off: fn(&mut Cluster) = |cluster| cluster.disconnect(1);
    let relabel: fn(&mut Cluster) = |cluster| cluster.label(1, "disk", "slow");
    let spec = web(3).one_per_node().constraint("node.labels.disk!=slow");
    for (name, fault) in [("drain", drain), ("pause", pause), ("power off", power_off), ("relabel", relabel)] {
        for (spec, seconds_before) in [(spec.clone(), 0), (spec.clone(), 30), (spec.clone().start_first(), 0), (spec.clone().start_first(), 30)] {
            let mut cluster = Cluster::running(3, spec.clone());
            fault(&mut cluster);
            cluster.run(seconds_before);
            cluster.update(spec.clone().image("v2"));
            assert_eq!(started(&cluster.run(40), "v2"), 2, "{name}, {seconds_before} s before: {:?}", spec.0.update);
            let is_old_task_left = cluster.view().running_tasks == 3;
            let expected = if is_old_task_left { UpdateState::Updating } else { UpdateState::Completed };
            assert_eq!(cluster.update_state(), expected, "{name}, {seconds_before} s before: {:?}", spec.0.update);
        }
    }
}

#[test]
fn a_slot_that_gets_a_node_through_an_update_is_monitored() {
    let mut cluster = Cluster::running(1, web(1).constraint("node.labels.disk==ssd"));
    cluster.update(web(1).image("crash"));
    cluster.run(10);
    assert_eq!(cluster.update_state(), UpdateState::Paused);
}
