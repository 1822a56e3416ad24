//! Servers that say who they are and whom they see, and clients for them.

use std::{
    collections::BTreeSet,
    io::{self, BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::AsRawFd,
    path::Path,
    thread,
    time::Duration,
};

use nix::{
    errno::Errno,
    sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, connect, socket},
};

use super::inside;

const TIMEOUT: Duration = Duration::from_secs(2);
/// With this many attempts, one of four backends is missed less than once in a million runs.
const ATTEMPTS: usize = 60;

/// Answers `NAME<CLIENT` to each line and each datagram on port 80.
pub fn serve(namespace: &Path, name: &'static str) {
    let (listener, datagrams) = inside(namespace, || (TcpListener::bind("[::]:80").unwrap(), UdpSocket::bind("[::]:80").unwrap()));
    let answer = move |peer: SocketAddr| format!("{name}<{}\n", peer.ip().to_canonical());
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || -> io::Result<()> {
                let text = answer(stream.peer_addr()?);
                BufReader::new(&stream).lines().try_for_each(|line| line.and_then(|_| (&stream).write_all(text.as_bytes())))
            });
        }
    });
    thread::spawn(move || {
        while let Ok((_, peer)) = datagrams.recv_from(&mut [0; 64]) {
            let _ = datagrams.send_to(answer(peer).as_bytes(), peer);
        }
    });
}

/// A TCP connection or a UDP flow.
pub enum Client {
    Tcp(TcpStream),
    Udp(UdpSocket),
}

/// How to open a [`Client`] in the calling thread's namespace.
pub type Dial = fn(SocketAddr) -> io::Result<Client>;

pub fn tcp(address: SocketAddr) -> io::Result<Client> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(Client::Tcp(stream))
}

/// A connection whose first SYN has been sent. Its first question waits for the handshake.
pub fn pending_tcp(namespace: &Path, address: &str) -> Client {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let stream = TcpStream::from(inside(namespace, || socket(AddressFamily::Inet, SockType::Stream, flags, None).unwrap()));
    assert_eq!(connect(stream.as_raw_fd(), &address.parse::<SockaddrIn>().unwrap()), Err(Errno::EINPROGRESS));
    stream.set_nonblocking(false).unwrap();
    stream.set_write_timeout(Some(Duration::from_secs(30))).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    Client::Tcp(stream)
}

pub fn udp(address: SocketAddr) -> io::Result<Client> {
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.connect(address)?;
    Ok(Client::Udp(socket))
}

impl Client {
    /// The server's answer, or the kind of error.
    pub fn ask(&self) -> String {
        self.exchange().unwrap_or_else(|error| format!("{:?}", error.kind()))
    }

    fn exchange(&self) -> io::Result<String> {
        let mut answer = String::new();
        match self {
            Self::Tcp(stream) => {
                (&*stream).write_all(b"?\n")?;
                BufReader::new(stream).read_line(&mut answer)?;
            }
            Self::Udp(socket) => {
                let mut buffer = [0; 64];
                socket.send(b"?\n")?;
                let length = socket.recv(&mut buffer)?;
                answer = String::from_utf8_lossy(&buffer[..length]).into_owned();
            }
        }
        Ok(answer.trim().to_owned())
    }
}

/// The distinct answers to many new clients, separated by spaces. It stops at the first error.
pub fn answers(namespace: &Path, dial: Dial, address: &str) -> String {
    let mut found = BTreeSet::new();
    inside(namespace, || {
        for _ in 0..ATTEMPTS {
            let answer = dial(address.parse().unwrap()).map_or_else(|error| format!("{:?}", error.kind()), |client| client.ask());
            let failed = !answer.contains('<');
            found.insert(answer);
            if failed {
                break;
            }
        }
    });
    Vec::from_iter(found).join(" ")
}

/// A client that was sent to the server `name`.
pub fn client_of(namespace: &Path, dial: Dial, address: &str, name: &str) -> Client {
    let mut clients = (0..ATTEMPTS).map(|_| inside(namespace, || dial(address.parse().unwrap())).unwrap());
    clients.find(|client| client.ask().starts_with(name)).unwrap_or_else(|| panic!("no client was sent to {name}"))
}
