//! Two ends of an overlay at different sites, and what is measured between them. The same code measures ours and the peer.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use rcon_lab::capture::{Direction, Frame, Recording};
use rcon_lab::wait;
use serde_json::Value;

use crate::bench::engine::{Engine, idler};
use crate::bench::path::Endpoint;
use crate::bench::probe::{Probe, Target};
use crate::bench::site::Site;

static HOSTS: [&str; 5] = ["h1", "h2", "h3", "h4", "h5"];
/// The longest wait for a reply or a path.
const DEADLINE: Duration = Duration::from_secs(60);
/// The payload of a ping. No other datagram between the hosts is as long, so a capture shows which path the pings take.
const PING_BYTES: usize = 1100;
const PINGS_PER_SECOND: usize = 200;
/// Our network, and the address of the container that connects to it.
const SUBNET: &str = "10.77.0.0/24";
const SERVER_ADDRESS: &str = "10.77.0.200";

/// The client's and the server's end.
pub struct Pair<'a> {
    site: &'a Site,
    pub ends: [Endpoint; 2],
    /// Whether the server is a container of ours that still has to be connected to the network.
    needs_connect: bool,
}

/// How a pair became direct.
pub struct Upgrade {
    /// Until pings had arrived directly at both ends.
    pub time: Duration,
    /// Pings without a reply.
    pub lost: usize,
}

/// The public hosts, and the two behind NAT, which are the last.
pub fn hosts(site: &Site) -> anyhow::Result<(&'static [&'static str], [&'static str; 2])> {
    let count = site.lab.status()?.hosts.len();
    let (public, private) =
        HOSTS.get(..count).and_then(|hosts| hosts.split_last_chunk::<2>()).context("the lab has other hosts than expected")?;
    Ok((public, *private))
}

impl<'a> Pair<'a> {
    /// Two ends that are up, and have not exchanged a packet.
    pub const fn new(site: &'a Site, ends: [Endpoint; 2]) -> Self {
        Self { site, ends, needs_connect: false }
    }

    /// Two containers. The server is connected to the encrypted network only when the clock runs, so the nodes can prepare nothing.
    pub fn ours(site: &'a Site) -> anyhow::Result<Self> {
        let (_, [from, to]) = hosts(site)?;
        site.run("h1", &["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", "--subnet", SUBNET, "nat"])?;
        let client = Engine::ours(site, from)?.container(site, "client", "--network nat")?;
        let engine = Engine::ours(site, to)?;
        engine.run(site, &format!("run -d --name server {}", idler()))?;
        let server = Endpoint { address: SERVER_ADDRESS.to_owned(), ..engine.endpoint(site, "server")? };
        Ok(Self { site, ends: [client, server], needs_connect: true })
    }

    /// The time to the first reply, of a pair that is new.
    pub fn first_reply(&self) -> anyhow::Result<Duration> {
        let begin = Instant::now();
        self.connect()?;
        Ok(self.next_reply()? - begin)
    }

    /// Pings for fifteen seconds between a pair that is new.
    pub fn until_direct(&self) -> anyhow::Result<Upgrade> {
        let capture = self.site.lab.capture()?;
        let begin = SystemTime::now().duration_since(UNIX_EPOCH)?;
        self.connect()?;
        let lost = self.ping(15)?;
        let recording = capture.stop()?;
        let mut last = begin;
        for (from, to) in [(&self.ends[0], &self.ends[1]), (&self.ends[1], &self.ends[0])] {
            let public = self.site.host(from.host)?.public_address;
            let first = pings_to(&recording, to.host).find(|(source, _)| Some(*source) == public);
            last = last.max(first.with_context(|| format!("nothing reached {} directly", to.host))?.1.time);
        }
        Ok(Upgrade { time: last - begin, lost })
    }

    /// The time from the loss of the relay in use to the next reply. The relay is cut off rather than powered off: killed processes
    /// would close their connections, which a host without power does not.
    pub fn failover(&self) -> anyhow::Result<Duration> {
        self.next_reply()?;
        let capture = self.site.lab.capture()?;
        self.ping(2)?;
        let recording = capture.stop()?;
        let (source, _) = pings_to(&recording, self.ends[1].host).last().context("no ping arrived over UDP")?;
        let relay = self.site.lab.status()?.hosts.into_iter().find(|host| host.address == source).context("the pair is not relayed")?;
        let begin = Instant::now();
        self.site.lab.partition(&[&relay.name], rcon_lab::Direction::Both)?;
        let reply = self.next_reply();
        self.site.lab.heal()?;
        Ok(reply? - begin)
    }

    /// Waits until both nodes of ours report a relay over UDP.
    pub fn wait_for_udp_relay(&self) -> anyhow::Result<()> {
        for (from, to) in [(self.ends[0].host, self.ends[1].host), (self.ends[1].host, self.ends[0].host)] {
            let is_relayed = |row: Value| row["Name"] == to && row["Path"].as_str().is_some_and(|path| path.ends_with("(udp)"));
            wait::until(&format!("{from} reaches {to} through a UDP relay"), DEADLINE, || {
                let rows = self.site.run(from, &["network", "top", "--no-stream", "--format", "json"]).unwrap_or_default();
                Ok(rows.lines().flat_map(serde_json::from_str).any(is_relayed).then_some(()))
            })?;
        }
        Ok(())
    }

    fn connect(&self) -> anyhow::Result<()> {
        if self.needs_connect {
            self.site.run(self.ends[1].host, &["network", "connect", "--ip", SERVER_ADDRESS, "nat", "server"])?;
        }
        Ok(())
    }

    /// Sends an echo request every millisecond, and returns when the first reply came.
    fn next_reply(&self) -> anyhow::Result<Instant> {
        let [from, to] = &self.ends;
        let namespace = PathBuf::from(format!("/proc/{}/root{}", self.site.init(from.host)?, from.namespace));
        Probe::start(namespace, Target::Address(to.address.parse()?), DEADLINE)?.first_reply()
    }

    /// Returns how many pings got no reply.
    fn ping(&self, seconds: usize) -> anyhow::Result<usize> {
        let ([from, to], count) = (&self.ends, seconds * PINGS_PER_SECOND);
        let interval = 1.0 / PINGS_PER_SECOND as f64;
        let line = format!("nsenter --net={} ping -i {interval} -c {count} -s {PING_BYTES} -W 1 {}", from.namespace, to.address);
        let printed = self.site.lab.run(from.host, &line.split(' ').collect::<Vec<_>>())?.stdout;
        let replies = printed.lines().filter(|line| line.contains("time=") && !line.contains("DUP")).count();
        ensure!(replies > 0, "no ping was answered: {}", printed.lines().last().unwrap_or_default());
        Ok(count.saturating_sub(replies))
    }
}

/// The UDP datagrams with a ping or its reply in them that arrived at a host, each with its outer source address.
fn pings_to<'a>(recording: &'a Recording, host: &'a str) -> impl Iterator<Item = (Ipv4Addr, &'a Frame)> {
    let arrived = recording.frames.iter().filter(move |frame| frame.port == host && frame.direction == Direction::ToHost);
    // In an Ethernet frame: the EtherType at 12, and of IPv4 the protocol at 23 and the source at 26.
    let pings = arrived.filter(|frame| frame.bytes.len() > PING_BYTES && frame.bytes[12..14] == [8, 0] && frame.bytes[23] == 17);
    pings.map(|frame| (Ipv4Addr::new(frame.bytes[26], frame.bytes[27], frame.bytes[28], frame.bytes[29]), frame))
}
