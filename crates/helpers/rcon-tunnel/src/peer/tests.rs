use x25519::StaticSecret;

use super::*;
use crate::limits::HANDSHAKE_AGAIN;

/// This node with key `own`, as it knows the node with key `other`.
fn peer(own: u8, other: u8) -> (Peer, Arc<RateLimiter>) {
    let [secret, theirs] = [own, other].map(|byte| StaticSecret::from([byte; 32]));
    let identity = Identity { public: x25519::PublicKey::from(&secret), secret };
    let limiter = Arc::new(RateLimiter::new(&identity.public, 100));
    let peer = control::Peer {
        node: NodeId::from_bytes([other; 16]),
        public_key: PublicKey(x25519::PublicKey::from(&theirs).to_bytes()),
        endpoint: None,
        vtep: Ipv4Addr::new(100, 64, 0, other),
    };
    (Peer::new(&peer, other.into(), &identity, &limiter), limiter)
}

#[test]
fn a_handshake_is_soon_repeated_for_a_packet_that_waits_and_only_then() {
    let (ours, _) = peer(1, 2);
    let first = ours.initiate();
    let later = Instant::now() + HANDSHAKE_AGAIN;
    assert_eq!(ours.tick(later).iter().count(), 0);
    assert_eq!(ours.queue(&[0x45; 40]).0.iter().count(), 0);
    assert_eq!(ours.tick(later).0, first.0);
}

#[test]
fn an_inherited_session_ends_soon_after_there_is_one_of_the_new_keys() {
    let session = HandedSession {
        receiving_index: 0x700,
        sending_index: 1,
        receiving_key: SessionKey([1; 32]),
        sending_key: SessionKey([2; 32]),
        next_sending: 0,
        next_receiving: 0,
        recent: Default::default(),
        seals: true,
        left_ms: 100_000,
    };
    let (ours, _) = peer(1, 2);
    let handed = HandedPeer { node: ours.node, endpoint: None, sessions: vec![session], needs_keepalives: false };
    let ours = ours.taking_over(&handed);
    assert!(ours.receiving_session(0x700).is_some());
    ours.renewed.set(Instant::now() - STRAGGLERS).unwrap();
    assert!(ours.receiving_session(0x700).is_none());
}

#[test]
fn nothing_is_agreed_upon_that_the_next_keys_would_not_know() {
    let answers = |ours: &Peer, limiter: &RateLimiter| {
        let initiation = peer(1, 2).0.initiate();
        let mut cookie = [0; CONTROL_MESSAGE];
        let packet = limiter.verify_packet(None, initiation.iter().next().unwrap(), &mut cookie).unwrap_or_else(|_| panic!("refused"));
        ours.receive_handshake(packet).ok().map(|messages| messages.iter().count())
    };
    let (ours, limiter) = peer(2, 1);
    assert_eq!(answers(&ours, &limiter), Some(1));
    let (ours, limiter) = peer(2, 1);
    let (next, _) = peer(3, 1);
    let next = next.succeeding(&ours);
    assert_eq!(answers(&ours, &limiter), None, "who begins this handshake would seal with it at once");
    assert!(next.session().is_none());
}

#[test]
fn a_response_is_repeated_until_the_peer_uses_the_session() {
    let ((ours, limiter), initiation) = (peer(2, 1), peer(1, 2).0.initiate());
    let mut cookie = [0; CONTROL_MESSAGE];
    let packet = limiter.verify_packet(None, &initiation.0[0], &mut cookie).unwrap_or_else(|_| panic!("refused"));
    let response = ours.receive_handshake(packet).unwrap().0.remove(0);
    let later = Instant::now() + HANDSHAKE_AGAIN;
    assert!(ours.tick(later).0.contains(&response));
    assert!(!ours.tick(later).0.contains(&response), "not at every tick");
    ours.note_received(0, 1);
    assert!(!ours.tick(later + HANDSHAKE_AGAIN).0.contains(&response));
}

#[test]
fn a_switch_forgets_the_path_mtu_and_repeats_an_outstanding_handshake_at_once() {
    let (ours, _) = peer(1, 2);
    let first = ours.initiate();
    ours.limit_path(1200);
    let relayed = SocketAddr::from((Ipv4Addr::LOCALHOST, 40_000));
    let again = ours.switch_to(relayed);
    assert_eq!((ours.endpoint(), ours.path_limit()), (Some(relayed), None));
    assert!(again.0.len() == 1 && again.0 != first.0);
    ours.limit_path(1200);
    ours.heard_from(([192, 0, 2, 2], 51820).into());
    assert_eq!(ours.path_limit(), None, "roaming from a relay to a direct path is a switch, too");
    assert_eq!(peer(3, 2).0.succeeding(&ours).endpoint(), ours.endpoint(), "a key rotation keeps the endpoint");
}

#[test]
fn a_peer_whose_path_had_to_be_found_is_never_idle() {
    let is_idle_with_endpoint = |peer: &Peer| {
        peer.configure_endpoint(Some(([192, 0, 2, 2], 51820).into()));
        peer.set_on_demand(true);
        peer.is_idle()
    };
    assert!(is_idle_with_endpoint(&peer(1, 2).0));
    let (managed, _) = peer(1, 2);
    managed.set_on_demand(false);
    assert!(!is_idle_with_endpoint(&managed));
    assert!(!is_idle_with_endpoint(&peer(3, 2).0.succeeding(&managed)), "after a key rotation");
    assert!(!is_idle_with_endpoint(&peer(1, 2).0.taking_over(&managed.hand_over())), "after an upgrade");
}

#[test]
fn a_peer_that_never_receives_a_response_is_not_connected() {
    let (ours, limiter) = peer(2, 1);
    let mut cookie = [0; CONTROL_MESSAGE];
    // Twice around the ring of sessions.
    for _ in 0..2 * ours.receiving.len() {
        let initiation = peer(1, 2).0.initiate();
        let packet = limiter.verify_packet(None, &initiation.0[0], &mut cookie).unwrap_or_else(|_| panic!("refused"));
        ours.receive_handshake(packet).unwrap();
        assert_eq!((ours.status().connected, ours.status().last_handshake_unix_ms), (false, 0));
    }
}
