//! CDI devices as resources of nodes.

use std::collections::BTreeSet;

use rcon_proto::{
    convert::id_bytes,
    v1::{self, Availability, TaskState, op::Op},
};
use rcon_types::device::DeviceRequest;

use crate::harness::{Cluster, log::node_id, specs::*};

const KIND: &str = "vendor.com/gpu";

/// Each node has that many GPUs, `all` for them together, and `uuid` as a second name of the first.
fn with_gpus(counts: &[usize]) -> Cluster {
    let mut cluster = Cluster::new(counts.len() as u16);
    (1..).zip(counts).for_each(|(node, count)| install(&mut cluster, node, *count));
    cluster
}

fn install(cluster: &mut Cluster, node: u16, count: usize) {
    let names: Vec<String> = (0..count).map(|number| format!("{KIND}={number}")).collect();
    let mut devices: Vec<_> = names.iter().map(|name| v1::CdiDevice { name: name.clone(), parts: Vec::new() }).collect();
    if let Some(first) = names.first() {
        devices.push(v1::CdiDevice { name: format!("{KIND}=uuid"), parts: vec![first.clone()] });
        devices.push(v1::CdiDevice { name: format!("{KIND}=all"), parts: names });
    }
    cluster.log.describe_node(node, |description| description.cdi_devices = devices);
}

fn gpus(count: i64, ids: &[&str]) -> impl FnOnce(&mut v1::Resources) {
    let device_ids = ids.iter().map(|id| (*id).to_owned()).collect();
    let request = DeviceRequest { count, device_ids, capabilities: vec![vec!["gpu".to_owned()]], ..DeviceRequest::default() };
    move |resources: &mut v1::Resources| resources.devices = vec![request.into()]
}

/// Lets time pass, and returns the devices of the unfinished tasks as `HOST:NAME`. None may ever be held twice.
fn held_after(cluster: &mut Cluster, seconds: u64) -> String {
    let mut held = BTreeSet::new();
    for _ in 0..seconds {
        cluster.run(1);
        held.clear();
        for (_, task) in cluster.log.state.tasks().filter(|(_, task)| task.is_active()) {
            let host = &cluster.log.state.node(task.node().unwrap()).unwrap().description.as_ref().unwrap().hostname;
            for name in task.devices.iter().flat_map(v1::CdiDevice::held) {
                assert!(held.insert(name.replace(&format!("{KIND}="), &format!("{host}:"))), "{name} is held twice on {host}");
            }
        }
    }
    Vec::from_iter(held).join(" ")
}

#[test]
fn each_task_gets_devices_of_its_own_and_the_rest_say_why_they_wait() {
    let generic = |resources: &mut v1::Resources| resources.generic.extend([(KIND.to_owned(), 1)]);
    for spec in [web(4).reserve(gpus(1, &[])), web(4).reserve(generic)] {
        let mut cluster = with_gpus(&[2, 1]);
        cluster.create(spec);
        assert_eq!(held_after(&mut cluster, 5), "h1:0 h1:1 h2:0");
        let [reason] = &cluster.pending_reasons()[..] else { panic!("not one task is pending") };
        let expected = "no suitable node (insufficient resources on 2 nodes: CDI devices reserved by other tasks); free vendor.com/gpu=0 on \
                        node h1 by scaling down service web with `rconctl service scale`, or add a node with such a device";
        assert_eq!(reason, expected);
        assert_eq!(cluster.log.wake_at_ms, None, "an unplaceable task sleeps");
    }
}

#[test]
fn a_task_waits_until_a_node_has_the_devices() {
    let named = vec![DeviceRequest::of_names(vec![format!("{KIND}=1")]).into()];
    let shared = web(3).container(|container| container.security.get_or_insert_default().device_requests = named);
    for (spec, why, held, placement) in
        [(web(1).reserve(gpus(2, &[])), "2 requested, 1 present", "h2:0 h2:1", "1:h2"), (shared, "gpu=1", "", "1:h2 2:h2 3:h2")]
    {
        let mut cluster = with_gpus(&[1, 1]);
        cluster.create(spec);
        cluster.run(5);
        let reasons = cluster.pending_reasons();
        assert!(reasons[0].contains("on 2 nodes: missing CDI devices") && reasons[0].contains(why), "{reasons:?}");
        install(&mut cluster, 2, 2);
        assert_eq!((held_after(&mut cluster, 5).as_str(), cluster.placement().as_str()), (held, placement));
    }
}

#[test]
fn a_device_is_not_reserved_again_under_another_name() {
    let mut cluster = with_gpus(&[2]);
    cluster.create(web(1).reserve(gpus(0, &["uuid"])));
    cluster.run(5);
    for (name, count, ids) in [("index", 0, &["0"][..]), ("all", -1, &[]), ("two", 2, &[]), ("one", 1, &[])] {
        cluster.create(web(1).named(name).reserve(gpus(count, ids)));
    }
    assert_eq!(held_after(&mut cluster, 5), "h1:0 h1:1");
    assert_eq!((cluster.nodes_of("one"), cluster.pending_reasons().len()), (vec![1], 3));
}

#[test]
fn devices_pass_from_task_to_task_through_crash_update_rollback_and_drain() {
    for starts_first in [false, true] {
        let spec = || if starts_first { web(3).start_first() } else { web(3) }.reserve(gpus(1, &[]));
        let mut cluster = with_gpus(&[2, 1, 0]);
        cluster.create(spec());
        cluster.run(10);
        let steps: [&dyn Fn(&mut Cluster); 4] = [
            &|cluster| cluster.exit(1, 1),
            &|cluster| cluster.update(spec().image("new")),
            &|cluster| cluster.log.change_leader(),
            &|cluster| cluster.roll_back(),
        ];
        for step in steps {
            step(&mut cluster);
            assert_eq!(held_after(&mut cluster, 60), "h1:0 h1:1 h2:0");
            let current = cluster.tasks().into_iter().filter(|task| task.is_serving() && task.template_id == cluster.service().template_id);
            assert_eq!(current.count(), 3);
        }
        install(&mut cluster, 3, 2);
        cluster.set_availability(1, Availability::Drain);
        assert_eq!(held_after(&mut cluster, 60), "h2:0 h3:0 h3:1");
    }
}

#[test]
fn a_late_assignment_is_skipped_when_the_device_is_taken() {
    let mut cluster = with_gpus(&[1]);
    cluster.create(web(2).reserve(gpus(1, &[])));
    cluster.run(5);
    let task_id = cluster.tasks().into_iter().find(|task| task.state() == TaskState::Pending).unwrap().id.clone();
    cluster.log.apply(vec![Op::AssignTask(v1::AssignTask { task_id, node_id: id_bytes(node_id(1)), ..Default::default() })]);
    assert_eq!((held_after(&mut cluster, 1).as_str(), cluster.pending_reasons().len()), ("h1:0", 1));
}
