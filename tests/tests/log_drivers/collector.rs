//! A socket on a lab host that records what it receives.

use std::{
    io::{self, Read, Write},
    net::{TcpListener, TcpStream, UdpSocket},
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use rcon_tests::{Cluster, inside};

/// The option of a Fluentd message that asks for an acknowledgement, up to its id of 24 characters.
const CHUNK_OPTION: &[u8] = b"\x81\xa5chunk\xb8";

/// One entry for each datagram, or for each connection.
type Received = Vec<Vec<u8>>;

/// Listens until it is dropped.
pub struct Collector {
    received: Arc<Mutex<Received>>,
    running: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Collector {
    pub fn udp(cluster: &Cluster, port: u16) -> Self {
        let socket = inside(&namespace(cluster), || UdpSocket::bind(("127.0.0.1", port))).unwrap();
        socket.set_nonblocking(true).unwrap();
        Self::datagrams(move |buffer| socket.recv(buffer))
    }

    pub fn unix_datagram(path: &Path) -> Self {
        let _ = std::fs::remove_file(path);
        let socket = UnixDatagram::bind(path).unwrap();
        socket.set_nonblocking(true).unwrap();
        Self::datagrams(move |buffer| socket.recv(buffer))
    }

    /// Starts to accept and read. It acknowledges the Fluentd messages that ask for it.
    pub fn tcp(listener: TcpListener) -> Self {
        listener.set_nonblocking(true).unwrap();
        let mut connections: Vec<TcpStream> = Vec::new();
        Self::poll(move |received| {
            while let Ok((connection, _)) = listener.accept() {
                connection.set_nonblocking(true).unwrap();
                connections.push(connection);
                received.push(Vec::new());
            }
            for (connection, bytes) in connections.iter_mut().zip(received) {
                let before = bytes.len();
                // It keeps what it has read when it would block.
                let _ = connection.read_to_end(bytes);
                let (message, id) = bytes.split_at(bytes.len().saturating_sub(24));
                if bytes.len() > before && message.ends_with(CHUNK_OPTION) {
                    connection.write_all(&[&b"\x81\xa3ack\xb8"[..], id].concat()).unwrap();
                }
            }
        })
    }

    pub fn received(&self) -> Received {
        self.received.lock().unwrap().clone()
    }

    fn datagrams(receive: impl Fn(&mut [u8]) -> io::Result<usize> + Send + 'static) -> Self {
        let mut buffer = vec![0; 1 << 16];
        Self::poll(move |received| {
            while let Ok(length) = receive(&mut buffer) {
                received.push(buffer[..length].to_vec());
            }
        })
    }

    fn poll(mut step: impl FnMut(&mut Received) + Send + 'static) -> Self {
        let (received, (stop, stopped)) = (Arc::new(Mutex::new(Vec::new())), mpsc::channel());
        let shared = received.clone();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(Duration::from_millis(2)) == Err(RecvTimeoutError::Timeout) {
                step(&mut shared.lock().unwrap());
            }
        });
        Self { received, running: Some((stop, thread)) }
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// A TCP port of `h1`. Until it is given to [`Collector::tcp`], it is a collector that has stalled.
pub fn listen(cluster: &Cluster, port: u16) -> TcpListener {
    inside(&namespace(cluster), || TcpListener::bind(("127.0.0.1", port))).unwrap()
}

fn namespace(cluster: &Cluster) -> PathBuf {
    format!("/proc/{}/ns/net", cluster.lab.status().unwrap().hosts[0].pid.unwrap()).into()
}
