//! Request and response of one byte on one TCP connection, as netperf's `TCP_RR` does it.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use nix::sched::{CloneFlags, setns};

use crate::bench::path::{Endpoint, Figure, Figures, Path};
use crate::bench::site::Site;

/// Longest wait for the connection, and for each byte.
const DEADLINE: Duration = Duration::from_secs(10);

/// Exchanges a second, one at a time, for so many seconds.
pub fn measure(site: &Site, path: &Path, seconds: usize) -> anyhow::Result<Figures> {
    let address: IpAddr = path.to.address.parse().with_context(|| format!("`{}` is not a valid address", path.to.address))?;
    let listener = inside(site, &path.to, || TcpListener::bind((address, 0)))?;
    let mut client = inside(site, &path.from, || TcpStream::connect_timeout(&listener.local_addr()?, DEADLINE))?;
    client.set_nodelay(true)?;
    client.set_read_timeout(Some(DEADLINE))?;
    // Not joined: it ends with the connection, and the client reports what went wrong.
    std::thread::spawn(move || echo(&listener));
    let (begin, mut count) = (Instant::now(), 0_u32);
    while begin.elapsed() < Duration::from_secs(seconds as u64) {
        client.write_all(&[1])?;
        client.read_exact(&mut [0]).context("no response came")?;
        count += 1;
    }
    Ok(Figures::from([(Figure::ExchangesPerSecond, f64::from(count) / begin.elapsed().as_secs_f64())]))
}

fn echo(listener: &TcpListener) -> io::Result<()> {
    let (mut stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let mut byte = [0];
    while stream.read(&mut byte)? == 1 {
        stream.write_all(&byte)?;
    }
    Ok(())
}

/// Opens a socket in an endpoint's network namespace, on a thread of its own.
fn inside<T: Send>(site: &Site, endpoint: &Endpoint, open: impl FnOnce() -> io::Result<T> + Send) -> anyhow::Result<T> {
    let path = format!("/proc/{}/root{}", site.init(endpoint.host)?, endpoint.namespace);
    let namespace = File::open(&path).with_context(|| format!("could not open `{path}`"))?;
    let enter_and_open = || setns(namespace, CloneFlags::CLONE_NEWNET).map_err(io::Error::from).and_then(|()| open());
    let opened = std::thread::scope(|scope| scope.spawn(enter_and_open).join()).map_err(|_| anyhow!("the socket's thread panicked"))?;
    opened.with_context(|| format!("could not open a socket on {}", endpoint.host))
}
