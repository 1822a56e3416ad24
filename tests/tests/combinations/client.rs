//! The client: requests and DNS queries from sockets of the test, outside the cluster and in a container on each network.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::Context;
use rcon_tests::inside;

/// Long enough for a starved machine: a slow answer is no failure.
const TIMEOUT: Duration = Duration::from_secs(15);
const DNS_TIMEOUT: Duration = Duration::from_secs(1);
const DNS_SERVER: &str = "127.0.0.11:53";
const PAUSE: Duration = Duration::from_millis(40);

/// An address, and the network namespace from which it is used.
#[derive(Clone, Debug)]
pub struct Target {
    pub from: PathBuf,
    pub address: SocketAddr,
}

#[derive(Debug, Default)]
pub struct Report {
    /// How often each page was returned.
    pub pages: BTreeMap<String, usize>,
    /// Each with the time since the requests began.
    pub failures: Vec<String>,
}

impl Target {
    pub fn get(&self) -> anyhow::Result<String> {
        inside(&self.from, || get(self.address))
    }

    /// Sends one request after the other until `stop` is set.
    fn request_until(&self, stop: &AtomicBool) -> Report {
        let (mut report, began) = (Report::default(), Instant::now());
        loop {
            let sent = began.elapsed();
            match get(self.address) {
                Ok(page) => *report.pages.entry(page).or_default() += 1,
                Err(error) => report.failures.push(format!("{sent:.2?} to {:.2?}: {error:#}", began.elapsed())),
            }
            if stop.load(Ordering::Relaxed) {
                return report;
            }
            thread::park_timeout(PAUSE);
        }
    }
}

/// Runs `act` while each target gets requests. The reports are in the order of the targets.
pub fn under_load<T>(targets: &[&Target], act: impl FnOnce() -> T) -> (T, Vec<Report>) {
    /// Also ends the requests if `act` panics.
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let stop = &AtomicBool::new(false);
    thread::scope(|scope| {
        let guard = StopOnDrop(stop);
        let clients: Vec<_> =
            targets.iter().map(|target| scope.spawn(move || inside(&target.from, || target.request_until(stop)))).collect();
        let result = act();
        drop(guard);
        (result, clients.into_iter().map(|client| client.join().unwrap()).collect())
    })
}

fn get(address: SocketAddr) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT).context("connect")?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").context("write")?;
    let mut response = String::new();
    let local = stream.local_addr()?;
    stream.read_to_string(&mut response).with_context(|| format!("read at {local}, after {response:?}"))?;
    let page = response.split_once("\r\n\r\n").and_then(|(_, body)| body.strip_suffix('\n'));
    page.map(str::to_owned).with_context(|| format!("incomplete response {response:?}"))
}

/// Port 80 of the IPv4 addresses that a name has for the container with this network namespace.
pub fn resolve(from: &std::path::Path, name: &str) -> anyhow::Result<Vec<Target>> {
    const A_IN: [u8; 4] = [0, 1, 0, 1];
    let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    name.split('.').chain([""]).for_each(|label| query.extend([label.len() as u8].into_iter().chain(label.bytes())));
    query.extend(A_IN);
    let socket = inside(from, || UdpSocket::bind("0.0.0.0:0"))?;
    socket.set_read_timeout(Some(DNS_TIMEOUT))?;
    socket.send_to(&query, DNS_SERVER)?;
    let mut response = [0; 512];
    let length = socket.recv(&mut response).with_context(|| format!("no answer for {name}"))?;
    // After its name, an A record has its type and class, a time to live, the length 4 and the address (RFC 1035, section 4.1.3).
    let records = response[query.len().min(length)..length].windows(14).filter(|record| record[..4] == A_IN && record[8..10] == [0, 4]);
    let addresses: BTreeSet<Ipv4Addr> = records.map(|record| Ipv4Addr::new(record[10], record[11], record[12], record[13])).collect();
    Ok(addresses.into_iter().map(|address| Target { from: from.to_owned(), address: (address, 80).into() }).collect())
}
