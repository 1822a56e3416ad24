//! The listening TCP ports of a network namespace, by sock_diag(7).
//!
//! `/proc/net/tcp` has them too, but reading it walks the connection table of the whole host, which takes milliseconds.

use std::{
    fs::File,
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use crate::{
    namespace,
    socket::{Message, Netlink},
};

/// `SOCK_DIAG_BY_FAMILY`.
const BY_FAMILY: u16 = 20;
/// The bit of `TCP_LISTEN` in a mask of states.
const LISTENING: u32 = 1 << 10;
/// The length of `struct inet_diag_req_v2`: family, protocol, extensions, padding, states, and a socket's id.
const REQUEST_BYTES: usize = 56;
/// Where `struct inet_diag_msg` has the local port.
const PORT_OFFSET: usize = 4;
/// Where it has the local address.
const ADDRESS_OFFSET: usize = 8;

/// The addresses on which sockets of the namespace at `path` listen, by IPv4 or IPv6. Blocks.
///
/// # Errors
/// When the namespace cannot be entered, or the kernel has no `tcp_diag`.
pub fn tcp_listeners(path: &Path) -> io::Result<Vec<SocketAddr>> {
    let found = dump(path, LISTENING, 0)?;
    Ok(found.iter().filter_map(|body| Some(SocketAddr::new(address_at(body, ADDRESS_OFFSET)?, local_port(body)?))).collect())
}

/// A `struct inet_diag_msg` for each TCP socket in one of the `states`, followed by the attributes in the mask `extensions`.
pub(crate) fn dump(path: &Path, states: u32, extensions: u8) -> io::Result<Vec<Vec<u8>>> {
    let mut socket = namespace::enter(&File::open(path)?, Netlink::socket_diagnostics)?;
    let mut found = Vec::new();
    for family in [libc::AF_INET, libc::AF_INET6] {
        let mut body = [[family as u8, libc::IPPROTO_TCP as u8, extensions, 0], states.to_ne_bytes()].concat();
        body.resize(REQUEST_BYTES, 0);
        found.extend(socket.dump(&Message { kind: BY_FAMILY, flags: 0, body })?.into_iter().map(|(_, body)| body));
    }
    Ok(found)
}

pub(crate) fn local_port(body: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(*body.get(PORT_OFFSET..)?.first_chunk()?))
}

/// An IPv4-mapped address is returned as IPv4.
pub(crate) fn address_at(body: &[u8], offset: usize) -> Option<IpAddr> {
    let bytes: [u8; 16] = *body.get(offset..)?.first_chunk()?;
    let is_v4 = i32::from(*body.first()?) == libc::AF_INET;
    Some(if is_v4 { IpAddr::from(*bytes.first_chunk::<4>()?) } else { IpAddr::from(bytes).to_canonical() })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_listener_is_found_and_its_client_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        match tcp_listeners("/proc/self/ns/net".as_ref()) {
            Ok(listeners) => {
                let ports: Vec<u16> = listeners.iter().map(SocketAddr::port).collect();
                assert!(ports.contains(&listener.local_addr().unwrap().port()));
                assert!(!ports.contains(&client.local_addr().unwrap().port()));
            }
            Err(error) => {
                assert!(matches!(error.raw_os_error(), Some(libc::EPERM | libc::ENOENT)), "{error}");
                eprintln!("SKIPPED: this needs root and the kernel's tcp_diag: {error}");
            }
        }
    }
}
