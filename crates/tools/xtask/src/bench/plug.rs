//! `plug`: each of three managers in turn loses power under the Django application, and nobody types a command.
//!
//! A round gives one host the floating address, the Raft leadership or the primary of the database, and takes it away. The client is on
//! the fabric. keepalived moves a second address between the same hosts in the same outage, and the same probe times both.

mod application;
mod client;
mod keepalived;

use std::net::Ipv4Addr;
use std::time::{Instant, UNIX_EPOCH};

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rcon_lab::process::ProcessId;

use super::report::quantile;
use super::services::seconds_until;
use super::site::Site;
use super::{Effort, Row};
use client::Probe;
use keepalived::Keepalived;

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const FLOATING: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 100);

/// The first three fail each host once, as the primary moves in the first and stays in the second.
const FULL: &[Round] = &[
    Round { roles: &[Role::Holder, Role::Leader, Role::Primary], fault: Fault::PowerLoss, phase: 0.5 },
    Round { roles: &[Role::Holder], fault: Fault::PowerLoss, phase: 0.2 },
    Round { roles: &[Role::Holder, Role::Primary], fault: Fault::PowerLoss, phase: 0.9 },
    Round { roles: &[Role::Holder, Role::Leader], fault: Fault::PowerLoss, phase: 0.2 },
    Round { roles: &[Role::Leader, Role::Primary], fault: Fault::PowerLoss, phase: 0.2 },
    Round { roles: &[Role::Holder, Role::Primary], fault: Fault::Shutdown, phase: 0.5 },
];
const SHORT: &[Round] = &[FULL[0], FULL[1], FULL[5]];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Holder,
    Leader,
    Primary,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    PowerLoss,
    Shutdown,
}

#[derive(Clone, Copy, Debug)]
struct Round {
    /// All roles of the host that fails.
    roles: &'static [Role],
    fault: Fault,
    /// The age of the standby's snapshot at the fault, as a part of the interval.
    phase: f64,
}

struct Outcome {
    round: Round,
    host: String,
    /// Only if the holder has lost power.
    entry_s: Option<f64>,
    keepalived_s: Option<f64>,
    database_s: f64,
    lost_s: f64,
}

/// Measures all rows on one cluster.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let images = application::prepare_images()?;
    let peer = keepalived::find_or_skip()?;
    let mut site = Site::managers(HOSTS.len())?;
    application::deploy(&site, &images)?;
    site.run("h1", &["swarm", "update", "--floating-address", &FLOATING.to_string()])?;
    let mut outcomes: Vec<Outcome> = Vec::new();
    for round in if effort == Effort::Full { FULL } else { SHORT } {
        if let Some(last) = outcomes.last() {
            site.power_on(&last.host)?;
            site.wait_until_whole()?;
            application::recover(&site)?;
        }
        let primary = application::wait_until_armed(&site)?.primary;
        let faults = |host: &&str| outcomes.iter().filter(|outcome| outcome.host == *host).count();
        let other = HOSTS.into_iter().filter(|host| *host != primary).min_by_key(faults).context("there is only one host")?;
        let host = if round.has(Role::Primary) { primary.as_str() } else { other };
        eprintln!("round {}: {:?} of {host} as {:?}", outcomes.len() + 1, round.fault, round.roles);
        round.assign_roles(&site, host)?;
        let peer = peer.as_deref().filter(|_| round.times_entry()).map(|program| Keepalived::start(&site, program, host)).transpose()?;
        outcomes.push(round.measure(&site, host, peer.is_some())?);
        peer.map(|peer| peer.stop(&site, host)).transpose()?;
    }
    Ok(rows(&outcomes))
}

impl Round {
    fn has(self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    fn times_entry(self) -> bool {
        self.has(Role::Holder) && self.fault == Fault::PowerLoss
    }

    /// Moves the floating address and the leadership to `host`, or away from it.
    fn assign_roles(self, site: &Site, host: &str) -> anyhow::Result<()> {
        let destination = |role: Role| if self.has(role) { host } else { another(host) };
        let mut holders = Vec::new();
        seconds_until("one host has the floating address", Instant::now(), || {
            holders = hosts_with(site, FLOATING)?;
            Ok(holders.len() == 1)
        })?;
        if (holders == [host]) != self.has(Role::Holder) {
            // No command names the holder, but only an ingress node can be it.
            let holder = destination(Role::Holder);
            site.run("h1", &["swarm", "update", "--ingress-constraint", &format!("node.hostname=={holder}")])?;
            seconds_until("the floating address has moved", Instant::now(), || Ok(hosts_with(site, FLOATING)? == [holder]))?;
            site.run("h1", &["swarm", "update", "--ingress-constraint", ""])?;
        }
        if (site.wait_until_whole()? == host) != self.has(Role::Leader) {
            site.run("h1", &["node", "transfer-leader", destination(Role::Leader)])?;
        }
        application::wait_until_served(site)
    }

    fn measure(self, site: &Site, host: &str, has_peer: bool) -> anyhow::Result<Outcome> {
        let client = site.lab.status()?.fabric.netns;
        let writes = Probe::writes(&client, FLOATING)?;
        let entry = self.times_entry().then(|| Probe::entry(&client, FLOATING)).transpose()?;
        let peer = has_peer.then(|| Probe::entry(&client, keepalived::ADDRESS)).transpose()?;
        for probe in entry.iter().chain(&peer).chain([&writes]) {
            probe.first_answer_after(Instant::now())?;
        }
        self.wait_for_phase(site, host)?;
        ensure!(!has_peer || hosts_with(site, keepalived::ADDRESS)? == [host], "keepalived's address has left {host} before the fault");

        let begin = Instant::now();
        if self.fault == Fault::Shutdown {
            shut_down(site, host)?;
        }
        // The link goes first: the kernel would close the connections of killed processes, and a host without power sends nothing.
        site.lab.run("fabric", &["ip", "link", "set", "dev", host, "down"])?.success()?;
        let silent = Instant::now();
        site.lab.off(host)?;

        let seconds = |probe: &Probe| probe.first_answer_after(silent).map(|answered| (answered - begin).as_secs_f64());
        let entry_s = entry.map(|probe| seconds(&probe)).transpose()?;
        let keepalived_s = peer.map(|probe| seconds(&probe)).transpose()?;
        let database_s = seconds(&writes)?;
        let acknowledged = writes.finish();
        let lost_s = client::lost_seconds(&acknowledged, &application::documents(site, another(host))?);
        eprintln!("  entry {entry_s:.2?} s, keepalived {keepalived_s:.2?} s, database {database_s:.2} s, lost {lost_s:.2} s");
        Ok(Outcome { round: self, host: host.to_owned(), entry_s, keepalived_s, database_s, lost_s })
    }

    /// Waits for a snapshot of the client's writes, checks the roles of `host`, and returns when that snapshot has the round's age.
    fn wait_for_phase(self, site: &Site, host: &str) -> anyhow::Result<()> {
        let begin = UNIX_EPOCH.elapsed()?;
        seconds_until("the standby has a new snapshot", Instant::now(), || Ok(application::replication(site)?.recovery_point > begin))?;
        let volume = application::wait_until_armed(site)?;
        let found = [hosts_with(site, FLOATING)? == [host], site.wait_until_whole()? == host, volume.primary == host];
        let expected = [Role::Holder, Role::Leader, Role::Primary].map(|role| self.has(role));
        ensure!(found == expected, "the roles of {host} have changed before the fault; holder, leader and primary: {found:?}");
        let due = volume.recovery_point + volume.interval.mul_f64(self.phase);
        while let Some(left) = due.checked_sub(UNIX_EPOCH.elapsed()?) {
            std::thread::park_timeout(left);
        }
        Ok(())
    }
}

/// Tells `rcond` that its host shuts down, as an init system would, and waits for its end.
fn shut_down(site: &Site, host: &str) -> anyhow::Result<()> {
    let pid = site.daemon(host)?;
    let daemon = ProcessId::of(pid).context("rcond has ended")?;
    kill(Pid::from_raw(pid), Signal::SIGPWR)?;
    seconds_until("rcond has ended", Instant::now(), || Ok(!daemon.is_alive())).map(drop)
}

fn another(host: &str) -> &'static str {
    if host == HOSTS[0] { HOSTS[1] } else { HOSTS[0] }
}

/// The hosts that have an address on an interface. All must be on.
fn hosts_with(site: &Site, address: Ipv4Addr) -> anyhow::Result<Vec<&'static str>> {
    let mut found = Vec::new();
    for host in HOSTS {
        if site.lab.run(host, &["ip", "-o", "-4", "addr", "show"])?.success()?.contains(&format!(" {address}/")) {
            found.push(host);
        }
    }
    Ok(found)
}

fn rows(outcomes: &[Outcome]) -> Vec<Row> {
    let (losses, shutdowns): (Vec<&Outcome>, Vec<&Outcome>) = outcomes.iter().partition(|outcome| outcome.round.fault == Fault::PowerLoss);
    let leaders: Vec<&Outcome> = losses.iter().copied().filter(|outcome| outcome.round.has(Role::Leader)).collect();
    let entry = |id: &str, what: &str, outcomes: &[&Outcome]| {
        let peer: Vec<f64> = outcomes.iter().filter_map(|outcome| outcome.keepalived_s).collect();
        Row::new(id, what, "s", outcomes.iter().filter_map(|outcome| outcome.entry_s).collect()).beside("keepalived", &peer)
    };
    let longest = |id: &str, what: &str, outcomes: &[&Outcome], value: fn(&Outcome) -> f64| {
        let runs: Vec<f64> = outcomes.iter().copied().map(value).collect();
        let worst = quantile(&runs, 1.0);
        Row::new(id, what, "s", runs).showing(worst)
    };
    vec![
        entry("plug.entry", "holder's power loss until the address answers, median; target: at most 0.5 of keepalived", &losses),
        entry("plug.entry.leader", "the same when the holder is also the leader", &leaders),
        longest("plug.database", "power loss until a write succeeds, longest; target: at most 30", &losses, |outcome| outcome.database_s),
        longest("plug.lost", "commits lost by a power loss, longest; target: at most the interval", &losses, |outcome| outcome.lost_s),
        longest("plug.lost.shutdown", "commits lost by an orderly shutdown; target: 0", &shutdowns, |outcome| outcome.lost_s),
    ]
}
