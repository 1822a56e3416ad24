//! The listening sockets of `rconctl port-forward`.

use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use rcon_types::{Failure, FailureKind};
use tokio::net::{TcpListener, TcpSocket};

/// How many free IPv4 ports are tried for one that is free on IPv6 too.
const ATTEMPTS: usize = 8;
/// The length of the listen queue.
const BACKLOG: u32 = 1024;

/// Listens on `port`, or on a free one for 0, of 127.0.0.1 and of ::1 where this machine has that. It is an error if either is in use:
/// `localhost` could lead a client to the other program.
pub fn on_loopback(port: u16) -> Result<Vec<(SocketAddr, TcpListener)>, Failure> {
    let mut attempts = if port == 0 { ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let v4 = bind(address).map_err(|error| failure(address, &error))?;
        let address = SocketAddr::from((Ipv6Addr::LOCALHOST, v4.0.port()));
        match bind(address) {
            Ok(v6) => return Ok(vec![v4, v6]),
            Err(error) if error.kind() != ErrorKind::AddrInUse => return Ok(vec![v4]),
            Err(error) if attempts == 0 => return Err(failure(address, &error)),
            Err(_) => {}
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<(SocketAddr, TcpListener)> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    // Accepted sockets inherit this. Without it, a refusal would look like a server that has answered nothing.
    socket.set_zero_linger()?;
    socket.bind(address)?;
    let listener = socket.listen(BACKLOG)?;
    Ok((listener.local_addr()?, listener))
}

fn failure(address: SocketAddr, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        ErrorKind::PermissionDenied => "ports below 1024 need privileges: choose another with LOCAL:PORT, or a free one with :PORT",
        _ => "choose another local port with LOCAL:PORT, or a free one with :PORT",
    };
    Failure::new(FailureKind::FailedPrecondition, error.to_string()).during(format!("could not listen on {address}")).hint(hint)
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncReadExt, net::TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_connection_that_is_dropped_right_after_accept_is_reset() {
        for (address, listener) in on_loopback(0).unwrap() {
            let mut client = TcpStream::connect(address).await.unwrap();
            drop(listener.accept().await.unwrap());
            assert_eq!(client.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
    }

    #[tokio::test]
    async fn a_port_that_is_in_use_on_either_loopback_address_is_refused() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let Ok((taken, _listener)) = bind(address.parse().unwrap()) else {
                eprintln!("SKIPPED: this machine cannot listen on {address}");
                continue;
            };
            let failure = on_loopback(taken.port()).unwrap_err();
            assert!(failure.causes[0].contains("in use"), "{failure}");
        }
    }
}
