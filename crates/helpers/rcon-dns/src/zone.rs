//! Names as they are looked up: a snapshot's networks compiled to tables, and what one container sees of them. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use rcon_netplan::dns::{DnsContainer, DnsNetwork, DnsSnapshot, parse_srv_name};

/// A network's names, ready to be looked up; shared by all containers on it.
#[derive(Debug)]
pub struct Zone {
    name: String,
    entries: HashMap<String, Entry>,
    names: HashMap<IpAddr, String>,
}

/// The records of one name, without duplicates.
#[derive(Debug, Default)]
struct Entry {
    addresses: Vec<IpAddr>,
    targets: Vec<SrvTarget>,
}

/// What an SRV record points at.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SrvTarget {
    /// The task's name followed by the network's.
    pub host: Arc<str>,
    /// The port that the task listens on.
    pub port: u16,
}

/// What one container may ask for.
#[derive(Debug, Default)]
pub struct View {
    zones: Vec<Arc<Zone>>,
    /// Who is asked for every other name, in this order; none on an internal network.
    pub upstreams: Vec<SocketAddr>,
    /// The upstreams that are queried from the container's namespace.
    pub(crate) inside: Vec<SocketAddr>,
    /// The file of that namespace.
    pub(crate) namespace: PathBuf,
}

impl Zone {
    /// Compiles a network.
    #[must_use]
    pub fn new(network: &DnsNetwork) -> Self {
        let mut zone = Self { name: normal(&network.name), entries: HashMap::new(), names: HashMap::new() };
        for host in &network.hosts {
            let Some(first) = host.names.first() else { continue };
            let qualified = host.names.iter().map(|name| format!("{}.{}", normal(name), zone.name));
            // Not every network's name can be part of a domain name.
            let mut candidates = qualified.chain(host.names.iter().map(|name| normal(name)));
            let full_name: Arc<str> = candidates.find(|name| fits_dns(name)).unwrap_or_else(|| normal(first)).into();
            for name in host.names.iter().map(|name| normal(name)) {
                if let Some((port, service)) = parse_srv_name(&name).filter(|_| !host.addresses.is_empty()) {
                    for owner in [&name, service] {
                        zone.entries.entry(owner.to_owned()).or_default().targets.push(SrvTarget { host: Arc::clone(&full_name), port });
                    }
                }
                zone.entries.entry(name).or_default().addresses.extend(&host.addresses);
            }
            for address in &host.addresses {
                zone.names.entry(*address).or_insert_with(|| full_name.to_string());
            }
        }
        for entry in zone.entries.values_mut() {
            entry.addresses.sort_unstable();
            entry.addresses.dedup();
            entry.targets.sort_unstable();
            entry.targets.dedup();
        }
        zone
    }
}

impl View {
    /// What `container` sees; `zones` are the compiled networks of the same snapshot.
    #[must_use]
    pub fn new(snapshot: &DnsSnapshot, container: &DnsContainer, zones: &BTreeMap<String, Arc<Zone>>) -> Self {
        Self {
            zones: container.networks.iter().filter_map(|key| zones.get(key)).map(Arc::clone).collect(),
            inside: container.inside.clone(),
            namespace: container.namespace.clone(),
            upstreams: snapshot.upstreams_of(container).to_vec(),
        }
    }

    /// The addresses of a name, of both families: as it is, or without its network's name.
    /// `None` for a name that is none of ours; empty for one without addresses.
    #[must_use]
    pub fn addresses(&self, name: &str) -> Option<&[IpAddr]> {
        self.entry(name).map(|entry| entry.addresses.as_slice())
    }

    /// The SRV records of a name, which is looked up as in [`View::addresses`].
    #[must_use]
    pub fn targets(&self, name: &str) -> Option<&[SrvTarget]> {
        self.entry(name).map(|entry| entry.targets.as_slice())
    }

    fn entry(&self, name: &str) -> Option<&Entry> {
        let name = normal(name);
        let exact = self.zones.iter().find_map(|zone| zone.entries.get(&name));
        exact.or_else(|| self.zones.iter().find_map(|zone| zone.entries.get(below(&name, &zone.name)?)))
    }

    /// The name of an address, as `web.backend`. `None` for an address that is none of ours.
    #[must_use]
    pub fn name(&self, address: IpAddr) -> Option<&str> {
        // Links come first, and are not what an address is called.
        self.zones.iter().rev().find_map(|zone| zone.names.get(&address)).map(String::as_str)
    }
}

/// Whether a name can be sent: labels of 1 to 63 bytes, and 253 in all (RFC 1035 §2.3.4).
fn fits_dns(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(|label| (1..=63).contains(&label.len()))
}

/// Lower case, without the dot at the end: names are compared so (RFC 4343 §3).
fn normal(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// `web` for `web.backend` below `backend`.
fn below<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    name.strip_suffix(domain)?.strip_suffix('.').filter(|rest| !rest.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcon_netplan::dns::DnsHost;

    fn host(names: &[&str], addresses: &[&str]) -> DnsHost {
        DnsHost {
            names: names.iter().map(|n| (*n).to_owned()).collect(),
            addresses: addresses.iter().map(|a| a.parse().unwrap()).collect(),
        }
    }

    fn view(networks: &[&str]) -> View {
        let table = [
            (
                "a",
                DnsNetwork {
                    name: "front".to_owned(),
                    hosts: vec![
                        host(&["web", "www", "0123456789ab"], &["10.0.0.2", "fd00::2"]),
                        host(&["api-1", "api"], &["10.0.0.3"]),
                        host(&["api-2", "api"], &["10.0.0.4"]),
                        host(&["My_App-1.2"], &["10.0.0.5"]),
                    ],
                },
            ),
            ("b", DnsNetwork { name: "back.end".to_owned(), hosts: vec![host(&["web"], &["10.0.1.2"]), host(&["db"], &["10.0.1.3"])] }),
        ];
        let snapshot = DnsSnapshot::default();
        let zones = table.iter().map(|(key, network)| ((*key).to_owned(), Arc::new(Zone::new(network)))).collect();
        let container = DnsContainer {
            namespace: "".into(),
            networks: networks.iter().map(|n| (*n).to_owned()).collect(),
            inside: Vec::new(),
            upstreams: None,
        };
        View::new(&snapshot, &container, &zones)
    }

    fn found(view: &View, name: &str) -> Option<Vec<String>> {
        view.addresses(name).map(|addresses| addresses.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn names_are_found_in_the_ways_people_write_them() {
        let view = view(&["a", "b"]);
        let web = Some(vec!["10.0.0.2".to_owned(), "fd00::2".to_owned()]);
        for name in ["web", "WEB", "web.", "www", "0123456789ab", "web.front", "Web.Front."] {
            assert_eq!(found(&view, name), web, "{name}");
        }
        assert_eq!(found(&view, "my_app-1.2"), Some(vec!["10.0.0.5".to_owned()]));
        assert_eq!(found(&view, "web.back.end"), Some(vec!["10.0.1.2".to_owned()]));
        assert_eq!(found(&view, "api").unwrap().len(), 2, "a name of several hosts");
    }

    #[test]
    fn other_names_are_none_of_ours() {
        let view = view(&["a", "b"]);
        for name in ["", ".", "we", "web2", "front", ".front", "web.example", "web.corp.example", "web.frontx", "webfront"] {
            assert_eq!(found(&view, name), None, "{name}");
        }
    }

    #[test]
    fn a_container_sees_its_own_networks_alone_and_the_first_one_counts() {
        assert_eq!(found(&view(&["a"]), "db"), None);
        assert_eq!(found(&view(&["b"]), "www"), None);
        assert_eq!(found(&view(&["b", "a"]), "web"), Some(vec!["10.0.1.2".to_owned()]));
        assert_eq!(found(&view(&["missing"]), "web"), None);
        assert_eq!(view(&["a"]).name("10.0.1.3".parse().unwrap()), None);
    }

    #[test]
    fn an_address_has_the_first_name_of_its_host() {
        let view = view(&["a", "b"]);
        assert_eq!(view.name("fd00::2".parse().unwrap()), Some("web.front"));
        assert_eq!(view.name("10.0.1.3".parse().unwrap()), Some("db.back.end"));
        assert_eq!(view.name("10.9.9.9".parse().unwrap()), None);
    }

    #[test]
    fn a_network_name_that_is_no_domain_is_left_out_of_reverse_lookups() {
        for name in ["n".repeat(64), "a..b".to_owned()] {
            let zone = Zone::new(&DnsNetwork { name, hosts: vec![host(&["web"], &["10.0.0.2"])] });
            assert_eq!(zone.names.values().collect::<Vec<_>>(), ["web"]);
        }
    }
}
