//! What `rcond dns` is told: a snapshot of every name that the containers of this host may ask for, and the few words that
//! `rcond` and it exchange over a unix socket.
//!
//! The snapshot is a JSON file that is replaced as a whole. `rcond dns` reads it when it starts and when it is told to, so it
//! answers on while `rcond` is away. The words are JSON, one a line: a [`DnsRequest`], then a [`DnsReply`].
//!
//! A running server is sent only what has changed, as a [`DnsUpdate`]. The file then lags, and is rewritten before a server is started.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use rcon_types::{ContainerId, difference::Difference};
use serde::{Deserialize, Serialize};

/// How many upstreams of a container are asked, in their order.
pub const MAX_UPSTREAMS: usize = 3;
/// The snapshot's file below the data directory.
pub const SNAPSHOT_FILE: &str = "dns/snapshot.json";
/// The socket's file below the run directory.
pub const SOCKET_FILE: &str = "dns.sock";

/// Every name on this host's networks, and who may ask for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsSnapshot {
    /// Counts the snapshots that were written; `rcond dns` tells which one it serves.
    pub revision: u64,
    /// The resolvers of the host.
    pub upstreams: Vec<SocketAddr>,
    /// The networks that containers of this host are on, by any unique key.
    pub networks: BTreeMap<String, DnsNetwork>,
    /// The containers of this host that have a network with names.
    pub containers: BTreeMap<ContainerId, DnsContainer>,
}

/// A network's names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsNetwork {
    /// Its name: `web` on the network `backend` is found as `web.backend`, too.
    pub name: String,
    /// Who is on it, on any host.
    pub hosts: Vec<DnsHost>,
}

/// One endpoint: a container, a task or a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsHost {
    /// Its names, the one that a reverse lookup gives first, then aliases and the short id. A name of several hosts gives
    /// the addresses of all. Case does not matter. A name made by [`srv_name`] also gives an SRV record that points at the first name.
    pub names: Vec<String>,
    /// Its addresses on the network, of either family.
    pub addresses: Vec<IpAddr>,
}

/// A container that asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsContainer {
    /// Its network namespace's file.
    pub namespace: PathBuf,
    /// Keys of [`DnsSnapshot::networks`]; where two have a name, the first one counts.
    pub networks: Vec<String>,
    /// The upstreams that are queried from its own namespace, through its routes and firewall. The others are queried from the host's.
    #[serde(default)]
    pub inside: Vec<SocketAddr>,
    /// Its own resolvers; empty asks none (`--internal`); absent asks those of the host.
    pub upstreams: Option<Vec<SocketAddr>>,
}

/// What changes from one snapshot to the next.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsUpdate {
    /// The revision that it applies to. The result has the next one.
    pub base_revision: u64,
    /// Networks that are new or different; `None` removes one.
    pub networks: BTreeMap<String, Option<DnsNetwork>>,
    /// The hosts that come and go on other networks, whose hosts are sorted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, Difference<DnsHost>>,
    /// Containers that are new or different, or may have a new namespace; `None` removes one.
    pub containers: BTreeMap<ContainerId, Option<DnsContainer>>,
}

/// What `rcond dns` is asked over its socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsRequest {
    /// Read the snapshot again; the reply comes when it is served.
    Reload,
    /// Say what is served.
    Status,
    /// Give the sockets to a successor, which is the one who asks. Answered with descriptors, not with a [`DnsReply`].
    HandOver,
    /// Apply the [`DnsUpdate`] on the next line; the reply comes when it is served.
    Update,
}

/// What it answers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsReply {
    /// The snapshot that is served.
    pub revision: u64,
    /// How many containers are served.
    pub containers: usize,
    /// Containers that are not, with the reason; tried again every few seconds.
    pub failed: BTreeMap<ContainerId, String>,
    /// Why the snapshot could not be read again; the one before is still served.
    pub error: Option<String>,
}

impl DnsUpdate {
    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.networks.is_empty() && self.hosts.is_empty() && self.containers.is_empty()
    }
}

impl DnsSnapshot {
    /// Whether an update is for this revision, and removes only hosts that are here.
    #[must_use]
    pub fn accepts(&self, update: &DnsUpdate) -> bool {
        let kept = |key: &String| self.networks.get(key).filter(|_| !update.networks.contains_key(key));
        update.base_revision == self.revision
            && update.hosts.iter().all(|(key, hosts)| kept(key).is_some_and(|network| hosts.fits(&network.hosts)))
    }

    /// Applies an update that it [accepts](DnsSnapshot::accepts).
    pub fn apply(&mut self, update: DnsUpdate) {
        self.revision = update.base_revision.wrapping_add(1);
        for (key, network) in update.networks {
            match network {
                Some(network) => self.networks.insert(key, network),
                None => self.networks.remove(&key),
            };
        }
        for (key, hosts) in update.hosts {
            if let Some(network) = self.networks.get_mut(&key) {
                hosts.apply(&mut network.hosts);
            }
        }
        for (id, container) in update.containers {
            match container {
                Some(container) => self.containers.insert(id, container),
                None => self.containers.remove(&id),
            };
        }
    }

    /// The resolvers that a container's unknown names go to, at most [`MAX_UPSTREAMS`].
    #[must_use]
    pub fn upstreams_of<'a>(&'a self, container: &'a DnsContainer) -> &'a [SocketAddr] {
        let all = container.upstreams.as_deref().unwrap_or(&self.upstreams);
        &all[..all.len().min(MAX_UPSTREAMS)]
    }
}

/// The name of the SRV records for one port of a service. The DNS server learns of ports only by such names.
#[must_use]
pub fn srv_name(port: u16, protocol: &str, service: &str) -> String {
    format!("_{port}._{protocol}.{service}")
}

/// The port and the service of a name made by [`srv_name`].
#[must_use]
pub fn parse_srv_name(name: &str) -> Option<(u16, &str)> {
    let (port, rest) = name.strip_prefix('_')?.split_once("._")?;
    Some((port.parse().ok()?, rest.split_once('.')?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_survives_its_file() {
        let id = ContainerId::from_bytes([7; 32]);
        let snapshot = DnsSnapshot {
            revision: 3,
            upstreams: vec!["127.0.0.53:53".parse().unwrap(), "[fd00::1]:53".parse().unwrap()],
            networks: BTreeMap::from([(
                "n1".to_owned(),
                DnsNetwork {
                    name: "backend".to_owned(),
                    hosts: vec![DnsHost { names: vec!["web".to_owned()], addresses: vec!["10.0.0.2".parse().unwrap()] }],
                },
            )]),
            containers: BTreeMap::from([(
                id,
                DnsContainer {
                    namespace: format!("/run/rcond/netns/{id}").into(),
                    networks: vec!["n1".to_owned()],
                    inside: vec!["10.0.0.53:53".parse().unwrap()],
                    upstreams: None,
                },
            )]),
        };
        let text = serde_json::to_string(&snapshot).unwrap();
        assert_eq!(serde_json::from_str::<DnsSnapshot>(&text).unwrap(), snapshot);
    }

    #[test]
    fn a_container_asks_its_own_resolvers_those_of_the_host_or_none() {
        let mut snapshot = DnsSnapshot { upstreams: vec!["10.0.0.1:53".parse().unwrap(); 5], ..DnsSnapshot::default() };
        let mut container = DnsContainer { namespace: PathBuf::new(), networks: vec![], inside: vec![], upstreams: None };
        assert_eq!(snapshot.upstreams_of(&container).len(), MAX_UPSTREAMS);
        container.upstreams = Some(vec![]);
        assert!(snapshot.upstreams_of(&container).is_empty());
        snapshot.upstreams.clear();
        container.upstreams = Some(vec!["10.0.0.9:53".parse().unwrap()]);
        assert_eq!(snapshot.upstreams_of(&container), ["10.0.0.9:53".parse::<SocketAddr>().unwrap()]);
    }

    #[test]
    fn an_srv_name_carries_its_port_and_service() {
        assert_eq!(parse_srv_name(&srv_name(53, "udp", "dns.cache")), Some((53, "dns.cache")));
        for other in ["web", "_http._tcp.web", "_80.tcp.web", "_80._tcp", "_65536._tcp.web"] {
            assert_eq!(parse_srv_name(other), None, "{other}");
        }
    }

    #[test]
    fn the_words_are_one_line_each() {
        assert_eq!(serde_json::to_string(&DnsRequest::Reload).unwrap(), r#""reload""#);
        assert_eq!(serde_json::from_str::<DnsRequest>(r#""hand_over""#).unwrap(), DnsRequest::HandOver);
    }
}
