//! Names as they are looked up: a snapshot's networks compiled to tables, and what one container sees of them. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use rcon_netplan::dns::{DnsContainer, DnsHost, DnsNetwork, DnsSnapshot, parse_srv_name};
use rcon_types::difference::Difference;

use crate::limits::MAX_CHANGED_RECORDS;

/// A network's names, ready to be looked up; shared by all containers on it.
#[derive(Debug, Clone)]
pub struct Zone {
    name: String,
    /// Shared with the zones that this one was updated from.
    compiled: Arc<Records>,
    /// What has changed since. An entry without holders, and an address without a name, were removed.
    changed_entries: HashMap<Arc<str>, Arc<Entry>>,
    changed_names: HashMap<IpAddr, Option<Arc<str>>>,
}

/// The records of some hosts.
#[derive(Debug, Default)]
struct Records {
    entries: HashMap<String, Entry>,
    names: HashMap<IpAddr, Arc<str>>,
    /// The name of such an address depends on the order of the hosts.
    has_shared_address: bool,
}

/// The records of one name, sorted. Each is there as often as hosts give it, so that it stays until the last of them has gone.
#[derive(Debug, Clone, Default)]
struct Entry {
    /// How often hosts have the name.
    holders: usize,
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
        let name = normal(&network.name);
        let compiled = Arc::new(Records::new(&name, &network.hosts));
        Self { name, compiled, changed_entries: HashMap::new(), changed_names: HashMap::new() }
    }

    /// The zone after some of its hosts have gone and others have come. `None` if it has to be compiled again.
    pub(crate) fn updated(&self, hosts: &Difference<DnsHost>) -> Option<Self> {
        if self.compiled.has_shared_address || self.changed_entries.len() + self.changed_names.len() + hosts.len() > MAX_CHANGED_RECORDS {
            return None;
        }
        let mut zone = self.clone();
        let [mut removed, mut added] = [&hosts.removed, &hosts.added].map(|hosts| Records::new(&self.name, hosts));
        zone.changed_names.extend(removed.names.keys().map(|address| (*address, None)));
        if added.has_shared_address || added.names.keys().any(|address| zone.name_of(*address).is_some()) {
            return None;
        }
        zone.changed_names.extend(added.names.drain().map(|(address, name)| (address, Some(name))));
        let names: BTreeSet<String> = removed.entries.keys().chain(added.entries.keys()).cloned().collect();
        for name in names {
            let [gone, new] = [&mut removed, &mut added].map(|records| records.entries.remove(&name).unwrap_or_default());
            let mut entry = self.entry(&name).cloned().unwrap_or_default();
            entry.holders = entry.holders.checked_sub(gone.holders)? + new.holders;
            Difference { removed: gone.addresses, added: new.addresses }.apply(&mut entry.addresses);
            Difference { removed: gone.targets, added: new.targets }.apply(&mut entry.targets);
            zone.changed_entries.insert(name.into(), Arc::new(entry));
        }
        Some(zone)
    }

    fn entry(&self, name: &str) -> Option<&Entry> {
        self.changed_entries.get(name).map(Arc::as_ref).or_else(|| self.compiled.entries.get(name)).filter(|entry| entry.holders > 0)
    }

    fn name_of(&self, address: IpAddr) -> Option<&str> {
        match self.changed_names.get(&address) {
            Some(changed) => changed.as_deref(),
            None => self.compiled.names.get(&address).map(Arc::as_ref),
        }
    }
}

impl Records {
    fn new(network: &str, hosts: &[DnsHost]) -> Self {
        let mut records = Self::default();
        for host in hosts {
            let Some(first) = host.names.first() else { continue };
            let qualified = host.names.iter().map(|name| format!("{}.{network}", normal(name)));
            // Not every network's name can be part of a domain name.
            let mut candidates = qualified.chain(host.names.iter().map(|name| normal(name)));
            let full_name: Arc<str> = candidates.find(|name| fits_dns(name)).unwrap_or_else(|| normal(first)).into();
            for name in host.names.iter().map(|name| normal(name)) {
                if let Some((port, service)) = parse_srv_name(&name).filter(|_| !host.addresses.is_empty()) {
                    for owner in [&name, service] {
                        records.hold(owner.to_owned()).targets.push(SrvTarget { host: Arc::clone(&full_name), port });
                    }
                }
                records.hold(name).addresses.extend(&host.addresses);
            }
            for address in &host.addresses {
                records.has_shared_address |= records.names.contains_key(address);
                records.names.entry(*address).or_insert_with(|| Arc::clone(&full_name));
            }
        }
        for entry in records.entries.values_mut() {
            entry.addresses.sort_unstable();
            entry.targets.sort_unstable();
        }
        records
    }

    fn hold(&mut self, name: String) -> &mut Entry {
        let entry = self.entries.entry(name).or_default();
        entry.holders += 1;
        entry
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
    /// `None` for a name that is none of ours; empty for one without addresses. They are sorted, and may repeat.
    #[must_use]
    pub fn addresses(&self, name: &str) -> Option<&[IpAddr]> {
        self.entry(name, |_| true).map(|entry| entry.addresses.as_slice())
    }

    /// The SRV records of a name, which is looked up as in [`View::addresses`]. A zone that gives it only addresses hides none.
    #[must_use]
    pub fn targets(&self, name: &str) -> Option<&[SrvTarget]> {
        let entry = self.entry(name, |entry| !entry.targets.is_empty()).or_else(|| self.entry(name, |_| true));
        entry.map(|entry| entry.targets.as_slice())
    }

    fn entry(&self, name: &str, counts: fn(&Entry) -> bool) -> Option<&Entry> {
        let name = normal(name);
        let exact = self.zones.iter().filter_map(|zone| zone.entry(&name));
        exact.chain(self.zones.iter().filter_map(|zone| zone.entry(below(&name, &zone.name)?))).find(|entry| counts(entry))
    }

    /// The name of an address, as `web.backend`. `None` for an address that is none of ours.
    #[must_use]
    pub fn name(&self, address: IpAddr) -> Option<&str> {
        // Links come first, and are not what an address is called.
        self.zones.iter().rev().find_map(|zone| zone.name_of(address))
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
    use proptest::{collection::vec, prelude::*, sample::select};

    const NAMES: [&str; 6] = ["web", "WEB", "db", "tasks.web", "_80._tcp.web", "_80._udp.web"];

    proptest! {
        #[test]
        fn an_updated_zone_answers_as_a_compiled_one(rounds in vec((0_usize..4, vec(select(NAMES.to_vec()), 0..4), vec(0_u8..24, 0..3)), 1..40)) {
            let address = |last: u8| IpAddr::from([10, 0, 0, last]);
            let mut network = DnsNetwork { name: "front".to_owned(), hosts: vec![DnsHost::default(); 4] };
            let mut zone = Zone::new(&network);
            for (replaced, names, addresses) in rounds {
                let old = network.hosts.clone();
                network.hosts[replaced] = DnsHost { addresses: addresses.into_iter().map(address).collect(), ..host(&names, &[]) };
                network.hosts.sort();
                let whole = Zone::new(&network);
                let updated = zone.updated(&Difference::between(&old, &network.hosts));
                prop_assert!(updated.is_some() || zone.compiled.has_shared_address || whole.compiled.has_shared_address);
                zone = updated.unwrap_or_else(|| whole.clone());
                let [one, other] = [zone.clone(), whole].map(|zone| View { zones: vec![Arc::new(zone)], ..View::default() });
                for name in NAMES {
                    prop_assert_eq!((one.addresses(name), one.targets(name)), (other.addresses(name), other.targets(name)));
                }
                prop_assert!((0..24).map(address).all(|address| one.name(address) == other.name(address)));
            }
        }
    }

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
    fn a_tasks_own_name_hides_the_vip_but_not_the_srv_records() {
        let own = vec![host(&["web"], &["10.0.0.3"])];
        let all = vec![host(&["web"], &["10.0.0.2"]), host(&["web.1.a", "_80._tcp.web"], &["10.0.0.3"])];
        let zones = [own, all].map(|hosts| Arc::new(Zone::new(&DnsNetwork { name: "front".to_owned(), hosts })));
        let view = View { zones: zones.into(), ..View::default() };
        for name in ["web", "web.front"] {
            assert_eq!((found(&view, name), view.targets(name).unwrap().len()), (Some(vec!["10.0.0.3".to_owned()]), 1));
        }
        assert_eq!(view.name("10.0.0.3".parse().unwrap()), Some("web.1.a.front"));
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
            assert_eq!(zone.compiled.names.values().map(Arc::as_ref).collect::<Vec<_>>(), ["web"]);
        }
    }
}
