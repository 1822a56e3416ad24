//! TCP connections to a port of a container, made from inside its network namespace.

use std::{
    fs::File,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use tokio::net::{TcpSocket, TcpStream};

use crate::namespace;

/// The most addresses that are tried.
const ADDRESSES: usize = 16;

/// Connects to `port` in the network namespace `namespace`: on the loopback, or else on one of its other addresses.
///
/// Closing the socket resets the connection until the caller clears `SO_LINGER`. The server may accept before this returns, and must
/// not take a cancellation for the end of the data.
///
/// # Errors
/// Why 127.0.0.1 did not accept, if no address does.
pub async fn connect_in_namespace(namespace: File, port: u16) -> io::Result<TcpStream> {
    let sockets = tokio::task::spawn_blocking(move || namespace::enter(&namespace, sockets)).await??;
    let mut first_error = None;
    for (address, socket) in sockets {
        let address = SocketAddr::new(address, port);
        socket.set_zero_linger()?;
        let error = match socket.connect(address).await {
            // Without a listener, a socket whose ephemeral port happens to be `port` connects to itself.
            Ok(stream) if stream.local_addr()? == address => io::ErrorKind::ConnectionRefused.into(),
            Ok(stream) => return Ok(stream),
            Err(error) => error,
        };
        first_error.get_or_insert(error);
    }
    Err(first_error.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
}

/// A socket for each address of this thread's namespace, 127.0.0.1 first.
fn sockets() -> io::Result<Vec<(IpAddr, TcpSocket)>> {
    let first = IpAddr::from(Ipv4Addr::LOCALHOST);
    let mut others: Vec<IpAddr> = getifaddrs()?.filter_map(|interface| address_of(&interface)).filter(|ip| *ip != first).collect();
    others.sort_by_key(|address| *address != Ipv6Addr::LOCALHOST);
    let open = |address: IpAddr| Ok((address, if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?));
    [first].into_iter().chain(others).take(ADDRESSES).map(open).collect()
}

fn address_of(interface: &InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address.as_ref()?;
    match address.as_sockaddr_in6() {
        Some(v6) => (!v6.ip().is_unicast_link_local()).then(|| v6.ip().into()),
        None => address.as_sockaddr_in().map(|v4| v4.ip().into()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncReadExt, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn a_connection_that_is_dropped_before_its_first_use_is_reset() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own = File::open("/proc/self/ns/net").unwrap();
        let client = match connect_in_namespace(own, listener.local_addr().unwrap().port()).await {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return eprintln!("SKIPPED: entering a namespace needs root"),
            connected => connected.unwrap(),
        };
        let (mut server, _) = listener.accept().await.unwrap();
        drop(client);
        assert_eq!(server.read_u8().await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
}
