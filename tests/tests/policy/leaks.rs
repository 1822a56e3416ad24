//! The ways around rules that match only addresses, and the rules that a node has without any list.

use std::net::{IpAddr, SocketAddr, SocketAddrV6, UdpSocket};

use anyhow::ensure;
use rcon_lab::network::{OUTSIDE_IPV4, OUTSIDE_IPV6};
use rcon_tests::{Cluster, IMAGE, eventually, inside};

use super::{
    probe::{Probe, Transport, any_address, new_token, probes},
    servers::{PORTS, Token},
    setup::{Container, IDLE, Setup},
};

/// A datagram that takes an unusual way.
struct Attempt<'a> {
    what: &'static str,
    from: &'a Container,
    source: IpAddr,
    to: SocketAddr,
    /// The name of the servers that it is meant for.
    server: &'a str,
}

impl Attempt<'_> {
    fn send(&self) -> std::io::Result<Token> {
        let token = new_token();
        inside(&self.from.namespace, || {
            let socket = UdpSocket::bind((self.source, 0))?;
            socket.set_broadcast(true)?;
            socket.send_to(&token, self.to).map(|_| token)
        })
    }
}

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The first port of an IPv6 address on the link of a container's first interface.
fn on_link(from: &Container, address: &str) -> SocketAddr {
    let index = inside(&from.namespace, || nix::net::if_::if_nametoindex("eth0").unwrap());
    SocketAddrV6::new(address.parse().unwrap(), PORTS[0], 0, index).into()
}

#[test]
fn net_admin_link_local_addresses_broadcasts_second_addresses_and_fragments_get_around_no_list() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(2)) else { return };
    setup.servers.add(&setup.namespace("fabric"), "outside", &[OUTSIDE_IPV4.into(), OUTSIDE_IPV6.into()]);
    let flags = "--network plain --network sealed --cap-add NET_ADMIN";
    let [db, near, far, friend] =
        [("db", "h2"), ("near", "h2"), ("far", "h1"), ("friend", "h1")].map(|(name, host)| setup.service(name, host, flags));
    let exec =
        |container: &Container, script: &str| setup.cluster.rconctl(&container.host).run(&["exec", &container.id, "sh", "-ec", script]);
    assert!(exec(&db, "ip address show dev eth0").unwrap().contains("10.71.0."), "the first interface is not on `plain`");
    exec(&db, "ip address add 10.71.0.200/24 dev eth0; ip address add fd71::200/64 dev eth0").unwrap();
    exec(&near, "ip address add 10.71.0.201/24 dev eth0").unwrap();
    let shown = setup.shell("h2", &db.id, "ip -6 -brief address show dev eth0 scope link");
    let link_local = shown.split([' ', '/']).find(|word| word.starts_with("fe80:")).unwrap();

    let port = |text: &str| SocketAddr::new(address(text), PORTS[0]);
    let inbound = |what, from, to: SocketAddr| Attempt { what, from, source: any_address(to.ip()), to, server: &db.id };
    let outbound =
        |what, source: &str, to: IpAddr| Attempt { what, from: &db, source: address(source), to: (to, PORTS[0]).into(), server: "outside" };
    let [own_v4, own_v6] = db.addresses("plain");
    let attempts = [
        inbound("to the link-local address", &near, on_link(&near, link_local)),
        inbound("to all nodes of the link", &near, on_link(&near, "ff02::1")),
        inbound("to all nodes of the link, from another host", &far, on_link(&far, "ff02::1")),
        inbound("a broadcast to the subnet", &near, port("10.71.0.255")),
        inbound("a broadcast from another host", &far, port("10.71.0.255")),
        inbound("a broadcast on an encrypted network", &far, port("10.72.0.255")),
        inbound("a limited broadcast", &near, port("255.255.255.255")),
        inbound("to a second IPv4 address", &near, port("10.71.0.200")),
        inbound("to a second IPv6 address", &near, port("fd71::200")),
        Attempt { source: address("10.71.0.201"), ..inbound("from a second address", &near, (own_v4, PORTS[0]).into()) },
        outbound("outwards from a second IPv4 address", "10.71.0.200", OUTSIDE_IPV4.into()),
        outbound("outwards from a second IPv6 address", "fd71::200", OUTSIDE_IPV6.into()),
        outbound("outwards from the address on another network", &db.addresses("sealed")[0].to_string(), OUTSIDE_IPV4.into()),
    ];
    // Only what arrives without lists can show that they stop it. The overlay itself drops the last one.
    for attempt in &attempts[..attempts.len() - 1] {
        let mut tokens = Vec::new();
        eventually(&format!("without lists: {}", attempt.what), || {
            tokens.push(attempt.send()?);
            ensure!(tokens.iter().any(|token| setup.servers.reached_by(*token).contains(attempt.server)));
            Ok(())
        });
    }
    let stopped = |step: &str, attempts: &[&Attempt<'_>]| {
        let tokens: Vec<Token> = attempts.iter().map(|attempt| attempt.send().unwrap()).collect();
        // These follow the datagrams on each of their paths.
        for (from, to) in [(&far, &near), (&near, &far), (&db, &far)] {
            setup.servers.assert(step, &from.namespace, &probes(&[to.addresses("plain"), to.addresses("sealed")].concat(), |_, _| true));
        }
        let passed = attempts.iter().zip(tokens).filter(|(attempt, token)| setup.servers.reached_by(*token).contains(attempt.server));
        let passed: Vec<&str> = passed.map(|(attempt, _)| attempt.what).collect();
        assert!(passed.is_empty(), "{step}: these datagrams passed: {passed:#?}");
    };
    // The kernel would take the newest address as the source of the allowed probes.
    setup.shell("h2", &db.id, "ip address change fd71::200/64 dev eth0 preferred_lft 0");
    let (outwards, inwards): (Vec<&Attempt<'_>>, Vec<&Attempt<'_>>) = attempts.iter().partition(|attempt| attempt.server == "outside");
    setup.update("db", "--allow-to-add none");
    stopped("with allow_to alone", &outwards);
    setup.update("db", "--allow-to-clear --allow-from-add friend");
    stopped("with allow_from alone", &inwards);
    setup.update("db", "--allow-to-add none");
    setup.shell("h2", &db.id, "nft flush ruleset");
    stopped("after the container has flushed its rules", &[outwards, inwards].concat());

    let addresses = [db.addresses("plain"), db.addresses("sealed")].concat();
    for (client, allowed) in [(&friend, true), (&near, false), (&far, false)] {
        let large = |to: &IpAddr| Probe { to: (*to, PORTS[0]).into(), transport: Transport::LargeUdp, allowed };
        let remote = if client.host == "h1" { &near } else { &far };
        let control = probes(&remote.addresses("sealed"), |_, _| true);
        let table = [probes(&addresses, |_, _| allowed), addresses.iter().map(large).collect(), control].concat();
        setup.servers.assert(&format!("from {}", client.host), &client.namespace, &table);
    }

    // A container takes the addresses of one that is on the list.
    let [stolen_v4, stolen_v6] = friend.addresses("plain");
    setup.shell(
        "h2",
        &near.id,
        &format!("ip address add {stolen_v4}/32 dev eth0; ip address add {stolen_v6}/128 dev eth0 nodad preferred_lft 0"),
    );
    let spoofed = [(stolen_v4, own_v4), (stolen_v6, own_v6)]
        .map(|(source, to)| Attempt { source, ..inbound("from the address of an allowed client", &near, (to, PORTS[0]).into()) });
    stopped("with spoofed addresses", &[&spoofed[0], &spoofed[1]]);
}

/// The rules of a host's overlays without the elements of their sets, and the bridges whose frames pass the IP hooks.
fn filtering(setup: &Setup, host: &str) -> (String, usize) {
    let bridges = setup.shell(host, "rcon-overlay", "ip -details -oneline link show type bridge");
    assert!(bridges.contains("nf_call_iptables"), "{bridges}");
    let flagged = bridges.lines().filter(|bridge| bridge.contains("nf_call_iptables 1") || bridge.contains("nf_call_ip6tables 1"));
    // A table that is loaded again moves to the end of the ruleset.
    let list = "nft list tables | sort | while read -r table; do nft --stateless --terse list $table; done";
    (setup.shell(host, "rcon-overlay", list), flagged.count())
}

#[test]
fn a_node_has_rules_and_a_bridge_flag_only_while_one_of_its_containers_has_a_list() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(2)) else { return };
    for (name, host, network) in [("web", "h1", "plain"), ("db", "h2", "plain"), ("bystander", "h2", "sealed")] {
        setup.service(name, host, &format!("--network {network}"));
    }
    let (h1, h2) = (filtering(&setup, "h1"), filtering(&setup, "h2"));
    assert!((h1.1, h2.1) == (0, 0) && !h2.0.contains("denied"), "{h1:?} {h2:?}");
    let is_as_before = |step: &str| {
        eventually(&format!("{step}: h2 has its old rules"), || {
            let (rules, flagged) = filtering(&setup, "h2");
            ensure!(flagged == 0 && rules == h2.0, "{flagged} bridges have the flag, and the rules are:\n{rules}");
            Ok(())
        });
    };

    for (flags, flagged) in [("--allow-to-add none", 0), ("--allow-from-add web", 1)] {
        setup.update("db", flags);
        let now = filtering(&setup, "h2");
        assert!(now.1 == flagged && now.0.contains("denied"), "{flags}: {now:?}");
        assert_eq!(filtering(&setup, "h1"), h1, "{flags}");
    }
    setup.update("db", "--allow-from-clear --allow-to-clear");
    is_as_before("the lists are removed");

    setup.standalone("box", "h2", "--network sealed --allow-from none --allow-to none");
    assert_eq!(filtering(&setup, "h2").1, 1);
    // The next daemon did not add the rules.
    setup.cluster.lab.kill("h2", None).unwrap();
    setup.cluster.lab.start("h2").unwrap();
    setup.cluster.rconctl("h2").line("rm --force box").unwrap();
    is_as_before("the container is removed");
}

#[test]
fn a_node_whose_daemon_is_down_does_not_take_the_next_owner_of_an_address_for_the_last() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(2)) else { return };
    let [web, stays] = ["web", "stays"].map(|name| setup.service(name, "h1", "--network plain --network sealed"));
    let db = setup.service("db", "h2", "--network plain --allow-from web,stays --reschedule-after 10m");
    let standalone = setup.standalone("box", "h2", "--network sealed --allow-from web,stays");
    let targets = [db.addresses("plain"), standalone.addresses("sealed")].concat();
    setup.wait_until_reached(&web, &targets);

    setup.cluster.lab.kill("h2", None).unwrap();
    setup.h1().line("service rm web").unwrap();
    let networks = ["plain", "sealed"].map(|name| {
        let [v4, v6] = web.addresses(name);
        format!("--network name={name},ip={v4},ip6={v6}")
    });
    setup.h1().line(&format!("create --name heir --stop-signal KILL {} {IMAGE} {IDLE}", networks.join(" "))).unwrap();
    eventually("the addresses are free", || setup.h1().line("start heir"));
    let heir = setup.container("h1", "heir");
    let attempt = |to: &IpAddr| Attempt { what: "", from: &heir, source: any_address(*to), to: (*to, PORTS[0]).into(), server: "" };
    let tokens: Vec<Token> = targets.iter().map(|to| attempt(to).send().unwrap()).collect();
    setup.servers.assert("behind the datagrams", &stays.namespace, &probes(&targets, |_, _| true));
    assert!(tokens.into_iter().all(|token| setup.servers.reached_by(token).is_empty()));
    // The neighbours have learnt its MAC address.
    setup.cluster.lab.start("h2").unwrap();
    setup.wait_until_reached(&db, &heir.addresses("plain"));
}

#[test]
fn rules_that_somebody_has_changed_are_repaired() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(1)) else { return };
    let [web, other] = ["web", "other"].map(|name| setup.service(name, "h1", "--network plain"));
    let db = setup.service("db", "h1", "--network plain --allow-from web");
    let table = [probes(&db.addresses("plain"), |_, _| false), probes(&web.addresses("plain"), |_, _| true)].concat();
    for damage in [
        "nft flush table inet rcon_policy",
        "nft flush map inet rcon_policy allow_from_v4",
        "nft insert rule inet rcon_policy denied_from accept",
        "nft flush ruleset",
        "ip link set rcb4096 type bridge nf_call_ip6tables 0",
    ] {
        setup.shell("h1", "rcon-overlay", damage);
        setup.wait_for(damage, &other.namespace, &table);
        setup.wait_until_reached(&web, &db.addresses("plain"));
    }
}

#[test]
fn lists_hold_for_a_global_service_on_an_internal_network() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(2)) else { return };
    setup.create_network("inner", 73, "--internal -o encrypted");
    let web = setup.service("web", "h1", "--network inner");
    setup.create_service("db", "--mode global --network inner --allow-from web:7000,web:7000/udp", IDLE);
    let addresses: Vec<IpAddr> = setup.tasks("db", 2).iter().flat_map(|task| task.addresses("inner")).collect();
    setup.wait_until_reached(&web, &addresses);
    setup.servers.assert("on both nodes", &web.namespace, &probes(&addresses, |_, port| port == 7000));
}
