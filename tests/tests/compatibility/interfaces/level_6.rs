//! JSON fields, metrics and Docker routes of what feature level 6 has added.
//!
//! They need a cluster of their own, because its objects fill fields that the earlier releases have recorded as null.

use rcon_lab::{Daemon, HostOptions, Nat, Site};
use rcon_tests::{Cluster, eventually};

use super::{docker_api, facts::Facts, json, metrics, sample_cluster::METRICS_ADDRESS};
use crate::nat::{cluster_of, start_container};

/// Arguments of `rconctl` on the manager. `--format json` is added.
const COMMANDS: &[&str] = &[
    "certificate inspect uploaded",
    "certificate inspect unordered.example.org",
    "certificate ls",
    "container inspect guarded",
    "info",
    "inspect site.1",
    "network denied",
    "network top --no-stream",
    "node inspect h1",
    "node inspect h2",
    "route ls",
    "service inspect site",
    "system df --verbose",
    "volume ls --cluster",
];

/// Written as in `docker_requests.txt`.
const REQUESTS: &str = "
POST /v1.50/build?t=sent&networkmode=none @/run/context.tar
POST /v1.50/build/cancel
POST /v1.50/session
POST /v1.50/grpc
GET /v1.50/system/df?type=build-cache
POST /v1.50/build/prune
GET /v1.50/info
GET /v1.50/containers/guarded/json
GET /v1.50/nodes/h1
GET /v1.50/services/site
";

/// The metrics of this level start with one of these.
const METRICS: [&str; 9] = [
    "rcon_ingress_",
    "rcon_log_",
    "rcon_path_",
    "rcon_peer_path_info",
    "rcon_peer_path_switches",
    "rcon_peer_relayed_",
    "rcon_policy_",
    "rcon_relay_",
    "rcon_route_",
];

/// Starts a manager (h1), and a worker (h2) that it reaches only through its relay.
pub fn start() -> Cluster {
    let daemon = Daemon::Rcond { arguments: ["--metrics-address", METRICS_ADDRESS].map(String::from).into() };
    let cluster = cluster_of(vec![HostOptions { daemon, ..HostOptions::default() }, Site::new(1, Nat::UdpBlocked).host()]);
    start_container(&cluster, "h2");
    script(&cluster, "create").unwrap();
    eventually("requests are served, relayed and denied", || script(&cluster, "send_traffic"));
    cluster
}

pub fn observe_json(cluster: &Cluster) -> Facts {
    json::observe_commands(cluster, &[("h1", "", COMMANDS)])
}

pub fn observe_metrics(cluster: &Cluster) -> Facts {
    let page = eventually("the metrics of all features appear", || script(cluster, &format!("scrape {METRICS_ADDRESS}")));
    let is_new = |line: &&str| METRICS.iter().any(|prefix| line.trim_start_matches("# TYPE ").starts_with(prefix));
    metrics::describe(&page.lines().filter(is_new).collect::<Vec<_>>().join("\n"))
}

pub fn observe_docker_api(cluster: &Cluster) -> Facts {
    docker_api::observe_requests(cluster, REQUESTS)
}

/// Calls a function of `level_6.sh` on h1.
fn script(cluster: &Cluster, call: &str) -> anyhow::Result<String> {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compatibility/interfaces/level_6.sh");
    Ok(cluster.lab.run("h1", &["bash", "-ec", &format!(". \"$0\"; {call}"), file])?.success()?)
}
