//! `nat`: two nodes at different sites behind NAT, beside nebula on the same hosts.

mod nebula;
mod pair;

use std::time::Duration;

use rcon_lab::{HostOptions, Nat};

pub use self::nebula::Nebula;
use self::pair::Pair;
use super::path::{Figure, Path};
use super::site::Site;
use super::{Effort, Row};

const PEER: &str = "nebula";
/// Seconds of a run of TCP.
const TCP_SECONDS: usize = 3;

/// All rows. Each sample of a cold start has a lab of its own, so that no router remembers anything.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let nebula = Nebula::find().inspect_err(|error| eprintln!("peer {PEER}: no number: {error:#}")).ok();
    let mut rows = vec![
        first_reply(effort, Nat::FullyRandom, nebula.as_ref())?.row("nat.first", "first reply behind fully-random NAT", "ms"),
        // nebula has no transport but UDP.
        first_reply(effort, Nat::UdpBlocked, None)?.row("nat.first.blocked", "the same with UDP blocked", "ms"),
    ];
    rows.extend(direct(effort, nebula.as_ref())?);
    rows.extend(relayed(effort, nebula.as_ref())?);
    Ok(rows)
}

/// The samples of one row.
#[derive(Default)]
struct Samples {
    ours: Vec<f64>,
    peer: Vec<f64>,
}

impl Samples {
    fn row(self, id: &str, what: &str, unit: &str) -> Row {
        Row::new(id, &format!("{what}, median"), unit, self.ours).beside(PEER, &self.peer)
    }
}

fn first_reply(effort: Effort, nat: Nat, nebula: Option<&Nebula>) -> anyhow::Result<Samples> {
    let milliseconds = |time: Duration| time.as_secs_f64() * 1e3;
    let mut samples = Samples::default();
    for _ in 0..effort.of(5, 1) {
        let site = cluster(1, nat)?;
        samples.ours.push(milliseconds(Pair::ours(&site)?.first_reply()?));
        samples.peer.extend(of_peer(nebula, |nebula| nebula.start(&site)?.first_reply()).map(milliseconds));
    }
    Ok(samples)
}

fn direct(effort: Effort, nebula: Option<&Nebula>) -> anyhow::Result<[Row; 2]> {
    let (mut seconds, mut lost) = (Samples::default(), Vec::new());
    for _ in 0..effort.of(5, 1) {
        let site = cluster(1, Nat::Masquerade)?;
        let ours = Pair::ours(&site)?.until_direct()?;
        seconds.ours.push(ours.time.as_secs_f64());
        lost.push(ours.lost as f64);
        seconds.peer.extend(of_peer(nebula, |nebula| nebula.start(&site)?.until_direct()).map(|peer| peer.time.as_secs_f64()));
    }
    let total = lost.iter().sum();
    Ok([
        seconds.row("nat.direct", "until a pair behind masquerade is direct both ways", "s"),
        Row::new("nat.direct.lost", "pings lost meanwhile, of 200 a second, in all runs", "packets", lost).showing(total),
    ])
}

fn relayed(effort: Effort, nebula: Option<&Nebula>) -> anyhow::Result<[Row; 2]> {
    let site = cluster(3, Nat::FullyRandom)?;
    let ours = Pair::ours(&site)?;
    ours.first_reply()?;
    let peer = of_peer(nebula, |nebula| {
        let pair = nebula.start(&site)?;
        pair.first_reply()?;
        Ok((Path::open(&site, PEER, pair.ends.clone(), None)?, pair))
    });
    let path = Path::open(&site, "ours", ours.ends.clone(), None)?;
    let stream = |path: &Path| anyhow::Ok(path.tcp(&site, effort.of(TCP_SECONDS, 1), 1)?[&Figure::GbitPerSecond]);
    let (mut throughput, mut failover) = (Samples::default(), Samples::default());
    for _ in 0..effort.of(5, 1) {
        ours.wait_for_udp_relay()?;
        throughput.ours.push(stream(&path)?);
        throughput.peer.extend(of_peer(peer.as_ref(), |(path, _)| stream(path)));
    }
    for _ in 0..effort.of(5, 1) {
        site.wait_until_whole()?;
        ours.wait_for_udp_relay()?;
        failover.ours.push(ours.failover()?.as_secs_f64());
        failover.peer.extend(of_peer(peer.as_ref(), |(_, pair)| pair.failover()).map(|time| time.as_secs_f64()));
    }
    Ok([
        throughput.row("nat.relay.tcp1", "one TCP stream through a UDP relay", "Gbit/s"),
        failover.row("nat.relay.failover", "the relay in use falls silent, until the next reply", "s"),
    ])
}

/// That many public managers, and a worker behind each of two routers.
fn cluster(managers: usize, nat: Nat) -> anyhow::Result<Site> {
    let mut hosts = vec![HostOptions::default(); managers];
    hosts.extend([1, 2].map(|number| rcon_lab::Site::new(number, nat).host()));
    Site::cluster_of(hosts, managers)
}

/// A measurement of the peer, if there is one. Its failure is reported, and does not end the benchmark.
fn of_peer<P, T>(peer: Option<&P>, measure: impl FnOnce(&P) -> anyhow::Result<T>) -> Option<T> {
    measure(peer?).inspect_err(|error| eprintln!("peer {PEER}: no number: {error:#}")).ok()
}
