//! A probe that a host's kernel answers, whatever its daemon does: a TCP SYN to its control port.

use std::{io, net::SocketAddr, time::Duration};

use tokio::{net::TcpSocket, time::timeout};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    Open,
    /// The port is closed, or this host could send no probe. Neither shows that the other host is lost.
    Closed,
    Missing,
}

pub(super) async fn probe(address: SocketAddr, patience: Duration) -> Answer {
    let Ok(socket) = socket(address) else { return Answer::Closed };
    match timeout(patience, socket.connect(address)).await {
        Ok(Ok(_)) => Answer::Open,
        Ok(Err(error)) if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::AddrNotAvailable) => Answer::Closed,
        Ok(Err(_)) | Err(_) => Answer::Missing,
    }
}

/// It delays the last ACK of the handshake, and closes with a reset. So the daemon sees no connection, and neither side keeps one.
fn socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket2::SockRef::from(&socket).set_tcp_quickack(false)?;
    socket.set_zero_linger()?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn probes_do_not_fill_the_queue_of_a_daemon_that_accepts_nothing() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        assert_eq!(probe(address, PATIENCE).await, Answer::Closed);
        let _listener = socket.listen(8).unwrap();
        for _ in 0..32 {
            assert_eq!(probe(address, PATIENCE).await, Answer::Open);
        }
    }
}
