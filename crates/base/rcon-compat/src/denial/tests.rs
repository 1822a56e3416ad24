use rcon_types::policy::parse_list;

use super::{
    script::{Deployed, SUGGESTED_MAX, Services, script},
    suggest::entries,
    *,
};

fn service(name: &str) -> Party {
    Party::Service { name: name.to_owned(), stack: String::new() }
}

fn container(name: &str) -> Party {
    Party::Container { name: name.to_owned(), id: "ab".repeat(32) }
}

fn inbound(source: Party, destination: Party, protocol: u8, port: u16) -> Flow {
    Flow { list: List::AllowFrom, source, destination, protocol, port, mode: Mode::Audit }
}

fn outbound(address: &str, port: u16) -> Flow {
    Flow { list: List::AllowTo, ..inbound(service("db"), Party::Address(address.parse().unwrap()), 6, port) }
}

fn deployed(allow_from: &str, stack: &str) -> Deployed {
    let policy = Policy { allow_from: parse_list([allow_from]).ok(), allow_to: parse_list(["none"]).ok(), mode: Mode::Audit };
    Deployed { policy, stack: stack.to_owned(), ..Deployed::default() }
}

/// The entries for these flows, which must allow all of them.
fn suggested(flows: &[Flow]) -> Vec<String> {
    let texts: Vec<String> = entries(flows).into_iter().map(|entry| entry.text).collect();
    let policy = match flows[0].list {
        List::AllowFrom => Policy { allow_from: Some(parse_list(&texts).unwrap()), ..Policy::default() },
        List::AllowTo => Policy { allow_to: Some(parse_list(&texts).unwrap()), ..Policy::default() },
    };
    assert!(flows.iter().all(|flow| flow.is_allowed_by(&policy)), "{texts:?}");
    texts
}

fn commands(script: &str) -> Vec<&str> {
    script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

#[test]
fn denials_of_one_flow_are_summed_over_nodes() {
    let flow = inbound(container("tool"), service("db"), 17, 53);
    let wire = [(2, 9000), (3, 5000)].map(|(packets, last_ms)| flow.to_wire(Count { packets, last_ms }));
    let merged = merge(wire.iter().chain([&v1::Denial::default()]));
    assert_eq!(merged, BTreeMap::from([(flow, Count { packets: 5, last_ms: 9000 })]));
}

#[test]
fn neighbouring_ports_and_port_scans_become_ranges() {
    let from_web = |protocol: u8, port: u16| inbound(service("web"), service("db"), protocol, port);
    let flows = [from_web(6, 80), from_web(6, 81), from_web(6, 443), from_web(17, 81), from_web(1, 0)];
    assert_eq!(suggested(&flows), ["web:443", "web:80-81", "web:81/udp", "web"]);
    let scan: Vec<Flow> = (1..500).map(|step| from_web(6, step * 100)).chain([from_web(6, u16::MAX)]).collect();
    assert_eq!(suggested(&scan), ["web:100-65535"]);
}

#[test]
fn many_addresses_are_merged_without_joining_the_internet_and_internal_ranges() {
    let many = |prefix: &str| (1..20).map(|host| outbound(&format!("{prefix}.{host}"), 443)).collect::<Vec<_>>();
    let flows = [many("198.51.100"), many("10.1.2"), vec![outbound("192.168.0.5", 443), outbound("2001:db8::1", 25)]].concat();
    assert_eq!(suggested(&flows), ["192.168.0.5:443", "[2001:db8::1]:25", "10.1.2.0/27:443", "internet:443"]);
}

#[test]
fn the_script_has_only_what_the_lists_lack_and_the_keys_of_a_stack() {
    let services = Services::from([
        ("shop_db".to_owned(), deployed("stack:ops,shop_web:80", "shop")),
        ("shop_web".to_owned(), deployed("none", "shop")),
        ("backup".to_owned(), deployed("none", "")),
        ("ops_probe".to_owned(), deployed("none", "ops")),
    ]);
    let to_db = |source: Party, port: u16| inbound(source, service("shop_db"), 6, port);
    let allowed = [to_db(service("shop_web"), 80), to_db(service("ops_probe"), 9187), to_db(service("removed"), 1)];
    assert_eq!(script(&allowed, &services), "");
    let denied = [to_db(service("shop_web"), 5432), to_db(service("backup"), 22), to_db(container("psql"), 5433)];
    let expected = "\
# allow_from of service shop_db
rconctl service update --allow-from-add backup:22,shop_web:5432 shop_db
# Warning: only `*` matches a standalone container, and it admits every container on the network.
rconctl service update --allow-from-add '*:5433' shop_db
# The next deploy of stack shop undoes this, unless you add these entries to those in its Compose file:
#   services.db.deploy.x-rcon.allow_from: [\"service:backup:22\", \"web:5432\", \"*:5433\"]
";
    assert_eq!(script(allowed.iter().chain(&denied), &services), expected);
}

#[test]
fn a_service_without_a_list_needs_entries_only_on_a_network_that_denies_by_default() {
    let flows = [inbound(service("db"), service("db"), 6, 5432)];
    let mut services = Services::from([("db".to_owned(), Deployed { open_networks: vec!["back".to_owned()], ..Deployed::default() })]);
    assert_eq!(script(&flows, &services), "");
    services.values_mut().for_each(|service| service.is_on_denying_network = true);
    let text = script(&flows, &services);
    assert_eq!(commands(&text), ["rconctl service update --allow-from-add db:5432 db"]);
    assert!(text.contains("also applies on back"), "{text}");
}

#[test]
fn the_script_is_bounded_and_no_name_becomes_a_command() {
    let services = Services::from([("db".to_owned(), deployed("none", ""))]);
    let mut flows: Vec<Flow> = (1..=200).map(|host| outbound(&format!("198.51.100.{host}"), host)).collect();
    flows.push(inbound(service("db"), container("a\necho b"), 6, 80));
    flows.push(inbound(Party::Address("10.0.0.9".parse().unwrap()), service("db"), 6, 80));
    let text = script(&flows, &services);
    assert_eq!(commands(&text).iter().map(|command| command.split(',').count()).collect::<Vec<_>>(), [SUGGESTED_MAX]);
    assert!(text.contains("136 more entries are left out") && text.contains("such as 10.0.0.9"), "{text}");
}
