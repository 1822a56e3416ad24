//! Every pair of nine tasks, under random lists, against the table of the model.

use std::{net::IpAddr, thread};

use rand::prelude::*;
use rcon_lab::network::{OUTSIDE_IPV4, OUTSIDE_IPV6};
use rcon_tests::{Cluster, IMAGE, history::seed};
use serde_json::{Map, json};

use super::{
    model::{KEYS, Policy, SERVICES, STACKS, name},
    probe::{Probe, probes},
    setup::{Container, IDLE, Setup},
};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const OUTSIDE: [IpAddr; 2] = [IpAddr::V4(OUTSIDE_IPV4), IpAddr::V6(OUTSIDE_IPV6)];
/// The network with `policy=deny`.
const CLOSED: &str = "closed";
/// The services that are on it too: two on one node, and one on each other.
const ON_CLOSED: [usize; 4] = [0, 1, 4, 5];

fn networks(service: usize) -> &'static [&'static str] {
    if ON_CLOSED.contains(&service) { &["plain", "sealed", CLOSED] } else { &["plain", "sealed"] }
}

/// Each host gets one service of each stack.
fn deploy(setup: &Setup, stack: usize) {
    let mut services = Map::new();
    for (index, key) in KEYS.into_iter().enumerate() {
        let placement = json!({"constraints": [format!("node.hostname=={}", HOSTS[(stack + index) % HOSTS.len()])]});
        let deploy = json!({"placement": placement, "update_config": {"monitor": "100ms"}});
        let networks = networks(stack * KEYS.len() + index);
        services.insert(key.to_owned(), json!({"image": IMAGE, "command": IDLE, "networks": networks, "deploy": deploy}));
    }
    let external = json!({"external": true});
    let text = json!({"services": services, "networks": {"plain": external, "sealed": external, CLOSED: external}}).to_string();
    let file = setup.cluster.lab.directory().join(format!("{}.yaml", STACKS[stack]));
    std::fs::write(&file, text).unwrap();
    setup.h1().line(&format!("stack deploy --detach --resolve-image never -c {} {}", file.display(), STACKS[stack])).unwrap();
}

/// The addresses and VIPs of a service on one network.
struct Target {
    service: usize,
    network: &'static str,
    addresses: Vec<IpAddr>,
}

/// What the model says of every probe from a service's task, or from a standalone container.
fn table(client: Option<usize>, targets: &[Target], policies: &[Policy]) -> Vec<Probe> {
    let shared = targets.iter().filter(|target| target.network != CLOSED || client.is_some_and(|client| ON_CLOSED.contains(&client)));
    let cells = shared.flat_map(|target| {
        probes(&target.addresses, |transport, port| {
            // What a task sends to itself never leaves its namespace.
            client == Some(target.service) || policies[target.service].admits(client, target.network == CLOSED, transport, port)
        })
    });
    cells.chain(probes(&OUTSIDE, |_, _| client.is_none_or(|client| policies[client].reaches_outside()))).collect()
}

#[test]
fn all_pairs_of_nine_tasks_connect_exactly_as_random_lists_allow() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(HOSTS.len())) else { return };
    setup.create_network(CLOSED, 73, "-o policy=deny");
    setup.servers.add(&setup.namespace("fabric"), "outside", &OUTSIDE);
    (0..STACKS.len()).for_each(|stack| deploy(&setup, stack));
    // They have no lists, so an allowed probe follows the denied ones to every host.
    let open = HOSTS.map(|host| setup.standalone("open", host, "--network plain --network sealed"));
    let controls: Vec<IpAddr> = open.iter().flat_map(|container| container.addresses("sealed")).collect();
    let tasks: Vec<Container> = (0..SERVICES).map(|service| setup.tasks(&name(service), 1).remove(0)).collect();
    let mut targets = Vec::new();
    for (service, task) in tasks.iter().enumerate() {
        for &network in networks(service) {
            targets.push(Target { service, network, addresses: [task.addresses(network), setup.vips(&name(service), network)].concat() });
        }
    }
    let clients: Vec<(Option<usize>, &Container)> = (0..).map(Some).zip(&tasks).chain([(None, &open[0])]).collect();
    let reachable = targets.iter().filter(|target| target.network != CLOSED).flat_map(|target| target.addresses.clone());
    let reachable: Vec<IpAddr> = reachable.chain(controls.clone()).collect();
    clients.iter().for_each(|(_, container)| setup.wait_until_reached(container, &reachable));

    let compare = |what: &str, policies: &[Policy]| {
        for (client, container) in &clients {
            let table = [table(*client, &targets, policies), probes(&controls, |_, _| true)].concat();
            let wrong = setup.servers.wrong(&container.namespace, &table);
            if !wrong.is_empty() {
                for (service, policy) in policies.iter().enumerate() {
                    let own = targets.iter().filter(|target| target.service == service);
                    let addresses: Vec<IpAddr> = own.flat_map(|target| target.addresses.clone()).collect();
                    eprintln!("{} on {}: {}\n  {addresses:?}", name(service), tasks[service].host, policy.flags_from(&Policy::default()));
                }
                panic!("{what}, from {} on {}: {wrong:#?}", client.map_or("a standalone container".to_owned(), name), container.host);
            }
        }
    };
    let mut policies = vec![Policy::default(); SERVICES];
    compare("without lists", &policies);
    let (first, count) = (seed(), if std::env::var_os("RCON_TEST_LONG").is_some() { 200 } else { 3 });
    println!("seed {first} (RCON_SEED)");
    for seed in (0..count).map(|number| first.wrapping_add(number)) {
        let mut random = StdRng::seed_from_u64(seed);
        let next: Vec<Policy> = (0..SERVICES).map(|_| Policy::random(&mut random)).collect();
        thread::scope(|scope| {
            for (service, (old, new)) in policies.iter().zip(&next).enumerate() {
                let setup = &setup;
                scope.spawn(move || setup.update(&name(service), &new.flags_from(old)));
            }
        });
        policies = next;
        compare(&format!("seed {seed}"), &policies);
    }
    for (service, task) in tasks.iter().enumerate() {
        assert_eq!(setup.tasks(&name(service), 1)[0].id, task.id, "a change of lists has replaced the task of {}", name(service));
    }
}
