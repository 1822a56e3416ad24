//! The listening TCP ports of a network namespace, by sock_diag(7).
//!
//! `/proc/net/tcp` has them too, but reading it walks the connection table of the whole host, which takes milliseconds.

use std::{collections::BTreeSet, fs::File, io, path::Path};

use crate::{
    namespace,
    socket::{Message, Netlink},
};

/// `SOCK_DIAG_BY_FAMILY`.
const BY_FAMILY: u16 = 20;
/// The bit of `TCP_LISTEN` in a mask of states.
const LISTENING: u32 = 1 << 10;
/// The length of `struct inet_diag_req_v2`: family, protocol, two unused bytes, states, and a socket's id.
const REQUEST_BYTES: usize = 56;
/// Where `struct inet_diag_msg` has the local port.
const PORT_OFFSET: usize = 4;

/// The ports on which sockets of the namespace at `path` listen, by IPv4 or IPv6. Blocks.
///
/// # Errors
/// When the namespace cannot be entered, or the kernel has no `tcp_diag`.
pub fn listening_tcp_ports(path: &Path) -> io::Result<BTreeSet<u16>> {
    let mut socket = namespace::enter(&File::open(path)?, Netlink::socket_diagnostics)?;
    let mut ports = BTreeSet::new();
    for family in [libc::AF_INET, libc::AF_INET6] {
        let mut body = [[family as u8, libc::IPPROTO_TCP as u8, 0, 0], LISTENING.to_ne_bytes()].concat();
        body.resize(REQUEST_BYTES, 0);
        let found = socket.dump(&Message { kind: BY_FAMILY, flags: 0, body })?;
        ports.extend(found.iter().filter_map(|(_, body)| Some(u16::from_be_bytes(*body.get(PORT_OFFSET..)?.first_chunk()?))));
    }
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_listener_is_found_and_its_client_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        match listening_tcp_ports("/proc/self/ns/net".as_ref()) {
            Ok(ports) => {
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
