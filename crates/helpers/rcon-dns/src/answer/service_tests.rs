//! SRV records, and the answers for services with many tasks.

use std::{collections::BTreeMap, str::FromStr, sync::Arc};

use rand::{SeedableRng, rngs::StdRng};
use rcon_netplan::dns::{DnsContainer, DnsHost, DnsNetwork, DnsSnapshot, srv_name};

use super::*;
use crate::zone::Zone;

/// Asks on a network where the service `web` has `tasks` backends, with port 80 for TCP and port 53 for TCP and UDP.
fn ask(tasks: u16, name: &str, kind: RecordType, transport: Transport) -> Message {
    let shared = ["tasks.web".to_owned(), srv_name(80, "tcp", "web"), srv_name(53, "tcp", "web"), srv_name(53, "udp", "web")];
    let task = |slot: u16| DnsHost {
        names: [&[format!("web.{slot}.{slot:025}")], &shared[..]].concat(),
        addresses: vec![IpAddr::from((0x0a09_0000 + u32::from(slot)).to_be_bytes())],
    };
    let service = [
        DnsHost { names: shared.to_vec(), addresses: Vec::new() },
        DnsHost { names: vec!["web".to_owned()], addresses: vec![IpAddr::from([10, 0, 0, 2])] },
    ];
    let network = DnsNetwork { name: "backend".to_owned(), hosts: service.into_iter().chain((1..=tasks).map(task)).collect() };
    let container = DnsContainer { namespace: "".into(), networks: vec!["n".to_owned()], inside: vec![], upstreams: None };
    let view = View::new(&DnsSnapshot::default(), &container, &BTreeMap::from([("n".to_owned(), Arc::new(Zone::new(&network)))]));
    let mut query = Message::new(1, MessageType::Query, OpCode::Query);
    query.add_query(Query::query(Name::from_str(name).unwrap(), kind));
    match decide(&view, &query.to_vec().unwrap(), transport, &mut StdRng::seed_from_u64(1)) {
        Decision::Reply(bytes) => Message::from_vec(&bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn targets(message: &Message) -> Vec<(u16, String)> {
    let target = |record: &Record| match &record.data {
        RData::SRV(srv) => (srv.port, srv.target.to_ascii()),
        other => panic!("{other:?}"),
    };
    let mut targets: Vec<_> = message.answers.iter().map(target).collect();
    targets.sort();
    targets
}

#[test]
fn srv_records_point_at_task_names_that_resolve() {
    let task = format!("web.1.{:025}.backend.", 1);
    assert_eq!(targets(&ask(1, "_80._tcp.web.", RecordType::SRV, Transport::Udp)), [(80, task.clone())]);
    assert_eq!(targets(&ask(1, "web.backend.", RecordType::SRV, Transport::Udp)), [(53, task.clone()), (80, task.clone())]);
    assert_eq!(ask(1, &task, RecordType::A, Transport::Udp).answers[0].data, RData::A(A::new(10, 9, 0, 1)));
}

#[test]
fn a_port_without_backends_has_no_data_and_an_unknown_port_no_name() {
    let empty = ask(0, "_80._tcp.web.", RecordType::SRV, Transport::Udp);
    assert_eq!((empty.metadata.response_code, empty.answers.len()), (ResponseCode::NoError, 0));
    assert_eq!(ask(1, "_80._udp.web.", RecordType::SRV, Transport::Udp).metadata.response_code, ResponseCode::NXDomain);
}

#[test]
fn many_tasks_are_truncated_over_udp_and_complete_over_tcp() {
    for (name, kind) in [("_80._tcp.web.backend.", RecordType::SRV), ("tasks.web.backend.", RecordType::A)] {
        let short = ask(500, name, kind, Transport::Udp);
        assert!(short.metadata.truncation && !short.answers.is_empty(), "{name}");
        let whole = ask(500, name, kind, Transport::Tcp);
        assert_eq!((whole.metadata.truncation, whole.answers.len()), (false, 500), "{name}");
    }
}

#[test]
fn more_tasks_than_a_message_holds_give_as_many_as_fit() {
    for (name, kind) in [("_80._tcp.web.backend.", RecordType::SRV), ("tasks.web.backend.", RecordType::A)] {
        let answers = ask(10_000, name, kind, Transport::Tcp).answers.len();
        assert!((500..10_000).contains(&answers), "{answers} for {name}");
    }
}
