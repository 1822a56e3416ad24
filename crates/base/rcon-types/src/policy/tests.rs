use super::*;

fn sources(text: &str) -> Result<BTreeSet<SourceRule>, String> {
    parse_list([text]).map_err(|failure| failure.message)
}

fn destinations(text: &str) -> Result<BTreeSet<DestinationRule>, String> {
    parse_list([text]).map_err(|failure| failure.message)
}

#[test]
fn lists_have_one_canonical_form() {
    for (typed, canonical) in [
        ("web:80/TCP, web:80-80,service:web:80", "web:80"),
        ("stack:ops:9000-9100/udp,web,*:53/sctp", "*:53/sctp,web,stack:ops:9000-9100/udp"),
        ("service:none,service:stack:80,service:service", "service:none,service:service,service:stack:80"),
        ("none", "none"),
    ] {
        assert_eq!(format_list(sources(typed).unwrap()), canonical);
        assert_eq!(sources(canonical), sources(typed));
    }
    for (typed, canonical) in [
        ("10.0.0.1/32:53/udp,internet:443/tcp", "internet:443,10.0.0.1:53/udp"),
        ("[2001:DB8::/32]:443,[2001:db8::1],::/0", "::/0,[2001:db8::/32]:443,2001:db8::1"),
    ] {
        assert_eq!(format_list(destinations(typed).unwrap()), canonical);
        assert_eq!(destinations(canonical), destinations(typed));
    }
}

#[test]
fn what_follows_the_word_stack_is_always_a_name() {
    assert_eq!("stack:80".parse(), Ok(SourceRule { source: Source::Stack("80".to_owned()), ports: None }));
}

#[test]
fn a_malformed_list_is_refused_with_the_reason() {
    for (text, reason) in [
        ("", "is empty"),
        ("web,", "is empty"),
        ("web,none", "cannot stand beside"),
        ("stack", "`service:stack`"),
        ("none:80", "`service:none`"),
        ("web:0", "1 to 65535"),
        ("web:+80", "1 to 65535"),
        ("web:", "1 to 65535"),
        ("web:90-80", "ends before"),
        ("web:80/icmp", "tcp, udp or sctp"),
        ("10.0.0.0/8", "not by its address"),
        ("web*", "a name has"),
        ("a\u{1b}b", "`a\\u{1b}b`"),
    ] {
        assert!(sources(text).unwrap_err().contains(reason), "{text}: {:?}", sources(text));
    }
    for (text, reason) in [
        ("example.com:443", "host and service names"),
        ("010.0.0.1", "no address"),
        ("10.0.0.5/8", "the network is 10.0.0.0/8"),
        ("10.0.0.0/33", "prefix length"),
        ("2001:db8::/32:443", "prefix length"),
        ("[2001:db8::1", "closing bracket"),
        ("[2001:db8::1]443", "only :PORT"),
        ("::ffff:10.0.0.1", "use 10.0.0.1"),
    ] {
        assert!(destinations(text).unwrap_err().contains(reason), "{text}: {:?}", destinations(text));
    }
}

#[test]
fn a_list_has_a_limit() {
    let list = |entries: usize| parse_list::<SourceRule>((1..=entries).map(|port| format!("web:{port}")));
    assert_eq!(list(ENTRIES_MAX).unwrap().len(), ENTRIES_MAX);
    assert!(list(ENTRIES_MAX + 1).is_err());
}

#[test]
fn a_client_needs_an_entry_with_its_name_and_port() {
    let policy = Policy { allow_from: sources("web:5432,stack:ops,*:53/udp").ok(), ..Policy::default() };
    let (web, ops) = (Client { service: Some("web"), stack: None }, Client { service: Some("ops_probe"), stack: Some("ops") });
    assert!(policy.allows_from(web, Some((Protocol::Tcp, 5432))));
    assert!(!policy.allows_from(web, Some((Protocol::Udp, 5432))) && !policy.allows_from(web, None));
    assert!(policy.allows_from(ops, None));
    assert!(policy.allows_from(Client::default(), Some((Protocol::Udp, 53))));
    assert!(!policy.allows_from(Client::default(), Some((Protocol::Tcp, 5432))));
    assert!(Policy::default().allows_from(web, None));
    assert!(!Policy { allow_from: Some(BTreeSet::new()), ..Policy::default() }.allows_from(web, None));
}

#[test]
fn the_internet_has_no_internal_address() {
    let policy = Policy { allow_to: destinations("internet").ok(), ..Policy::default() };
    for address in ["198.51.100.7", "172.32.0.1", "2001:db8::1"] {
        assert!(policy.allows_to(address.parse().unwrap(), None), "{address}");
    }
    for address in ["10.1.2.3", "169.254.7.7", "100.64.0.1", "255.255.255.255", "::1", "fd00::1", "fe80::1", "64:ff9b::a00:1", "2002:a00::"]
    {
        assert!(!policy.allows_to(address.parse().unwrap(), None), "{address}");
    }
    assert!(NOT_INTERNET.windows(2).all(|pair| pair[0].broadcast() < pair[1].network()));
}
