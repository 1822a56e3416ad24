//! How the names, VIPs and backends of a service follow its tasks.

use super::*;

const OTHER_NETWORK: u8 = 8;

fn on_network(number: u8, alias: &str) -> v1::ServiceSpec {
    let network = rcon_types::NetworkId::from_bytes([number; 16]).to_string();
    let attachment = v1::NetworkAttachment { network, aliases: vec![alias.to_owned()], ..Default::default() };
    spec("web", |task, _| task.container.as_mut().unwrap().networks.push(attachment))
}

/// Service 1 has the alias `www` on [`NETWORK`], and its task 10 runs on node 2.
fn serving_world() -> World {
    let mut world = world();
    world.apply([Op::CreateNetwork(network(OTHER_NETWORK, "other", &["10.8.0.0/29"]))]).unwrap();
    world.run([create(1, on_network(NETWORK, "www"))]);
    world.run([world.new_task(10, 1), assign(10, 2), report(10, 2, TaskState::Running)]);
    world
}

fn update(world: &mut World, spec: v1::ServiceSpec) {
    world.run([world.change(1, ServiceChange::Update, Some(spec))]);
}

#[test]
fn a_service_stays_on_a_network_until_its_last_task_there_has_ended() {
    let mut world = serving_world();
    let before = world.service(1).addresses[0].clone();
    update(&mut world, on_network(OTHER_NETWORK, "www"));
    world.run([world.new_task(11, 1), assign(11, 2), desire(10, TaskState::Shutdown)]);
    assert_eq!(world.service(1).addresses[1], before);
    assert_eq!(world.state.template_of(world.task(11).unwrap()).unwrap().network_ids, [id(OTHER_NETWORK)]);
    world.run([report(10, 2, TaskState::Shutdown)]);
    assert_eq!(world.service(1).addresses.len(), 1);
    world.apply([Op::RemoveNetwork(id(NETWORK))]).unwrap();
}

#[test]
fn a_rollback_restores_the_vip_whether_or_not_the_old_task_has_ended() {
    for has_ended in [false, true] {
        let mut world = serving_world();
        let before = world.service(1).addresses.clone();
        update(&mut world, on_network(OTHER_NETWORK, "www"));
        if has_ended {
            world.run([report(10, 2, TaskState::Shutdown)]);
        }
        world.run([world.change(1, ServiceChange::Rollback, None)]);
        assert_eq!(world.service(1).addresses, before);
    }
}

#[test]
fn a_rollback_takes_no_vip_that_a_container_has_meanwhile() {
    let mut world = serving_world();
    let vip = world.service(1).addresses[0].ipv4.clone();
    update(&mut world, on_network(OTHER_NETWORK, "www"));
    world.run([report(10, 2, TaskState::Shutdown)]);
    world.apply([Op::CreateEndpoint(v1::Endpoint { ipv4: vip.clone(), ..endpoint(50, NETWORK, 2, "c") })]).unwrap();
    world.run([world.change(1, ServiceChange::Rollback, None)]);
    assert_ne!(world.service(1).addresses[0].ipv4, vip);
}

#[test]
fn an_alias_and_a_vip_stay_while_a_task_that_had_them_runs() {
    let mut world = serving_world();
    let vip = world.service(1).addresses[0].ipv4.clone();
    let mut dnsrr = on_network(NETWORK, "site");
    dnsrr.endpoint.as_mut().unwrap().set_mode(v1::EndpointMode::Dnsrr);
    update(&mut world, dnsrr);
    let address = |world: &World| (world.service(1).addresses[0].aliases.join(" "), world.service(1).addresses[0].ipv4.clone());
    assert_eq!(address(&world), ("site www".to_owned(), vip));
    world.run([report(10, 2, TaskState::Shutdown)]);
    assert_eq!(address(&world), ("site".to_owned(), Bytes::new()));
}

#[test]
fn a_task_that_was_given_up_on_a_down_node_keeps_no_alias() {
    let mut world = serving_world();
    update(&mut world, on_network(NETWORK, "site"));
    world
        .apply([Op::SetNodeState(v1::SetNodeState { node_id: id(2), state: v1::NodeState::Down.into(), message: String::new() })])
        .unwrap();
    world.run([desire(10, TaskState::Shutdown)]);
    assert_eq!(world.service(1).addresses[0].aliases, ["site"]);
}

#[test]
fn a_node_withdraws_its_task_and_may_take_that_back() {
    let mut world = serving_world();
    let running = |withdrawn| {
        let status = Some(v1::TaskStatus { state: TaskState::Running.into(), withdrawn, ..Default::default() });
        Op::ReportTask(v1::TaskReport { task_id: id(10), node_id: id(2), status })
    };
    let traffic = |world: &World| (world.state.endpoints().next().unwrap().1.serving, world.task(10).unwrap().withdrawn_revision);
    world.run([running(true)]);
    let revision = world.state.revision().0;
    world.run([running(true)]);
    assert_eq!(traffic(&world), (false, revision));
    world.run([running(false)]);
    assert_eq!(traffic(&world), (true, 0));
    world.run([running(true), Op::ReleaseTask(id(10)), desire(10, TaskState::Shutdown), running(false)]);
    assert_eq!(traffic(&world), (false, 0));
}

#[test]
fn a_task_that_is_restarted_with_an_earlier_template_has_its_network_alias_and_vip() {
    let mut dnsrr = on_network(NETWORK, "site");
    dnsrr.endpoint.as_mut().unwrap().set_mode(v1::EndpointMode::Dnsrr);
    for next in [on_network(NETWORK, "site"), on_network(OTHER_NETWORK, "www"), dnsrr] {
        let mut world = serving_world();
        let vip = world.service(1).addresses[0].ipv4.clone();
        let has_old_address = |world: &World| {
            let is_old = |address: &v1::ServiceAddress| address.ipv4 == vip && address.aliases.iter().any(|alias| alias == "www");
            world.service(1).addresses.iter().any(is_old)
        };
        update(&mut world, next);
        world.run([report(10, 2, TaskState::Failed)]);
        assert!(!has_old_address(&world));

        let Op::CreateTask(task) = world.new_task(11, 1) else { unreachable!() };
        let restart = v1::Task { template_id: world.task(10).unwrap().template_id.clone(), ..task };
        world.run([desire(10, TaskState::Shutdown), Op::CreateTask(restart)]);
        world.run([assign(11, 2), report(11, 2, TaskState::Running)]);
        assert!(has_old_address(&world));
        assert_eq!(world.service(1).released_addresses, []);
        world.run([report(11, 2, TaskState::Shutdown)]);
        assert!(!has_old_address(&world));
    }
}

#[test]
fn a_released_vip_is_remembered_while_a_rollback_could_want_it() {
    for (verdict, is_remembered) in [(v1::VerdictState::Failed, true), (v1::VerdictState::Serving, false)] {
        let mut world = serving_world();
        world.apply([world.judge(1, v1::VerdictState::Serving)]).unwrap();
        let before = world.service(1).addresses.clone();
        update(&mut world, on_network(OTHER_NETWORK, "www"));
        world.run([report(10, 2, TaskState::Shutdown)]);
        world.apply([world.judge(1, verdict)]).unwrap();
        update(&mut world, on_network(OTHER_NETWORK, "site"));
        assert_eq!(world.service(1).released_addresses.len(), usize::from(is_remembered));
        world.run([world.change(1, ServiceChange::Rollback, None)]);
        assert_eq!(world.service(1).addresses == before, is_remembered);
    }
}

#[test]
fn an_automatic_port_is_none_of_the_clusters() {
    let mut world = world();
    let cluster = v1::Cluster { data_path_port: 30_000, encrypted_port: 30_001, ..world.state.cluster().unwrap().clone() };
    world.apply([Op::PutCluster(cluster)]).unwrap();
    let udp = v1::ServicePort { protocol: "udp".to_owned(), ..port(0, 53) };
    world.run([create(1, spec("dns", |_, ports| ports.extend([udp, port(0, 53)])))]);
    assert_eq!(world.service(1).ports.iter().map(|port| port.published).collect::<Vec<_>>(), [30_002, 30_000]);
}

#[test]
fn an_endpoint_awaits_a_port_until_its_task_runs_or_is_stopped() {
    let status = Some(v1::TaskStatus { state: TaskState::Starting.into(), awaits_port: true, ..Default::default() });
    let awaiting = Op::ReportTask(v1::TaskReport { task_id: id(10), node_id: id(2), status });
    let flags = |world: &World| world.state.endpoints().next().map(|(_, endpoint)| (endpoint.awaits_port, endpoint.serving));
    for (next, serves) in [(report(10, 2, TaskState::Running), true), (desire(10, TaskState::Shutdown), false)] {
        let mut world = world();
        world.run([create(1, on_network(NETWORK, "www"))]);
        world.run([world.new_task(10, 1), assign(10, 2), awaiting.clone()]);
        assert_eq!(flags(&world), Some((true, false)));
        world.run([next, awaiting.clone()]);
        assert_eq!(flags(&world), Some((false, serves)));
    }
}
