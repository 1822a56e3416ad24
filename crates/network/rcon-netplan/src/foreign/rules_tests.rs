//! Rules as nft and iptables list them, and what they do with rcon's traffic.

use super::*;

const VXLAN: Dropped = Dropped::Incoming { port: 4789 };

fn site() -> Site {
    let address = |text: &str| text.parse().unwrap();
    Site { uplink: Some("eth0".into()), underlay: None, address: Some(address("192.0.2.11")), peers: vec![address("192.0.2.12")] }
}

/// A table with one base chain and the regular chain `other`, whose rules are separated by semicolons.
fn table(hook: &str, policy: &str, rules: &str, other: &str) -> Ruleset {
    let [rules, other] = [rules, other].map(|rules| rules.replace(';', "\n"));
    let base = format!("type filter hook {hook} priority filter; policy {policy};");
    Ruleset::from_nft(&format!("table inet filter {{\nchain base {{\n{base}\n{rules}\n}}\nchain other {{\n{other}\n}}\n}}\n"))
}

fn outcome(ruleset: &Ruleset, traffic: Dropped) -> &'static str {
    let mut found = Assessment::default();
    ruleset.assess(&[Flow { traffic, ipv6: false }], &site(), &mut found);
    match (found.obstacles.len(), found.doubts.len()) {
        (0, 0) => "passes",
        (0, _) => "unknown",
        _ => "dropped",
    }
}

#[test]
fn a_table_that_a_process_owns_is_read() {
    let listing = "table inet firewalld { # progname firewalld
        flags owner,persist
        chain filter_INPUT {
            type filter hook input priority filter + 10; policy accept;
            reject with icmpx admin-prohibited
        }
    }";
    assert_eq!(outcome(&Ruleset::from_nft(listing), VXLAN), "dropped");
}

#[test]
fn incoming_packets_get_the_verdict_of_the_first_rule_that_matches() {
    for (policy, rules, expected) in [
        ("accept", "counter reject with icmp host-prohibited", "dropped"),
        ("accept", "counter packets 1 bytes 2 log prefix \"do accept \" level warn drop comment \"accept\"", "dropped"),
        ("accept", "counter xt target REJECT", "dropped"),
        ("accept", "udp dport 4789 drop", "dropped"),
        ("accept", "udp dport != 53 drop", "dropped"),
        ("accept", "ip saddr 192.0.2.0/24 drop", "dropped"),
        ("accept", "ip saddr 10.0.0.1-10.0.0.9 drop;tcp dport 4789 drop;ct state invalid drop;ip6 saddr ::/0 drop", "passes"),
        ("accept", "limit rate over 10/second burst 5 packets drop;fib saddr . iif oif missing drop", "passes"),
        ("accept", "ip saddr @banned drop", "unknown"),
        ("accept", "meta mark 0x00000001 drop", "unknown"),
        ("accept", "udp dport 4789 queue to 1", "unknown"),
        ("drop", "udp dport 4000-5000 accept", "passes"),
        ("drop", "meta l4proto 17 udp dport { 53, 4788-4790 } counter accept", "passes"),
        ("drop", "meta l4proto { 6, 17 } th dport 4789 accept", "passes"),
        ("drop", "iifname \"eth*\" ip saddr { 192.0.2.12, 192.0.2.13 } accept", "passes"),
        ("drop", "tcp dport 4789 accept;udp sport 4789 accept;iif \"lo\" accept;icmp type echo-request accept", "dropped"),
        ("drop", "udp dport 4789 drop;udp dport 4789 accept", "dropped"),
        ("drop", "ip saddr 198.51.100.0/24 udp dport 4789 accept", "dropped"),
        ("drop", "ct state vmap { invalid : drop, established : accept }", "dropped"),
        ("drop", "iifname vmap { \"lo\" : drop, \"eth0\" : accept }", "passes"),
        ("drop", "ip saddr . udp dport { 192.0.2.12 . 4789 } accept", "unknown"),
        ("drop", "udp dport vmap @ports", "unknown"),
    ] {
        assert_eq!(outcome(&table("input", policy, rules, ""), VXLAN), expected, "policy {policy}: {rules}");
    }
}

#[test]
fn a_rule_counts_only_in_a_chain_that_is_reached() {
    for (rules, other, expected) in [
        ("", "udp dport 4789 accept", "dropped"),
        ("jump other", "udp dport 4789 accept", "passes"),
        ("jump other;accept", "return;drop", "passes"),
        ("goto other;accept", "return", "dropped"),
        ("jump other", "jump other", "dropped"),
    ] {
        assert_eq!(outcome(&table("input", "drop", rules, other), VXLAN), expected, "{rules} / {other}");
    }
}

#[test]
fn forwarding_needs_both_directions_and_matches_wildcards() {
    let link = || "rcn0123456789ab".to_owned();
    for (rules, egress, published) in [
        ("iifname \"rc*\" accept;oifname \"rc*\" accept", "passes", "passes"),
        ("iifname \"rc*\" accept", "dropped", "dropped"),
        ("ct state related,established accept;iifname \"rc*\" accept", "passes", "dropped"),
        ("ct state { established, related } accept;ct status dnat accept;iifname \"rc*\" accept", "passes", "passes"),
        ("iifname \"rcon*\" accept;oifname \"rcon*\" accept", "dropped", "dropped"),
        ("iifname \"rc*\" accept;ct state established accept;tcp dport 80 accept", "passes", "unknown"),
    ] {
        let ruleset = table("forward", "drop", rules, "");
        let found = [Dropped::Forwarded { link: link() }, Dropped::Published { link: link() }].map(|traffic| outcome(&ruleset, traffic));
        assert_eq!(found, [egress, published], "{rules}");
    }
}

#[test]
fn every_hook_on_the_path_counts() {
    let control = Dropped::Control { port: 2377 };
    assert_eq!(outcome(&table("prerouting", "accept", "tcp dport 2377 drop", ""), control.clone()), "dropped");
    assert_eq!(outcome(&table("output", "accept", "tcp sport 2377 drop", ""), control.clone()), "dropped");
    assert_eq!(outcome(&table("ingress device \"eth0\"", "drop", "", ""), control.clone()), "dropped");
    assert_eq!(outcome(&table("ingress device \"eth1\"", "drop", "", ""), control), "passes");
    assert_eq!(outcome(&table("output", "drop", "tcp dport 443 accept", ""), Dropped::Outgoing { port: 4789 }), "dropped");
}

#[test]
fn vxlan_is_tracked_where_the_port_is_opened_by_state() {
    for (rules, expected) in [
        ("ct state new udp dport 4789 accept", true),
        ("xt match state udp dport 4789 accept", true),
        ("ct state new,untracked udp dport 4789 accept", false),
        ("udp dport 4789 accept", false),
        ("", false),
    ] {
        let needed = table("input", "drop", rules, "").needs_tracking(&[Flow { traffic: VXLAN, ipv6: false }], &site());
        assert_eq!(needed, expected, "{rules}");
    }
}

#[test]
fn legacy_rules_are_evaluated_like_those_of_nft() {
    for (rule, expected) in [
        ("-p udp -m state --state NEW -m multiport --dports 53,4700:4800 -m comment --comment \"a -j DROP\" -j ACCEPT", "passes"),
        ("-i eth+ -j ACCEPT", "passes"),
        ("! -i eth+ -j ACCEPT", "dropped"),
        ("-p tcp -m tcp --dport 4789 -j ACCEPT", "dropped"),
        ("-j LOG --log-prefix \"accept \"", "dropped"),
        ("-m set --match-set nodes src -j ACCEPT", "unknown"),
    ] {
        let saved =
            format!("*filter\n:INPUT ACCEPT [0:0]\n-A INPUT {rule}\n-A INPUT -j REJECT --reject-with icmp-host-prohibited\nCOMMIT\n");
        assert_eq!(outcome(&Ruleset::from_iptables(&saved, "ip"), VXLAN), expected, "{rule}");
    }
}

#[test]
fn the_ports_of_routes_must_be_open_to_more_than_the_other_nodes() {
    for (rules, expected) in
        [("tcp dport { 80, 443 } accept", "passes"), ("tcp dport 80 accept", "dropped"), ("ip saddr 192.0.2.12 accept", "unknown")]
    {
        assert_eq!(outcome(&table("input", "drop", rules, ""), Dropped::Routes { port: 443 }), expected, "{rules}");
    }
}
