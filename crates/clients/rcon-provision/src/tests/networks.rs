//! Addresses, managers and firewall zones for the networks that hosts are on, and the verdict of the traffic test.

use super::{NEW, World};
use crate::*;

impl World {
    /// New hosts with these addresses on eth0, eth1 and so on. The login uses the first.
    fn on(addresses: &[&str]) -> Self {
        let mut world = Self::empty(addresses.len().try_into().unwrap());
        for (host, all) in world.hosts.iter_mut().zip(addresses) {
            host.system.addresses = all.split(' ').enumerate().map(|(at, net)| (format!("eth{at}"), net.parse().unwrap())).collect();
            host.login.address = Some(host.system.addresses[0].1.addr());
        }
        world
    }

    /// Only the addresses that begin with `open` answer.
    fn probed(mut self, open: &str) -> Self {
        for from in 0..self.hosts.len() {
            let probes = self.topology().probes(from);
            self.hosts[from].reached = Some(probes.into_iter().filter(|(_, address)| address.host.starts_with(open)).collect());
        }
        self
    }

    fn topology(&self) -> Topology<'_> {
        Topology::new(&self.request, &self.hosts, self.hosts[0].member.map(|_| &self.cluster))
    }

    /// The new managers with what they advertise.
    fn advertised(&self) -> String {
        let text = |(at, action): (usize, Action)| match action {
            Action::Init { advertise } | Action::Join { advertise, .. } if !advertise.is_empty() => {
                Some(format!("h{} {advertise}", at + 1))
            }
            _ => None,
        };
        self.actions().into_iter().filter_map(text).collect::<Vec<_>>().join(", ")
    }

    fn warnings(&self) -> String {
        self.plan().unwrap().warnings.join("\n")
    }
}

#[test]
fn a_private_network_is_preferred_if_all_hosts_really_share_it() {
    let mut world = World::on(&["192.0.2.1/32 10.1.0.1/24", "192.0.2.2/32 10.1.0.2/24", "192.0.2.3/32 10.1.0.3/24"]);
    let public = "h1 192.0.2.1, h2 192.0.2.2, h3 192.0.2.3";
    assert_eq!(world.advertised(), "h1 10.1.0.1");
    assert_eq!(world.clone().probed("").advertised(), "h1 10.1.0.1, h2 10.1.0.2, h3 10.1.0.3");
    assert_eq!(world.clone().probed("192").advertised(), public);
    world.request.advertise = vec!["192.0.2.1".into()];
    assert_eq!(world.probed("").advertised(), public);
    assert_eq!(World::on(&["192.0.2.1/32 10.1.0.1/24"]).advertised(), "h1 192.0.2.1");
}

#[test]
fn the_login_address_that_all_hosts_have_is_not_advertised() {
    let mut world = World::on(&["10.0.2.15/24 192.168.56.11/24", "10.0.2.15/24 192.168.56.12/24"]);
    assert_eq!([world.advertised(), world.clone().probed("").advertised()], ["h1 192.168.56.11"; 2]);
    assert!(world.warnings().contains("h1 and h2 have the same address, 10.0.2.15"));
    world.request.advertise = vec!["eth0".into(); 2];
    world.assert_refused("would both advertise 10.0.2.15");
    World::on(&["10.0.2.15/24"; 2]).assert_refused("reach each other at no other");
}

#[test]
fn only_hosts_that_the_others_reach_become_managers_and_relays() {
    let mut world = World::on(&["192.168.1.2/24", "172.31.0.5/20", "192.168.1.3/24"]);
    world.clone().probed("203").assert_refused("h2 cannot connect to h1 at 192.168.1.2:2377");
    world.hosts[1].dialled = "203.0.113.1".parse().ok();
    world.hosts[1].system.firewalls.extend(Firewall::parse("ufw 1:3000/tcp 4789,2377/udp forwarding"));
    let mut world = world.probed("203");
    assert_eq!(world.stages()[1..], ["h2 create wait", "h1 worker wait, h3 worker wait"]);
    assert_eq!(world.advertised(), "h2 203.0.113.1");
    assert!(world.warnings().contains("fewer than 3 managers") && world.warnings().contains("may block 51821/tcp, 51821/udp;"));
    world.request.managers = Some(3);
    world.assert_refused("give --managers 1");
}

#[test]
fn a_further_host_is_checked_for_the_clusters_ports_and_joins_where_it_reaches_a_manager() {
    let mut world = World::running(1, NEW);
    world.add_host();
    world.hosts[0].dialled = "203.0.113.1".parse().ok();
    (world.cluster.ports.encrypted, world.cluster.relay_port, world.cluster.uses_relays) = (51830, 443, true);
    assert!(world.actions().contains(&(1, Action::Check([2377, 4789, 51830]))));
    for (open, address) in [("", "192.0.2.1"), ("203", "203.0.113.1"), ("none", "203.0.113.1:443")] {
        let join = Action::Join { role: rcon_types::Role::Worker, advertise: String::new(), through: vec![Address::parse(address)] };
        assert!(world.clone().probed(open).actions().contains(&(1, join)), "{address}");
    }
}

#[test]
fn a_flag_that_cannot_be_applied_is_named() {
    let mut world = World::on(&["192.0.2.1/24 10.1.0.1/24"]);
    world.finish();
    for (flag, warns) in
        [("eth0", false), ("192.0.2.1:2377", false), ("eth1", true), ("eth0:2400", true), (":2400", true), ("a.example", true)]
    {
        world.request.advertise = vec![flag.into()];
        assert_eq!(world.warnings().contains("is not applied"), warns, "{flag}");
    }
    (world.request.open_firewall, world.hosts[0].system.drops_input) = (true, true);
    assert!(world.warnings().contains("--open-firewall does not change"));
}

#[test]
fn ports_are_opened_in_the_zones_that_get_the_clusters_packets() {
    let opened = |other: &str| {
        let mut world = World::on(&["192.0.2.1/32 10.1.0.1/24 10.2.0.1/24", "192.0.2.2/32 10.1.0.2/24"]);
        world.request.open_firewall = true;
        let zones = ["public default=yes", other].map(|zone| Firewall::parse(&format!("firewalld zone={zone} forwarding")).unwrap());
        world.hosts[0].system.firewalls = zones.into();
        let zone = |(_, action): (usize, Action)| if let Action::OpenFirewall(firewall) = action { Some(firewall.zone.name) } else { None };
        let zones: Vec<String> = world.actions().into_iter().filter_map(zone).collect();
        world.finish();
        zones.join(" ")
    };
    assert_eq!(opened("dmz bound=eth2"), "public");
    assert_eq!(opened("work bound=eth1"), "public work");
    assert_eq!(opened("work bound=192.0.2.2"), "public work");
    assert_eq!(opened("work bound=eth+"), "work");
    assert_eq!(opened("trusted bound=eth+ 1-65535/tcp 1-65535/udp"), "");
}

#[test]
fn the_traffic_test_names_paths_and_closed_ports_and_fails_without_a_path() {
    let mut world = World::running(2, NEW).probed("192.0.2.1");
    let outcome = |world: &World, path: Path, relay_links: Vec<RelayLink>| {
        TrafficTest { pairs: vec![Pair { hosts: [0, 1], path }], relay_links }.outcome(&world.topology())
    };
    let relayed = outcome(&world, Path::Relayed("h1".into()), Vec::new());
    assert_eq!(relayed.lines, ["Encrypted traffic is relayed by h1 between h1 and h2."]);
    assert_eq!(relayed.warnings, ["2377/tcp (the control port) of h2 is closed to h1", "2377/udp (WireGuard) is closed between h1 and h2"]);
    assert!(relayed.failure.is_none());
    world.node("h2").is_behind_nat = true;
    assert!(outcome(&world, Path::Direct, Vec::new()).warnings.is_empty());
    let cut_off = outcome(&world, Path::None(String::new()), vec![RelayLink { host: 1, relay: "h1".into(), has_tcp: false }]);
    let causes = cut_off.failure.unwrap().causes;
    assert_eq!(causes.iter().map(|cause| cause.split(' ').next().unwrap()).collect::<Vec<_>>(), ["2377/udp", "51821/tcp", "51821/udp"]);
}

#[test]
fn an_interrupted_run_continues_with_the_cluster_that_a_later_host_has_created() {
    let mut world = World::on(&["192.168.1.2/24", "192.0.2.1/24"]).probed("192.0");
    let until_join = world.actions().into_iter().take_while(|(_, action)| !matches!(action, Action::Join { .. }));
    until_join.for_each(|(at, action)| world.apply(at, action));
    world.assert_refused("the first host, h1, is in none");
    world.hosts[0].system.founder = "h2".into();
    assert_eq!(world.stages(), ["h1 check", "h1 worker wait"]);
}

#[test]
fn each_worker_joins_in_the_family_that_it_has() {
    let mut world = World::on(&["192.0.2.1/24 2001:db8::1/64", "192.0.2.2/24", "2001:db8::3/64"]).probed("192.0.2.1");
    let ipv6 = Address::parse("2001:db8::1");
    world.hosts[2].reached = Some([(0, ipv6.clone())].into());
    assert!(world.actions().contains(&(2, Action::Join { role: rcon_types::Role::Worker, advertise: String::new(), through: vec![ipv6] })));
}

#[test]
fn a_slow_pair_gets_a_second_attempt_before_its_port_is_named_as_closed() {
    let mut world = World::running(2, NEW);
    let pairs = vec![Pair { hosts: [0, 1], path: Path::Relayed("h1".into()) }];
    let test = TrafficTest { pairs, relay_links: Vec::new() };
    let end = |world: &World, passed_s: u64| test.end(&world.topology(), std::time::Duration::from_secs(passed_s)).as_secs();
    world.node("h2").is_behind_nat = true;
    assert_eq!([end(&world, 1), end(&world, 45)], [40, 51]);
    world.node("h1").is_behind_nat = true;
    assert_eq!(end(&world, 1), 7);
    assert!(test.outcome(&world.topology()).warnings.is_empty());
}
