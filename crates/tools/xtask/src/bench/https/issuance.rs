//! The time from `swarm update --acme-email` until 20 names are valid on three nodes, and the orders that it takes.

use std::time::{Duration, Instant};

use rcon_lab::{Pebble, wait};

use super::{HOSTS, addresses, create_web, rconctl, seconds_until_served};
use crate::bench::site::Site;
use crate::bench::{Effort, Row};

const NAMES: usize = 20;
/// For the first order.
const DEADLINE: Duration = Duration::from_secs(60);

/// Each run has a new cluster and a new CA.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let (mut calm, mut killed, mut orders) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..effort.of(5, 1) {
        for (runs, kills_leader) in [(&mut calm, false), (&mut killed, true)] {
            let (seconds, count) = measure(kills_leader)?;
            runs.push(seconds);
            orders.push(count as f64);
        }
    }
    let most = orders.iter().copied().fold(0.0, f64::max);
    Ok(vec![
        Row::new("https.issue20", "20 names valid on three nodes, with the leader killed at the first order, median", "s", killed),
        Row::new("https.issue20.undisturbed", "the same without that", "s", calm),
        Row::new("https.issue20.orders", "the most orders that the CA got in one of these runs", "orders", orders).showing(most),
    ])
}

fn measure(kills_leader: bool) -> anyhow::Result<(f64, usize)> {
    let site = Site::managers(HOSTS.len())?;
    let pebble = Pebble::start(&site.lab, Pebble::NINETY_DAYS)?;
    let names: Vec<String> = (1..=NAMES).map(|number| format!("site{number}.example.org")).collect();
    create_web(&site, &names.iter().map(|name| format!("--route {name}:80")).collect::<Vec<_>>().join(" "))?;
    let leader = site.wait_until_whole()?;
    // Pebble validates at a name's first address only, and would not try another after the leader's.
    let mut hosts = HOSTS;
    hosts.sort_by_key(|host| *host == leader);
    let addresses = addresses(&site, &hosts)?;
    names.iter().try_for_each(|name| pebble.set_addresses(name, &addresses))?;

    let begin = Instant::now();
    rconctl(&site, &format!("swarm update {}", pebble.flags()))?;
    if kills_leader {
        wait::until("the CA has an order", DEADLINE, || Ok((pebble.orders() > 0).then_some(())))?;
        site.lab.kill(&leader, None)?;
        // As its unit would.
        site.lab.start(&leader)?;
    }
    let seconds = seconds_until_served(&site, &pebble.root_file(), &addresses, &format!("https://site[1-{NAMES}].example.org/"), begin)?;
    Ok((seconds, pebble.orders()))
}
