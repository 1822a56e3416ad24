//! What comes back from an upstream name server, or from somebody who pretends to be one.
#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use rand::{SeedableRng, rngs::SmallRng};
use rcon_dns::{
    answer::{Decision, Question, Transport, decide},
    zone::View,
};
use rcon_netplan::dns::{DnsContainer, DnsSnapshot};

/// `example.com. IN A`, asked under the id 0x1234.
const QUERY: &[u8] = b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x07example\x03com\x00\x00\x01\x00\x01";

fn question() -> Question {
    let snapshot = DnsSnapshot { upstreams: vec!["192.0.2.1:53".parse().unwrap()], ..DnsSnapshot::default() };
    let container = DnsContainer { namespace: "".into(), networks: vec![], inside: vec![], upstreams: None };
    match decide(&View::new(&snapshot, &container, &BTreeMap::new()), QUERY, Transport::Udp, &mut SmallRng::seed_from_u64(1)) {
        Decision::Forward(question) => question,
        other => panic!("{other:?}"),
    }
}

thread_local!(static QUESTION: Question = question());

fuzz_target!(|bytes: &[u8]| {
    let accepted = QUESTION.with(|question| question.answered_by(bytes, 0x1234));
    if accepted.is_some() {
        assert!(bytes[..2] == [0x12, 0x34] && bytes[2] & 0x80 != 0 && bytes[12..QUERY.len()].eq_ignore_ascii_case(&QUERY[12..]));
    }
    // The same with a head and a question that fit.
    let fitting = rcon_fuzz::edited(&[&[0x12, 0x34, 0x81, 0x80], &QUERY[4..]].concat(), bytes);
    let _ = QUESTION.with(|question| question.answered_by(&fitting, 0x1234));
});
