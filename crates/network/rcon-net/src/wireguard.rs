//! The kernel's WireGuard, told its key and its peers. Numbers are those of `include/uapi/linux/wireguard.h` and `genetlink.h`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcon_netplan::names;
use rcon_packet::control::{Endpoint, Peer, Tables};

use crate::{
    NetError,
    attribute::{self, Attributes},
    handle::Handle,
    namespace,
    socket::{Message, Netlink},
};

const FAMILY: &str = "wireguard";
/// `GENL_ID_CTRL`, its command to find a family, and the attributes of the answer.
const CONTROLLER: u16 = 16;
const CONTROLLER_GET_FAMILY: u8 = 3;
const CONTROLLER_FAMILY_ID: u16 = 1;
const CONTROLLER_FAMILY_NAME: u16 = 2;

const GET_DEVICE: u8 = 0;
const SET_DEVICE: u8 = 1;
const DEVICE_NAME: u16 = 2;
const DEVICE_PRIVATE_KEY: u16 = 3;
const DEVICE_LISTEN_PORT: u16 = 6;
const DEVICE_PEERS: u16 = 8;
const PEER_PUBLIC_KEY: u16 = 1;
const PEER_FLAGS: u16 = 3;
const PEER_ENDPOINT: u16 = 4;
const PEER_KEEPALIVE: u16 = 5;
const PEER_LAST_HANDSHAKE: u16 = 6;
const PEER_RX_BYTES: u16 = 7;
const PEER_TX_BYTES: u16 = 8;
const PEER_ALLOWED_IPS: u16 = 9;
/// Seconds between signs of life to each peer, so that no address translation on the way forgets where it is. The kernel sends the first one
/// when it is told so: that begins the handshake from the side that has just come.
const KEEPALIVE_S: u16 = 25;
/// The life of a session without a new handshake (`REJECT_AFTER_TIME`, WireGuard paper §6.1).
const SESSION_MS: u64 = 180_000;
const ALLOWED_FAMILY: u16 = 1;
const ALLOWED_ADDRESS: u16 = 2;
const ALLOWED_LENGTH: u16 = 3;
const REMOVE_PEER: u32 = 1;
const REPLACE_ALLOWED_IPS: u32 = 2;
const UPDATE_ONLY: u32 = 4;

/// Most peers in one message; one takes about 100 bytes, and an attribute has at most 64 KiB.
const PEERS_PER_MESSAGE: usize = 256;
/// Length of `struct genlmsghdr`.
const HEADER: usize = 4;
/// A key file is never longer.
const MAX_KEY_FILE_BYTES: usize = 128;

/// A peer as the kernel knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WireguardPeer {
    /// Its X25519 public key.
    pub public_key: [u8; 32],
    /// Its address inside the tunnels.
    pub vtep: Option<Ipv4Addr>,
    /// Where it was last heard, or said to be.
    pub endpoint: Option<SocketAddr>,
    /// Seconds between its signs of life; 0: none.
    pub keepalive_s: u16,
    /// When the last handshake was completed, in milliseconds since 1970; 0: never.
    pub last_handshake_unix_ms: u64,
    /// Bytes taken from it.
    pub rx_bytes: u64,
    /// Bytes sent to it.
    pub tx_bytes: u64,
}

/// What is to be done about a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Change {
    Remove([u8; 32]),
    Set {
        public_key: [u8; 32],
        vtep: Ipv4Addr,
        endpoint: Option<SocketAddr>,
    },
    /// A peer without an endpoint gets no keepalive yet: the handshake that it starts would go nowhere, and the kernel makes the next one
    /// only after 5 s.
    Await {
        public_key: [u8; 32],
        vtep: Ipv4Addr,
    },
}

/// What makes the peers `there` those that are `wanted`; nothing for those that are well, which keep their sessions.
///
/// The kernel follows a peer that moves, or whose address is translated on the way. So it is told where a peer is only when it does not
/// know, or when the tables say something else than `before`.
fn changes(wanted: &[Peer], before: Option<&[Peer]>, there: &[WireguardPeer], now_ms: u64) -> Vec<Change> {
    let by_key: BTreeMap<[u8; 32], &WireguardPeer> = there.iter().map(|peer| (peer.public_key, peer)).collect();
    let said: Option<BTreeMap<[u8; 32], Option<SocketAddr>>> =
        before.map(|peers| peers.iter().map(|peer| (peer.public_key.0, peer.endpoint)).collect());
    let keys: BTreeSet<[u8; 32]> = wanted.iter().map(|peer| peer.public_key.0).collect();
    let gone = there.iter().filter(|peer| !keys.contains(&peer.public_key)).map(|peer| Change::Remove(peer.public_key));
    let set = wanted.iter().filter_map(|peer| {
        let public_key = peer.public_key.0;
        let Some(known) = by_key.get(&public_key) else {
            // After a key rotation, a peer of `rcond peer-paths` keeps the endpoint of its previous key.
            let endpoint = peer.endpoint.or_else(|| there.iter().find(|known| known.vtep == Some(peer.vtep))?.endpoint);
            return Some(match endpoint {
                Some(_) => Change::Set { public_key, vtep: peer.vtep, endpoint },
                None => Change::Await { public_key, vtep: peer.vtep },
            });
        };
        if peer.endpoint.is_none() && known.endpoint.is_none() {
            return (known.vtep != Some(peer.vtep)).then_some(Change::Await { public_key, vtep: peer.vtep });
        }
        let is_news = match said.as_ref().and_then(|said| said.get(&public_key)) {
            Some(before @ Some(_)) => *before != peer.endpoint,
            // Told by a daemon before this one, or by `rcond peer-paths`: where there is a session on a direct path, it is right.
            _ => {
                now_ms.saturating_sub(known.last_handshake_unix_ms) >= SESSION_MS || known.endpoint.is_some_and(|at| at.ip().is_loopback())
            }
        };
        let endpoint = peer.endpoint.filter(|_| known.endpoint.is_none() || is_news).filter(|endpoint| known.endpoint != Some(*endpoint));
        let is_well = endpoint.is_none() && known.vtep == Some(peer.vtep) && known.keepalive_s == KEEPALIVE_S;
        (!is_well).then_some(Change::Set { public_key, vtep: peer.vtep, endpoint })
    });
    gone.chain(set).collect()
}

/// Makes key, port and peers those of `tables`; `before` are the tables that were told last.
pub(crate) fn configure(overlay: &Handle, tables: &Tables, before: Option<&Tables>) -> Result<(), NetError> {
    let path = &tables.private_key_file;
    let key = private_key(path).map_err(|source| NetError::PrivateKey { path: path.clone(), source })?;
    let failed = |source| NetError::Wireguard { what: "configure", source };
    let (mut socket, family) = overlay.run(open).map_err(failed)?;
    let there = read(&mut socket, family).map_err(failed)?;
    let now = rcon_clock::now_ms();
    let changes = changes(&tables.peers, before.map(|tables| &tables.peers[..]), &there, now);
    let peers: Vec<Attributes> = changes.iter().map(described).collect();
    let mut tell = |body: Attributes| socket.execute(Message { kind: family, flags: 0, body: body.finish() }).map(drop).map_err(failed);
    tell(device(SET_DEVICE).bytes(DEVICE_PRIVATE_KEY, &key))?;
    // Before the peers, who are called at once; but a port that another program holds must keep no removed peer in.
    let port = tell(device(SET_DEVICE).bytes(DEVICE_LISTEN_PORT, &tables.listen_port.to_ne_bytes()));
    peers.chunks(PEERS_PER_MESSAGE).try_for_each(|chunk| tell(device(SET_DEVICE).nest(DEVICE_PEERS, list(chunk))))?;
    port
}

/// The peers as the kernel knows them.
pub(crate) fn peers(overlay: &Handle) -> Result<Vec<WireguardPeer>, NetError> {
    let ask = || {
        let (mut socket, family) = open()?;
        read(&mut socket, family)
    };
    overlay.run(ask).map_err(|source| NetError::Wireguard { what: "ask", source })
}

/// The kernel's WireGuard device, for a process that only reads and sets endpoints. It keeps the overlay namespace alive while it is open.
#[derive(Debug)]
pub struct WireguardDevice {
    socket: Netlink,
    family: u16,
}

impl WireguardDevice {
    /// Opens a netlink socket in the overlay namespace, which is bound to `path`.
    ///
    /// # Errors
    /// When the namespace does not exist, or the kernel has no WireGuard.
    pub fn open(path: &Path) -> io::Result<Self> {
        let (socket, family) = namespace::enter(&fs::File::open(path)?, open)?;
        Ok(Self { socket, family })
    }

    /// The peers with their endpoints and counters.
    ///
    /// # Errors
    /// When the device does not exist.
    pub fn peers(&mut self) -> io::Result<Vec<WireguardPeer>> {
        read(&mut self.socket, self.family)
    }

    /// Gives peers new endpoints, which starts the handshake with one that had none. Unknown keys are ignored.
    ///
    /// # Errors
    /// When the device does not exist.
    pub fn set_endpoints(&mut self, endpoints: &[Endpoint]) -> io::Result<()> {
        let peers: Vec<Attributes> = endpoints.iter().map(moved).collect();
        peers.chunks(PEERS_PER_MESSAGE).try_for_each(|chunk| {
            let body = device(SET_DEVICE).nest(DEVICE_PEERS, list(chunk)).finish();
            self.socket.execute(Message { kind: self.family, flags: 0, body })
        })
    }
}

fn moved(endpoint: &Endpoint) -> Attributes {
    Attributes::default()
        .bytes(PEER_PUBLIC_KEY, &endpoint.public_key.0)
        .bytes(PEER_FLAGS, &UPDATE_ONLY.to_ne_bytes())
        .bytes(PEER_ENDPOINT, &socket_address(endpoint.address))
        .bytes(PEER_KEEPALIVE, &KEEPALIVE_S.to_ne_bytes())
}

fn open() -> io::Result<(Netlink, u16)> {
    let mut socket = Netlink::generic()?;
    let body = Attributes::after(&[CONTROLLER_GET_FAMILY, 1, 0, 0]).text(CONTROLLER_FAMILY_NAME, FAMILY).finish();
    let answer = socket.get(&Message { kind: CONTROLLER, flags: 0, body })?;
    let id = answer.get(HEADER..).and_then(|rest| attribute::find(rest, CONTROLLER_FAMILY_ID)).and_then(|value| value.first_chunk::<2>());
    let id = id.map(|bytes| u16::from_ne_bytes(*bytes)).ok_or_else(|| io::Error::from_raw_os_error(libc::ENOENT))?;
    Ok((socket, id))
}

fn device(command: u8) -> Attributes {
    Attributes::after(&[command, 1, 0, 0]).text(DEVICE_NAME, names::WIREGUARD)
}

fn list(items: &[Attributes]) -> Attributes {
    items.iter().cloned().fold(Attributes::default(), |list, item| list.nest(0, item))
}

/// A peer may have one address inside, its own; that is also how its packets' source is checked.
fn described(change: &Change) -> Attributes {
    let (public_key, vtep, endpoint) = match change {
        Change::Remove(key) => return Attributes::default().bytes(PEER_PUBLIC_KEY, key).bytes(PEER_FLAGS, &REMOVE_PEER.to_ne_bytes()),
        Change::Set { public_key, vtep, endpoint } => (public_key, vtep, *endpoint),
        Change::Await { public_key, vtep } => (public_key, vtep, None),
    };
    let family = u16::try_from(libc::AF_INET).unwrap_or(0);
    let allowed = Attributes::default()
        .bytes(ALLOWED_FAMILY, &family.to_ne_bytes())
        .bytes(ALLOWED_ADDRESS, &vtep.octets())
        .bytes(ALLOWED_LENGTH, &[32]);
    let mut described = Attributes::default()
        .bytes(PEER_PUBLIC_KEY, public_key)
        .bytes(PEER_FLAGS, &REPLACE_ALLOWED_IPS.to_ne_bytes())
        .nest(PEER_ALLOWED_IPS, list(&[allowed]));
    if let Some(endpoint) = endpoint {
        described = described.bytes(PEER_ENDPOINT, &socket_address(endpoint));
    }
    if matches!(change, Change::Await { .. }) { described } else { described.bytes(PEER_KEEPALIVE, &KEEPALIVE_S.to_ne_bytes()) }
}

/// `struct sockaddr_in` or `sockaddr_in6`.
fn socket_address(address: SocketAddr) -> Vec<u8> {
    let (family, port) = (if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 }, address.port().to_be_bytes());
    let mut bytes = u16::try_from(family).unwrap_or(0).to_ne_bytes().to_vec();
    bytes.extend(port);
    match address.ip() {
        IpAddr::V4(v4) => bytes.extend(v4.octets().into_iter().chain([0; 8])),
        IpAddr::V6(v6) => bytes.extend([0; 4].into_iter().chain(v6.octets()).chain([0; 4])),
    }
    bytes
}

fn read(socket: &mut Netlink, family: u16) -> io::Result<Vec<WireguardPeer>> {
    let found = socket.dump(&Message { kind: family, flags: 0, body: device(GET_DEVICE).finish() })?;
    let lists = found.iter().filter_map(|(_, body)| attribute::find(body.get(HEADER..)?, DEVICE_PEERS));
    Ok(lists.flat_map(attribute::read).filter_map(|(_, peer)| known(peer)).collect())
}

fn known(peer: &[u8]) -> Option<WireguardPeer> {
    let number =
        |kind| attribute::find(peer, kind).and_then(|value| value.first_chunk::<8>()).map_or(0, |bytes| u64::from_ne_bytes(*bytes));
    // `struct __kernel_timespec`: seconds, nanoseconds.
    let handshake = attribute::find(peer, PEER_LAST_HANDSHAKE).and_then(|value| value.first_chunk::<16>()).map_or(0, |bytes| {
        let half = |at: usize| bytes[at..at + 8].try_into().map_or(0, u64::from_ne_bytes);
        half(0) * 1000 + half(8) / 1_000_000
    });
    Some(WireguardPeer {
        public_key: attribute::find(peer, PEER_PUBLIC_KEY)?.try_into().ok()?,
        vtep: attribute::find(peer, PEER_ALLOWED_IPS).and_then(only_address),
        keepalive_s: attribute::find(peer, PEER_KEEPALIVE)
            .and_then(|value| value.first_chunk::<2>())
            .map_or(0, |bytes| u16::from_ne_bytes(*bytes)),
        endpoint: attribute::find(peer, PEER_ENDPOINT).and_then(endpoint),
        last_handshake_unix_ms: handshake,
        rx_bytes: number(PEER_RX_BYTES),
        tx_bytes: number(PEER_TX_BYTES),
    })
}

/// The address of a list that has one, whole, and nothing else.
fn only_address(list: &[u8]) -> Option<Ipv4Addr> {
    let mut items = attribute::read(list);
    let (Some((_, item)), None) = (items.next(), items.next()) else { return None };
    let octets = <[u8; 4]>::try_from(attribute::find(item, ALLOWED_ADDRESS)?).ok()?;
    (attribute::find(item, ALLOWED_LENGTH)? == [32]).then_some(octets.into())
}

fn endpoint(bytes: &[u8]) -> Option<SocketAddr> {
    let port = u16::from_be_bytes(*bytes.get(2..4)?.first_chunk()?);
    let address: IpAddr = match bytes.len() {
        16 => Ipv4Addr::from(*bytes.get(4..8)?.first_chunk::<4>()?).into(),
        _ => Ipv6Addr::from(*bytes.get(8..24)?.first_chunk::<16>()?).into(),
    };
    Some(SocketAddr::new(address, port))
}

/// The key in a file: 32 raw bytes, 64 hexadecimal digits, or base64 as `wg genkey` writes it.
///
/// # Errors
/// When the file cannot be read or holds something else.
pub fn private_key(path: &Path) -> io::Result<[u8; 32]> {
    let bytes = fs::read(path)?;
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, "neither 32 bytes, 64 hexadecimal digits nor base64");
    if let Ok(key) = <[u8; 32]>::try_from(bytes.as_slice()) {
        return Ok(key);
    }
    let text = std::str::from_utf8(&bytes).map_err(|_| malformed())?.trim();
    let decoded = match text.len() {
        _ if bytes.len() > MAX_KEY_FILE_BYTES => None,
        64 => hex::decode(text).ok(),
        44 => STANDARD.decode(text).ok(),
        _ => None,
    };
    decoded.and_then(|key| key.try_into().ok()).ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use rcon_packet::control::PublicKey;
    use rcon_types::NodeId;

    use super::*;

    #[test]
    fn a_key_is_read_in_each_of_its_forms() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        let key: [u8; 32] = std::array::from_fn(|at| u8::try_from(at * 7 % 256).unwrap());
        let hexadecimal = key.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n";
        for form in [key.to_vec(), hexadecimal.into_bytes(), b"AAcOFRwjKjE4P0ZNVFtiaXB3foWMk5qhqK+2vcTL0tk=\n".to_vec()] {
            fs::write(&path, form).unwrap();
            assert_eq!(private_key(&path).unwrap(), key);
        }
        for broken in [&b"short"[..], &[b'x'; 64], &[b'='; 44]] {
            fs::write(&path, broken).unwrap();
            assert!(private_key(&path).is_err());
        }
    }

    /// Peer `number` as the tables say, and as the kernel knows it after a handshake.
    fn peer(number: u8, endpoint: &str) -> (Peer, WireguardPeer) {
        let (endpoint, vtep) = (endpoint.parse().ok(), Ipv4Addr::new(100, 96, 0, number));
        let wanted = Peer { node: NodeId::from_bytes([number; 16]), public_key: PublicKey([number; 32]), endpoint, vtep };
        let change = Change::Set { public_key: [number; 32], vtep, endpoint };
        let known = known(&described(&change).finish()).unwrap();
        (wanted, WireguardPeer { last_handshake_unix_ms: NOW - 1_000, ..known })
    }

    const NOW: u64 = 1_800_000_000_000;

    #[test]
    fn what_the_kernel_is_told_it_says() {
        let (wanted, known) = peer(2, "192.0.2.2:51820");
        assert_eq!((known.public_key, known.vtep, known.endpoint), (wanted.public_key.0, Some(wanted.vtep), wanted.endpoint));
        assert_eq!(known.keepalive_s, KEEPALIVE_S);
    }

    #[test]
    fn a_peer_stays_where_it_was_heard_until_the_tables_say_something_new() {
        let (wanted, mut known) = peer(2, "192.168.1.5:51820");
        // Behind a router that translates its address.
        known.endpoint = "203.0.113.9:40001".parse().ok();
        let told = |before: Option<&Peer>, wanted: &Peer, known: &WireguardPeer| {
            changes(std::slice::from_ref(wanted), before.map(std::slice::from_ref), std::slice::from_ref(known), NOW)
        };
        assert_eq!(told(Some(&wanted), &wanted, &known), []);
        assert_eq!(told(None, &wanted, &known), [], "after a restart of the daemon");
        let moved = Peer { endpoint: "198.51.100.1:51820".parse().ok(), ..wanted.clone() };
        let set = |peer: &Peer| Change::Set { public_key: peer.public_key.0, vtep: peer.vtep, endpoint: peer.endpoint };
        assert_eq!(told(Some(&wanted), &moved, &known), [set(&moved)]);
        let silent = WireguardPeer { last_handshake_unix_ms: 0, ..known.clone() };
        assert_eq!(told(None, &wanted, &silent), [set(&wanted)]);
        // Damage by hand is mended without telling it where the peer is.
        let changed = WireguardPeer { vtep: None, ..known };
        assert_eq!(told(Some(&wanted), &wanted, &changed), [Change::Set { endpoint: None, public_key: [2; 32], vtep: wanted.vtep }]);
    }

    #[test]
    fn a_peer_without_an_endpoint_in_the_tables_keeps_the_one_that_it_was_given() {
        let (direct, known) = peer(2, "192.0.2.2:51820");
        let managed = Peer { endpoint: None, ..direct.clone() };
        let told = |before: &Peer, wanted: &Peer, there: &[WireguardPeer]| {
            changes(std::slice::from_ref(wanted), Some(std::slice::from_ref(before)), there, NOW)
        };
        assert_eq!(told(&managed, &managed, &[]), [Change::Await { public_key: [2; 32], vtep: direct.vtep }]);
        let waiting = WireguardPeer { endpoint: None, keepalive_s: 0, ..known.clone() };
        assert_eq!(told(&managed, &managed, &[waiting]), []);
        let [punched, relayed] =
            ["203.0.113.9:40001", "127.0.0.1:40000"].map(|at| [WireguardPeer { endpoint: at.parse().ok(), ..known.clone() }]);
        assert_eq!(told(&direct, &managed, &punched), []);
        assert_eq!(told(&managed, &direct, &punched), []);
        assert_eq!(told(&managed, &direct, &relayed), [Change::Set { public_key: [2; 32], vtep: direct.vtep, endpoint: direct.endpoint }]);
        let rotated = Peer { public_key: PublicKey([9; 32]), ..managed.clone() };
        let kept = Change::Set { public_key: [9; 32], vtep: direct.vtep, endpoint: relayed[0].endpoint };
        assert_eq!(told(&managed, &rotated, &relayed), [Change::Remove([2; 32]), kept]);
    }

    #[test]
    fn peers_come_and_go_without_touching_the_others() {
        let [(one, one_known), (two, two_known), (three, _)] = [1, 2, 3].map(|number| peer(number, "192.0.2.1:51820"));
        let found = changes(&[one.clone(), three.clone()], Some(&[one, two]), &[one_known, two_known], NOW);
        assert_eq!(found, [Change::Remove([2; 32]), Change::Set { public_key: [3; 32], vtep: three.vtep, endpoint: three.endpoint }]);
    }

    #[test]
    fn an_endpoint_survives_its_socket_address() {
        for address in ["192.0.2.1:51820", "[2001:db8::1]:51820"] {
            let address: SocketAddr = address.parse().unwrap();
            assert_eq!(endpoint(&socket_address(address)), Some(address));
        }
    }
}
