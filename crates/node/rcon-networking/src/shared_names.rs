//! Names that depend on other entries of the same network: those of containers on down nodes, and links. Pure.

use std::collections::BTreeSet;

use rcon_netplan::dns::{DnsHost, DnsNetwork};

use crate::name_settings::Link;

/// Adds the containers of down nodes, without the names that a live host also has.
///
/// A name with no live holder still resolves: a node is also down when only its daemon or its way to the managers has failed.
pub(super) fn add_down_hosts(hosts: &mut Vec<DnsHost>, mut down: Vec<DnsHost>) {
    if down.is_empty() {
        return;
    }
    let live = hosts.iter().filter(|host| !host.addresses.is_empty());
    let live: BTreeSet<String> = live.flat_map(|host| &host.names).map(|name| name.to_ascii_lowercase()).collect();
    for host in &mut down {
        host.names.retain(|name| !live.contains(&name.to_ascii_lowercase()));
    }
    hosts.append(&mut down);
}

/// The aliases that `links` add to a network for one container; `None` if no target is on it.
pub(super) fn link_aliases<'link>(network: &DnsNetwork, links: impl Iterator<Item = &'link Link>) -> Option<DnsNetwork> {
    let called = |wanted: &str| -> Vec<&DnsHost> {
        network.hosts.iter().filter(|host| host.names.iter().any(|name| name.eq_ignore_ascii_case(wanted))).collect()
    };
    let mut hosts = Vec::new();
    for link in links {
        let mut targets = called(&link.name);
        if let (true, Some(renamed)) = (targets.is_empty(), link.container) {
            targets = called(&renamed.short());
        }
        hosts.extend(targets.into_iter().map(|target| DnsHost { names: vec![link.alias.clone()], addresses: target.addresses.clone() }));
    }
    (!hosts.is_empty()).then(|| DnsNetwork { name: network.name.clone(), hosts })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(names: &[&str], last: u8) -> DnsHost {
        DnsHost { names: names.iter().map(|name| (*name).to_owned()).collect(), addresses: vec![[10, 0, 0, last].into()] }
    }

    #[test]
    fn a_down_node_keeps_only_the_names_that_nobody_else_has() {
        let mut hosts = vec![host(&["one", "pool"], 1)];
        add_down_hosts(&mut hosts, vec![host(&["two", "Pool"], 2)]);
        assert_eq!(hosts, [host(&["one", "pool"], 1), host(&["two"], 2)]);
    }

    #[test]
    fn a_link_follows_whoever_has_the_name() {
        let network = DnsNetwork { name: "front".into(), hosts: vec![host(&["db"], 1), host(&["other", "db"], 2), host(&["web"], 3)] };
        let links = ["db:store", "absent:nothing"].map(|text| Link::parse(text).unwrap());
        assert_eq!(link_aliases(&network, links.iter()).unwrap().hosts, [host(&["store"], 1), host(&["store"], 2)]);
        assert_eq!(link_aliases(&network, links[1..].iter()), None);
    }
}
