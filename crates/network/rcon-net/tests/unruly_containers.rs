//! Containers that are the masters of their own namespace: whatever they do there is nobody else's trouble.
#![allow(missing_docs)]

use crate::support::{DEADLINE, Lab, World, addresses, container, eventually, inside, lab, network, run};
use rcon_net::Report;

/// What is wrong names the container that is to blame, and its network has everybody else.
fn others_come_and_go(lab: &Lab, world: &World, before: &Report) {
    let blamed = container(11).short();
    assert!(before.problems.iter().any(|problem| problem.failure.to_string().contains(&blamed)), "{before:?}");
    lab.container(0, 12);
    let joined = world.clone().place(0, 0, 12);
    let report = lab.apply(0, &joined.seen_by(lab, 0));
    assert!(report.incomplete.is_empty(), "the network is whole: {report:?}");
    let ids: Vec<_> = joined.seen_by(lab, 0).endpoints().map(|(_, id, endpoint)| (endpoint.container, id)).collect();
    for (whose, id) in ids {
        assert_eq!(report.endpoints.contains(&id), whose == container(11), "{report:?}");
    }
    let address = addresses(&world.networks[0], 12).0[0];
    run(&lab.container(0, 13), &format!("busybox ping -c 1 -W 2 {address}"));
}

#[test]
fn a_container_that_keeps_its_firewall_to_itself_stops_nobody_else() {
    let Some(lab) = lab(1) else { return };
    let world = World::default().network(network(1, false)).place(0, 0, 11).place(0, 0, 13);
    assert!(lab.settle(&world)[0].applied);
    // A table with an owner is out of reach for everybody else while that process lives (Linux 5.12).
    let script = "delete table ip rcon; add table ip rcon { flags owner; }\n";
    let mut owner = inside(&lab.container(0, 11), || {
        let mut command = std::process::Command::new("nft");
        // Without a home directory, it saves no history.
        command.env("HOME", "/nonexistent");
        command.arg("-i").stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::null()).spawn().unwrap()
    });
    use std::io::Write;
    owner.stdin.as_mut().unwrap().write_all(script.as_bytes()).unwrap();
    eventually("the table has an owner", || run(&lab.container(0, 11), "nft list ruleset").contains("flags owner"));
    let report = lab.wait(lab.net(0).resync()).unwrap();
    others_come_and_go(&lab, &world, &report);
    drop(owner.stdin.take());
    owner.wait().unwrap();
    assert!(lab.wait(lab.net(0).resync()).unwrap().problems.is_empty(), "within {DEADLINE:?} all is well");
}

#[test]
fn a_container_that_renames_its_interfaces_stops_nobody_else() {
    let Some(lab) = lab(1) else { return };
    let world = World::default().network(network(1, false)).place(0, 0, 11).place(0, 0, 13);
    assert!(lab.settle(&world)[0].applied);
    // By one process: between three there may be time to mend the first step.
    run(&lab.container(0, 11), r"printf 'link set eth0 down\nlink set eth0 name x\nlink add eth0 type bridge\n' | ip -batch -");
    let report = lab.wait(lab.net(0).resync()).unwrap();
    assert!(report.problems.is_empty() && report.steps == 0, "{report:?}");
    assert!(run(&lab.container(0, 11), "ip -br link show type veth").starts_with("x@"), "the new name stays");
    lab.container(0, 12);
    assert!(lab.apply(0, &world.clone().place(0, 0, 12).seen_by(&lab, 0)).applied);
    run(&lab.container(0, 13), &format!("busybox ping -c 1 -W 2 {}", addresses(&world.networks[0], 12).0[0]));
}
