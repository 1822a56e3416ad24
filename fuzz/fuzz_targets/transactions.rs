//! Transactions that a manager proposes, and snapshots that it sends: applied the same way everywhere, or refused.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_proto::{Message, v1};
use rcon_state::State;

fn initial() -> v1::Txn {
    let prefix = |address: &[u8], length| Some(v1::Prefix { address: address.to_vec().into(), length });
    let cluster = v1::Cluster {
        id: vec![7; 16].into(),
        epoch: 1,
        feature_level: 1,
        default_address_pools: prefix(&[10, 0, 0, 0], 27).into_iter().collect(),
        subnet_length: 29,
        ipv6_pool: prefix(&[0xfd, 0, 0, 1, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], 48),
        vtep_pool: prefix(&[100, 96, 0, 0], 28),
        data_path_port: 4789,
        encrypted_port: 51820,
        certificate_life_s: 3600,
        ..v1::Cluster::default()
    };
    v1::Txn { id: vec![1; 16].into(), ops: vec![v1::Op { op: Some(v1::op::Op::InitCluster(cluster)) }], ..v1::Txn::default() }
}

fn apply(transactions: &[v1::Txn]) -> State {
    let mut state = State::new();
    for (index, txn) in (1..).zip(transactions) {
        let before = state.digest();
        match state.apply(index, txn) {
            Ok(_) => {}
            Err(_) => assert_eq!(state.digest(), before, "what stops a manager changes nothing"),
        }
    }
    state
}

fuzz_target!(|input: (Vec<Vec<u8>>, Vec<u8>)| {
    let (transactions, snapshot) = input;
    let decoded = (2_u8..).zip(&transactions).filter_map(|(number, bytes)| {
        let mut txn = v1::Txn::decode(&bytes[..]).ok()?;
        txn.id = vec![number; 16].into();
        Some(txn)
    });
    let transactions: Vec<v1::Txn> = std::iter::once(initial()).chain(decoded).collect();
    let state = apply(&transactions);
    assert!(state.cluster().is_some() && state.has_consistent_indexes());
    assert_eq!(state.digest(), apply(&transactions).digest());
    let whole = v1::StateSnapshot::decode(&snapshot[..]).ok().and_then(|snapshot| State::from_snapshot(snapshot).ok());
    let decoded = State::decode_snapshot(&snapshot).ok();
    assert_eq!(decoded.as_ref().map(State::digest), whole.as_ref().map(State::digest));
    assert!(decoded.is_none_or(|state| state.has_consistent_indexes()));
});
