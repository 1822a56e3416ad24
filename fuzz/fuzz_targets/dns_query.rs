//! Queries of a container to its name server.
#![no_main]

use std::{collections::BTreeMap, sync::Arc};

use libfuzzer_sys::fuzz_target;
use rand::{SeedableRng, rngs::SmallRng};
use rcon_dns::{
    answer::{Decision, Transport, decide},
    limits,
    zone::{View, Zone},
};
use rcon_netplan::dns::{DnsContainer, DnsHost, DnsNetwork, DnsSnapshot};

fn view() -> View {
    let addresses = (0..100).map(|last| [10, 0, 0, last].into()).chain(["fd00::2".parse().unwrap()]).collect();
    let network = DnsNetwork { name: "n".into(), hosts: vec![DnsHost { names: vec!["a".into(), "b".into()], addresses }] };
    let container = DnsContainer { namespace: "".into(), networks: vec!["n".into()], inside: vec![], upstreams: None };
    let snapshot = DnsSnapshot { upstreams: vec!["192.0.2.1:53".parse().unwrap()], ..DnsSnapshot::default() };
    View::new(&snapshot, &container, &BTreeMap::from([("n".into(), Arc::new(Zone::new(&network)))]))
}

thread_local!(static VIEW: View = view());

fuzz_target!(|bytes: &[u8]| {
    for transport in [Transport::Udp, Transport::Tcp] {
        let most = if transport == Transport::Udp { limits::UDP_MOST } else { usize::from(u16::MAX) };
        match VIEW.with(|view| decide(view, bytes, transport, &mut SmallRng::seed_from_u64(1))) {
            Decision::Reply(reply) => {
                assert!(reply.len() <= most && reply[..2] == bytes[..2], "an answer has the query's id");
                assert!(matches!(VIEW.with(|view| decide(view, &reply, transport, &mut SmallRng::seed_from_u64(1))), Decision::Drop));
            }
            Decision::Forward(question) => {
                assert!(question.failed().len() <= question.limit && question.too_large().len() <= question.limit);
            }
            Decision::Drop => {}
        }
    }
});
