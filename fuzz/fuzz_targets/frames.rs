//! Frames of containers and packets of other nodes: where headers lie, and what is answered to a frame that is too big.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_packet::{announce, echo, ecn, flow, fragment, frame, icmp, lookup, probe, vxlan, wireguard};

fuzz_target!(|bytes: &[u8]| {
    if let Ok(headers) = frame::Headers::parse(bytes) {
        assert!(headers.network_at <= headers.transport_at && headers.transport_at <= headers.end && headers.end <= bytes.len());
        let _ = headers.pseudo_sum(bytes, frame::PROTOCOL_TCP, headers.end - headers.transport_at);
    }
    let _ = (flow::source_port(bytes), flow::symmetric(bytes), wireguard::Message::of(bytes));
    let _ = (lookup::answer(0, bytes), probe::heard([0; probe::SECRET], bytes, true));
    if let Some(answer) = icmp::too_big(bytes, 1370) {
        let headers = frame::Headers::parse(&answer).expect("an answer is a sound frame");
        assert_eq!(headers.end, answer.len());
        assert!(icmp::too_big(&answer, 100).is_none(), "errors are not answered with errors");
    }
    for fragment in fragment::split(bytes, 68).into_iter().flatten() {
        let headers = frame::Headers::parse(&fragment).expect("a fragment is a sound frame");
        assert!(headers.end == fragment.len() && headers.end - headers.network_at <= 68);
    }
    if let Some(claim) = announce::claim(bytes) {
        let announced = announce::claim(&announce::broadcast(claim.address, claim.mac));
        assert_eq!(announced, Some(announce::Claim { is_announcement: true, ..claim }));
    }
    let _ = (echo::reply(bytes), ecn::mark(&mut bytes.to_vec()));
    if let Ok(inner) = vxlan::decapsulate(bytes) {
        assert!(inner.frame.end <= bytes.len() && inner.frame.len() >= frame::ETHERNET);
    }
});
