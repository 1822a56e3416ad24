//! Finds the routes whose hosts have no DNS record, by this manager's resolver. Names are looked up only when routes are listed.
//!
//! Clients may use another resolver, so such a route is degraded and never failing.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use ipnet::IpNet;
use rcon_proto::v1::{self, RouteState};
use rcon_types::MutexExt;
use tokio::{sync::Semaphore, task::JoinSet, time::timeout};

/// Domains that public DNS does not have (RFC 6761, 6762 with its appendix G, 7686, 8375).
const LOCAL_DOMAINS: [&str; 14] = [
    "arpa",
    "corp",
    "example",
    "home",
    "internal",
    "intranet",
    "invalid",
    "lan",
    "local",
    "localdomain",
    "localhost",
    "onion",
    "private",
    "test",
];
/// The texts of `EAI_NONAME` and `EAI_NODATA`, as the standard library hides the code. Other errors say nothing about the record.
const NO_RECORD: [&str; 2] = ["Name or service not known", "No address associated with hostname"];
/// Concurrent lookups.
const LOOKUPS: usize = 16;
/// How long a listing waits for the lookups that it has started.
const WAIT: Duration = Duration::from_secs(1);
/// How long it is remembered that a record is missing.
const MISSING_TTL: Duration = Duration::from_secs(5);
/// How long any other result is.
const TTL: Duration = Duration::from_secs(60);

/// The latest results of lookups.
#[derive(Clone)]
pub struct Records {
    /// Whether the record of a host is missing, and when that expires.
    known: Arc<Mutex<BTreeMap<String, (bool, Instant)>>>,
    /// Held during a round of lookups.
    round: Arc<Semaphore>,
}

impl Default for Records {
    fn default() -> Self {
        Self { known: Arc::default(), round: Arc::new(Semaphore::new(1)) }
    }
}

impl Records {
    /// Gives each route that would otherwise serve the problem of its missing record.
    pub(crate) async fn check(&self, views: &mut [v1::RouteView]) {
        let hosts: BTreeSet<&str> = views.iter().filter_map(checked_host).collect();
        // A later listing gets the results of a slow resolver.
        drop(timeout(WAIT, self.renew(&hosts)).await);
        for view in views {
            let is_missing = |host: &&str| self.known.locked().get(*host).is_some_and(|(is_missing, _)| *is_missing);
            let Some(host) = checked_host(view).filter(is_missing).map(str::to_owned) else { continue };
            view.set_state(RouteState::Degraded);
            view.problem = format!("the manager finds no DNS record for {host}");
            view.hint = format!(
                "add an A or AAAA record with the addresses of the ingress nodes; \
                 if only the clients' DNS has it, add {host} to /etc/hosts of the managers"
            );
        }
    }

    /// Looks up what is due. Another caller's round is waited for only if a name has no result at all.
    async fn renew(&self, hosts: &BTreeSet<&str>) {
        let are_known = hosts.iter().all(|host| self.known.locked().contains_key(*host));
        let round = Arc::clone(&self.round);
        let permit = if are_known { round.try_acquire_owned().ok() } else { round.acquire_owned().await.ok() };
        let (due, records) = (self.due(hosts, Instant::now()), self.clone());
        if let Some(permit) = permit.filter(|_| !due.is_empty()) {
            let round = tokio::spawn(async move {
                records.look_up(&due).await;
                drop(permit);
            });
            drop(round.await);
        }
    }

    /// Those of `hosts` without a current result. Forgets all other names.
    fn due(&self, hosts: &BTreeSet<&str>, now: Instant) -> Vec<String> {
        let mut known = self.known.locked();
        known.retain(|host, _| hosts.contains(host.as_str()));
        hosts.iter().copied().filter(|host| known.get(*host).is_none_or(|(_, expiry)| *expiry <= now)).map(str::to_owned).collect()
    }

    async fn look_up(&self, hosts: &[String]) {
        if let Ok(networks) = std::env::var("RCON_LAB_NETWORKS")
            && !resolves_in_lab(&networks, &std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
        {
            return;
        }
        for batch in hosts.chunks(LOOKUPS) {
            let lookups: JoinSet<()> = batch.iter().map(|host| self.clone().refresh(host.clone())).collect();
            lookups.join_all().await;
        }
    }

    async fn refresh(self, host: String) {
        let is_missing = rcon_acme::self_check::resolve(&host).await.is_err_and(|why| NO_RECORD.contains(&why.as_str()));
        self.known.locked().insert(host, (is_missing, Instant::now() + if is_missing { MISSING_TTL } else { TTL }));
    }
}

fn checked_host(view: &v1::RouteView) -> Option<&str> {
    let host = view.route.as_ref().filter(|route| view.state() == RouteState::Serving && !route.is_wildcard())?.host.as_str();
    let (_, domain) = host.rsplit_once('.')?;
    (!LOCAL_DOMAINS.contains(&domain) && host.parse::<IpAddr>().is_err()).then_some(host)
}

/// A lab's hosts inherit the machine's name servers, and must not ask them. One on loopback may forward to them.
fn resolves_in_lab(networks: &str, resolv_conf: &str) -> bool {
    let networks: Vec<IpNet> = networks.split(',').filter_map(|network| network.parse().ok()).collect();
    let is_inside = |address: IpAddr| !address.is_loopback() && networks.iter().any(|network| network.contains(&address));
    let mut servers = resolv_conf.lines().filter_map(|line| line.strip_prefix("nameserver")).peekable();
    servers.peek().is_some() && servers.all(|server| server.trim().parse().is_ok_and(is_inside))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_public_names_of_routes_that_serve_are_looked_up() {
        let is_checked = |host: &str, state: RouteState| {
            let route = Some(v1::Route { host: host.to_owned(), ..Default::default() });
            checked_host(&v1::RouteView { route, state: state.into(), ..Default::default() }).is_some()
        };
        assert!(is_checked("lan.example.org", RouteState::Serving) && !is_checked("lan.example.org", RouteState::Failing));
        for host in ["wiki", "wiki.lan", "a.home.arpa", "a.localhost", "192.0.2.1"] {
            assert!(!is_checked(host, RouteState::Serving), "{host}");
        }
    }

    #[test]
    fn a_lab_asks_only_its_own_name_servers() {
        let files = ["nameserver 10.99.0.1", "nameserver 10.99.0.1\nnameserver 192.0.2.1", "nameserver 127.0.0.53", ""];
        assert_eq!(files.map(|file| resolves_in_lab("localhost,127.0.0.0/8,10.99.0.0/16", file)), [true, false, false, false]);
    }
}
