//! What the stack does, as seen from the fabric and without asking a manager: which tasks start, and what the proxies answer.

use std::{
    collections::BTreeSet,
    io::{self, BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread::{self, JoinHandle, park_timeout},
    time::Duration,
};

use rcon_lab::{Lab, network::GATEWAY_IPV4};
use rcon_tests::inside;

use super::release::{HOST_NAME, LOGIN, PATHS, PROTECTED_PATH, Release};

/// Between two probes, which go to the nodes in turn.
const PAUSE: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Its threads end when it is dropped.
pub struct Witness {
    fabric: PathBuf,
    proxies: Vec<Ipv4Addr>,
    address: SocketAddr,
    seen: Arc<Seen>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Seen {
    announcements: Mutex<BTreeSet<String>>,
    leaks: Mutex<Vec<String>>,
    refusals: AtomicUsize,
    is_over: AtomicBool,
}

impl Witness {
    pub fn start(lab: &Lab) -> Self {
        let status = lab.status().unwrap();
        let (fabric, proxies) = (status.fabric.netns, status.hosts.iter().map(|host| host.address).collect::<Vec<_>>());
        let listener = inside(&fabric, || TcpListener::bind((GATEWAY_IPV4, 0))).unwrap();
        listener.set_nonblocking(true).unwrap();
        let (address, seen) = (listener.local_addr().unwrap(), Arc::new(Seen::default()));
        let (listening, probing, namespace, probed) = (Arc::clone(&seen), Arc::clone(&seen), fabric.clone(), proxies.clone());
        let threads =
            vec![thread::spawn(move || listening.listen(&listener)), thread::spawn(move || inside(&namespace, || probing.probe(&probed)))];
        Self { fabric, proxies, address, seen, threads }
    }

    /// Where tasks announce themselves.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether a task of each service has started. A task listens only after its announcement is recorded.
    pub fn has_started(&self, release: Release) -> bool {
        let announcements = self.seen.announcements.lock().unwrap();
        release.announcements().iter().all(|announcement| announcements.contains(announcement))
    }

    /// The responses of all nodes for all paths, with the password. Each begins with its node and path, and ends with its body.
    pub fn pages(&self) -> Vec<String> {
        let page =
            |proxy: Ipv4Addr, path: &str| format!("{proxy}{path}: {}", get(proxy, path, LOGIN).unwrap_or_else(|error| error.to_string()));
        inside(&self.fabric, || self.proxies.iter().flat_map(|proxy| PATHS.map(|path| page(*proxy, path))).collect())
    }

    /// The pages that the protected path has served without a password since the last call.
    pub fn take_leaks(&self) -> Vec<String> {
        std::mem::take(&mut *self.seen.leaks.lock().unwrap())
    }

    /// How often the protected path has asked for its password.
    pub fn refusals(&self) -> usize {
        self.seen.refusals.load(Ordering::Relaxed)
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        self.seen.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Seen {
    fn listen(&self, listener: &TcpListener) {
        while !self.is_over.load(Ordering::Relaxed) {
            // A task that gets no confirmation tries again.
            if listener.accept().and_then(|(stream, _)| self.record(&stream)).is_err() {
                park_timeout(PAUSE);
            }
        }
    }

    fn record(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        let announcement = line.strip_suffix('\n').ok_or(io::ErrorKind::UnexpectedEof)?;
        self.announcements.lock().unwrap().insert(announcement.to_owned());
        stream.write_all(b"ok\n")
    }

    fn probe(&self, proxies: &[Ipv4Addr]) {
        for proxy in proxies.iter().cycle().take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            // Nothing listens while there is no route.
            let response = get(*proxy, PROTECTED_PATH, "").unwrap_or_default();
            match response.split(' ').nth(1) {
                Some("200") => self.leaks.lock().unwrap().push(format!("{proxy} served {}", response.lines().last().unwrap_or_default())),
                Some("401") => _ = self.refusals.fetch_add(1, Ordering::Relaxed),
                _ => {}
            }
            park_timeout(PAUSE);
        }
    }
}

/// The whole response for the index of a directory.
fn get(proxy: Ipv4Addr, directory: &str, headers: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::from((proxy, 80)), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let path = directory.trim_end_matches('/');
    stream.write_all(format!("GET {path}/ HTTP/1.1\r\nHost: {HOST_NAME}\r\n{headers}Connection: close\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}
