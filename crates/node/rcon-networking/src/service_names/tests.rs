use super::*;

const OWN: u8 = 1;
const LIVE: u8 = 2;
const DOWN: u8 = 3;
const VIP: u8 = 100;

fn id(number: u8) -> Bytes {
    vec![number; 16].into()
}

/// A task with the address 10.0.0.NUMBER.
fn task(number: u8, slot: u64, node: u8, serving: bool) -> v1::Endpoint {
    v1::Endpoint {
        id: id(number),
        task_id: id(number),
        service_id: id(9),
        node_id: id(node),
        name: format!("web.{slot}.task{number}"),
        ipv4: vec![10, 0, 0, number].into(),
        slot,
        serving,
        ..Default::default()
    }
}

fn assignments(vip: bool) -> v1::Assignments {
    let peer = |node, state: v1::NodeState| v1::Peer { node_id: id(node), state: state.into(), ..Default::default() };
    v1::Assignments {
        node: Some(v1::Node { id: id(OWN), ..Default::default() }),
        peers: vec![peer(OWN, v1::NodeState::Down), peer(LIVE, v1::NodeState::Ready), peer(DOWN, v1::NodeState::Down)],
        service_addresses: vec![v1::ServiceAddress {
            service_id: id(9),
            network_id: id(8),
            name: "web".into(),
            aliases: vec!["www".into()],
            ipv4: if vip { vec![10, 0, 0, VIP].into() } else { Bytes::new() },
            ports: vec![v1::ServicePort { protocol: "tcp".into(), target: 80, published: 8080, ..Default::default() }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The last bytes of the addresses of a name, while this node holds endpoint 11 alone; none if the name does not exist.
fn lookup(set: &v1::Assignments, tasks: &[v1::Endpoint], name: &str) -> Option<Vec<u8>> {
    let hosts = ServiceNames::new(set, &BTreeSet::from([id(11)])).hosts(&id(8), tasks, RankedHosts::default());
    let named: Vec<&DnsHost> = hosts.iter().filter(|host| host.names.iter().any(|known| known == name)).collect();
    let last_bytes = named.iter().flat_map(|host| &host.addresses).map(|address| convert::ip_bytes(*address)[3]);
    (!named.is_empty()).then(|| last_bytes.collect())
}

#[test]
fn each_name_gives_its_set_of_addresses() {
    let tasks =
        [task(11, 1, OWN, true), task(12, 2, OWN, false), task(13, 3, LIVE, true), task(14, 4, LIVE, false), task(15, 5, DOWN, true)];
    for (name, expected) in [
        ("web", &[VIP][..]),
        ("www", &[VIP]),
        ("tasks.web", &[11, 13]),
        ("tasks.www", &[11, 13]),
        ("_80._tcp.web", &[11, 13]),
        ("all.tasks.web", &[11, 12, 13, 14, 15]),
        ("2.web", &[12]),
        ("5.www", &[15]),
        ("web.4.task14", &[14]),
    ] {
        assert_eq!(lookup(&assignments(true), &tasks, name).as_deref(), Some(expected), "{name}");
    }
    assert_eq!(lookup(&assignments(true), &tasks, "_8080._tcp.web"), None);
    assert_eq!(lookup(&assignments(false), &tasks, "www"), Some(vec![11, 13]), "dnsrr");
}

#[test]
fn backends_on_down_nodes_count_only_if_they_are_the_last() {
    let tasks = [task(13, 1, LIVE, false), task(15, 2, DOWN, true)];
    assert_eq!(lookup(&assignments(true), &tasks, "tasks.web"), Some(vec![15]));
}

#[test]
fn a_local_task_whose_container_has_ended_is_no_backend() {
    assert_eq!(lookup(&assignments(true), &[task(12, 1, OWN, true)], "tasks.web"), Some(vec![]));
}

#[test]
fn the_name_of_a_slot_moves_to_the_replacement() {
    let slot = |old, new| lookup(&assignments(true), &[old, new], "1.web");
    assert_eq!(slot(task(13, 1, LIVE, true), task(14, 1, LIVE, false)), Some(vec![13]));
    assert_eq!(slot(task(13, 1, LIVE, false), task(14, 1, LIVE, true)), Some(vec![14]));
    assert_eq!(slot(task(13, 1, DOWN, true), task(14, 1, LIVE, false)), Some(vec![14]));
}

#[test]
fn the_slot_of_a_global_task_is_its_node() {
    let name = format!("{}.web", NodeId::from_bytes([LIVE; 16]));
    assert_eq!(lookup(&assignments(true), &[task(13, 0, LIVE, false)], &name), Some(vec![13]));
}

#[test]
fn a_service_without_tasks_has_names_without_addresses() {
    for name in ["web", "tasks.web", "all.tasks.web", "_80._tcp.web"] {
        assert_eq!(lookup(&assignments(false), &[], name), Some(vec![]), "{name}");
    }
}

#[test]
fn the_tasks_of_a_removed_service_keep_only_their_own_names() {
    let (set, tasks) = (v1::Assignments::default(), [task(13, 1, LIVE, true)]);
    assert_eq!((lookup(&set, &tasks, "web.1.task13"), lookup(&set, &tasks, "tasks.web")), (Some(vec![13]), None));
}

#[test]
fn a_host_name_resolves_from_assignment_on_and_prefers_the_tasks_that_serve() {
    let named = |name: &str, task: v1::Endpoint| v1::Endpoint { aliases: vec![name.to_owned()], ..task };
    let tasks = [
        named("broker-1", task(13, 1, LIVE, false)),
        named("pg", task(14, 2, LIVE, false)),
        named("pg", task(15, 3, LIVE, true)),
        named("www", task(16, 4, LIVE, true)),
    ];
    for (name, expected) in [("broker-1", 13), ("pg", 15), ("www", VIP)] {
        assert_eq!(lookup(&assignments(true), &tasks, name), Some(vec![expected]), "{name}");
    }
}

#[test]
fn a_shared_name_gives_only_the_vips_that_serve_unless_none_does() {
    const GREEN: u8 = 101;
    let mut set = assignments(true);
    let (name, ipv4) = ("green".to_owned(), vec![10, 0, 0, GREEN].into());
    set.service_addresses.push(v1::ServiceAddress { service_id: id(7), name, ipv4, ..set.service_addresses[0].clone() });
    let green = |node| v1::Endpoint { service_id: id(7), ..task(14, 1, node, true) };
    for (tasks, expected) in [
        (vec![task(13, 1, LIVE, true), green(LIVE)], vec![VIP, GREEN]),
        (vec![task(13, 1, LIVE, false), green(LIVE)], vec![GREEN]),
        (vec![task(13, 1, DOWN, true), green(LIVE)], vec![GREEN]),
        (vec![green(DOWN)], vec![GREEN]),
        (vec![], vec![VIP, GREEN]),
    ] {
        assert_eq!(lookup(&set, &tasks, "www"), Some(expected), "{tasks:?}");
        assert_eq!(lookup(&set, &tasks, "web"), Some(vec![VIP]));
    }
    set.service_addresses[1].ipv4.clear();
    assert_eq!(lookup(&set, &[green(LIVE)], "www"), Some(vec![14]), "dnsrr");
}

#[test]
fn a_vip_without_backends_leaves_a_shared_name_to_a_container() {
    let live = vec![DnsHost { names: vec!["WWW".into()], addresses: vec![[10, 0, 0, 20].into()] }];
    let hosts = ServiceNames::new(&assignments(true), &BTreeSet::new()).hosts(&id(8), &[], RankedHosts { live, ..Default::default() });
    let vip = hosts.iter().find(|host| host.addresses == [IpAddr::from([10, 0, 0, VIP])]).unwrap();
    assert_eq!(vip.names, ["web"]);
}

#[test]
fn a_task_that_only_awaits_a_port_is_found_by_its_peers() {
    let tasks = [v1::Endpoint { awaits_port: true, ..task(11, 1, OWN, false) }, task(13, 1, LIVE, true), task(14, 2, LIVE, false)];
    for name in ["web", "tasks.web", "tasks.www", "_80._tcp.web", "1.web"] {
        assert_eq!(lookup(&assignments(false), &tasks, name), Some(vec![11, 13]), "{name}");
    }
}

#[test]
fn a_fixed_address_takes_the_place_of_the_vip_unless_another_task_serves() {
    let mut set = assignments(true);
    set.service_addresses[0].fixed_ipv4 = vec![10, 0, 0, 11].into();
    for (tasks, expected) in [(vec![], 11), (vec![task(11, 1, OWN, true)], 11), (vec![task(13, 1, LIVE, true)], VIP)] {
        assert_eq!(lookup(&set, &tasks, "www"), Some(vec![expected]));
    }
}

/// The last bytes of the addresses that task 11 has for a name in place of the network's.
fn own(set: &v1::Assignments, endpoints: &[v1::Endpoint], name: &str) -> Vec<u8> {
    let hosts = ServiceNames::new(set, &BTreeSet::from([id(11)])).own_hosts(&id(8), endpoints).remove(&id(11)).unwrap_or_default();
    hosts.iter().filter(|host| host.names == [name]).flat_map(|host| &host.addresses).map(|ip| convert::ip_bytes(*ip)[3]).collect()
}

#[test]
fn a_task_finds_itself_by_its_services_names_until_it_serves_beside_another_slot() {
    for (vip, serving, other, expected) in [
        (true, false, task(13, 2, LIVE, false), &[11][..]),
        (true, false, task(13, 1, LIVE, true), &[11]),
        (true, true, task(13, 1, LIVE, true), &[11]),
        (true, false, task(13, 2, LIVE, true), &[11, VIP]),
        (false, false, task(13, 2, LIVE, true), &[11, 13]),
        (true, true, task(13, 2, LIVE, true), &[]),
        (false, true, task(13, 2, LIVE, true), &[]),
    ] {
        for name in ["web", "www"] {
            assert_eq!(own(&assignments(vip), &[task(11, 1, OWN, serving), other.clone()], name), expected, "{vip} {serving} {other:?}");
        }
    }
}

#[test]
fn a_tasks_own_name_hides_no_other_holder() {
    let mut set = assignments(true);
    let other =
        v1::ServiceAddress { service_id: id(7), name: "next".into(), ipv4: vec![10, 0, 0, 101].into(), ..set.service_addresses[0].clone() };
    set.service_addresses.push(other);
    let tasks = [task(11, 1, OWN, false), v1::Endpoint { service_id: id(7), ..task(13, 1, LIVE, true) }];
    assert_eq!((own(&set, &tasks, "web"), own(&set, &tasks, "www")), (vec![11], vec![11, 101]));
    let container = v1::Endpoint { task_id: Bytes::new(), aliases: vec!["WWW".into()], ..task(14, 0, LIVE, false) };
    assert!(own(&set, &[task(11, 1, OWN, true), container], "www").is_empty());
}
