//! Finds out what the path to each peer carries, by echoes inside the tunnel: containers are told of a narrow one by ICMP before their
//! connections hang, though no router on the way says a word.

mod search;

use rcon_packet::{control::DropReason, echo, frame, vxlan};
use rcon_types::MutexExt;

use self::search::Step;
pub(crate) use self::search::{Search, Talk};
use crate::{
    forwarding::Forwarding,
    lane::Lane,
    peer::Peer,
    sealed::{is_size, learn_path},
    shared::Shared,
    udp::Run,
};

/// What the tunnel puts around a container's packet, in bytes.
pub(crate) const ROUND_PACKETS: u32 = (frame::ETHERNET + vxlan::OVERHEAD) as u32;

/// Lets the search for one peer go on. `largest`: what its networks send at most, or 0 where it is on none.
pub(crate) fn look(shared: &Shared, forwarding: &Forwarding, peer: &Peer, largest: u32) {
    if largest == 0 || peer.session().is_none() {
        return;
    }
    let step = peer.search.locked().step(std::time::Instant::now(), largest, peer.talk());
    match step {
        Step::Wait => {}
        Step::Wide => peer.free_path(),
        Step::Narrow(bytes) => peer.limit_path(bytes - ROUND_PACKETS),
        Step::Ask(sizes) => {
            let own = forwarding.tables.get().vtep;
            sizes.into_iter().for_each(|size| send(shared, peer, &echo::request(own, peer.vtep, identifier(peer), size as usize)));
        }
    }
}

/// Takes an authentic packet of a peer that is no VXLAN: an echo is answered, or is an answer.
pub(crate) fn hear(shared: &Shared, forwarding: &Forwarding, peer: &Peer, packet: &[u8]) -> Result<(), DropReason> {
    let heard = echo::parse(packet).ok_or(DropReason::MalformedTunnel)?;
    if heard.source != peer.vtep || heard.destination != forwarding.tables.get().vtep {
        return Err(DropReason::SpoofedTunnelAddress);
    }
    if !heard.is_reply {
        echo::reply(packet).into_iter().for_each(|answer| send(shared, peer, &answer));
    } else if heard.identifier == identifier(peer) {
        peer.search.locked().answered(u32::try_from(heard.len).unwrap_or(u32::MAX));
    }
    Ok(())
}

/// Of the questions to this peer.
const fn identifier(peer: &Peer) -> u16 {
    (peer.index & 0xffff) as u16
}

/// Has the protocol seal a packet and sends it, whole or not at all.
fn send(shared: &Shared, peer: &Peer, packet: &[u8]) {
    let (Some(to), Some(port)) = (peer.endpoint(), shared.port.load_full()) else { return };
    let socket = port.socket(Lane::COMMON);
    let (messages, _) = peer.queue(packet);
    for message in messages.iter() {
        if let (_, Err(error)) = socket.send(&[Run { to, bytes: message, size: message.len() }])
            && is_size(&error)
        {
            learn_path(socket, to, peer);
        }
    }
}
