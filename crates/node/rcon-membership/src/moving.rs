//! A host that gets another address, as DHCP may give it one: which one counts from then on. Pure.
//!
//! An address of this host is followed on its interface. One that the host never had, as that of a router in front of it, follows the
//! advertised name, or else stays.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use rcon_proto::{convert, encryption::public_address};
use rcon_session::address::Interfaces;

use crate::settings::NodeSettings;

/// For how long after a move a still newer address is taken instead. Between the removal of an address and the arrival of its
/// replacement, the node may have moved to an alias.
const UNSETTLED: Duration = Duration::from_secs(120);

/// What has been seen of the host's addresses.
#[derive(Debug, Default)]
pub struct History {
    /// Each address with its interface, and when it appeared. One that is gone stays for as long as the settings have it.
    seen: BTreeMap<IpAddr, (String, Instant)>,
    /// The addresses in use that may be mere aliases, each with when the node moved there, and the address that it had lost.
    /// A move from before a restart has no time.
    stopgaps: BTreeMap<IpAddr, (Option<Instant>, IpAddr)>,
}

impl History {
    /// Goes on from [`History::lost`] of an earlier process.
    pub(crate) fn resume(lost: BTreeMap<IpAddr, IpAddr>) -> Self {
        Self { stopgaps: lost.into_iter().map(|(alias, lost)| (alias, (None, lost))).collect(), ..Self::default() }
    }

    /// For each address in use that may be an alias, the lost one to return to.
    pub(crate) fn lost(&self) -> BTreeMap<IpAddr, IpAddr> {
        self.stopgaps.iter().map(|(alias, (_, lost))| (*alias, *lost)).collect()
    }

    /// The settings with each address that the host has lost replaced by the newest one of its interface and family; among equally new
    /// ones, by the one with the longest common prefix. A private address is never replaced by a public one that was there already.
    pub fn follow(&mut self, settings: &NodeSettings, interfaces: &Interfaces, now: Instant) -> NodeSettings {
        let used = [settings.interface_address(), settings.advertised.ip(), settings.listen.ip()];
        let is_first_look = self.seen.is_empty();
        self.seen.retain(|address, _| used.contains(address) || has(interfaces, *address));
        self.stopgaps.retain(|address, _| used.contains(address));
        if let Some(name) = &settings.interface {
            self.seen.entry(used[0]).or_insert((name.clone(), now));
        }
        for (name, addresses) in interfaces {
            for address in addresses {
                self.seen.entry(*address).or_insert((String::new(), now)).0.clone_from(name);
            }
        }
        let new = used.map(|old| self.replacement(old, interfaces).unwrap_or(old));
        for (old, new) in used.into_iter().zip(new).filter(|(old, new)| old != new && !has(interfaces, *old)) {
            if is_first_look || self.seen.get(&new).is_some_and(|(_, appeared)| *appeared < now) {
                self.stopgaps.insert(new, (Some(now), old));
            }
            self.seen.remove(&old);
        }
        let mut moved = settings.clone();
        *moved.local_address.as_mut().unwrap_or(&mut moved.data_address) = new[0];
        moved.advertised.set_ip(new[1]);
        moved.listen.set_ip(new[2]);
        moved.interface = self.seen.get(&new[0]).map(|(name, _)| name.clone());
        moved
    }

    fn replacement(&self, old: IpAddr, interfaces: &Interfaces) -> Option<IpAddr> {
        let stopgap = self.stopgaps.get(&old);
        if let Some((_, lost)) = stopgap.filter(|(_, lost)| has(interfaces, *lost)) {
            return Some(*lost);
        }
        let appeared = |address: &IpAddr| self.seen.get(address).map(|(_, at)| *at);
        let is_public = |address: IpAddr| public_address(&convert::ip_bytes(address)).is_some();
        let fits = |new: &IpAddr| new.is_ipv4() == old.is_ipv4() && (is_public(old) || !is_public(*new) || appeared(new) > appeared(&old));
        let candidates = interfaces.get(&self.seen.get(&old)?.0)?.iter().copied().filter(fits);
        let best = candidates.max_by_key(|address| (appeared(address), (bits(*address) ^ bits(old)).leading_zeros()))?;
        let is_awaited =
            stopgap.and_then(|(taken, _)| *taken).zip(appeared(&best)).is_some_and(|(taken, at)| taken < at && at < taken + UNSETTLED);
        (!has(interfaces, old) || is_awaited).then_some(best)
    }
}

/// The settings after the advertised name has resolved to `found`. A stale name never takes the node off an address of its own host.
#[must_use]
pub fn follow_name(settings: &NodeSettings, found: &[IpAddr], interfaces: &Interfaces) -> NodeSettings {
    let (old, mut moved) = (settings.advertised.ip(), settings.clone());
    let is_mapped = old != settings.interface_address() && !has(interfaces, old);
    let fits = |new: &&IpAddr| new.is_ipv4() == old.is_ipv4() && !new.is_loopback() && !new.is_unspecified();
    let new = found.iter().filter(fits).find(|new| is_mapped != has(interfaces, **new));
    let Some(&new) = new.filter(|_| !found.contains(&old)) else { return moved };
    moved.advertised.set_ip(new);
    if settings.data_address == old {
        moved.data_address = new;
    }
    if settings.listen.ip() == old {
        moved.listen.set_ip(new);
    }
    moved
}

/// Whether an interface has the address.
pub fn has(interfaces: &Interfaces, address: IpAddr) -> bool {
    interfaces.values().any(|addresses| addresses.contains(&address))
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(v4) => v4.to_bits().into(),
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(entries: &[(&str, &[&str])]) -> Interfaces {
        entries.iter().map(|(name, list)| ((*name).to_owned(), list.iter().map(|a| a.parse().unwrap()).collect())).collect()
    }

    fn settings(advertised: &str, data: &str) -> NodeSettings {
        NodeSettings {
            advertised: advertised.parse().unwrap(),
            name: None,
            listen: "0.0.0.0:2377".parse().unwrap(),
            data_address: data.parse().unwrap(),
            local_address: None,
            managers: Vec::new(),
            interface: None,
        }
    }

    /// The settings after `eth0` has had each of these lists of addresses, a minute apart.
    fn after(mut settings: NodeSettings, lists: &[&[&str]]) -> NodeSettings {
        let (mut history, start) = (History::default(), Instant::now());
        for (minute, list) in (0..).zip(lists) {
            settings =
                history.follow(&settings, &host(&[("eth0", list), ("eth1", &["192.168.0.1"])]), start + Duration::from_secs(60 * minute));
        }
        settings
    }

    #[test]
    fn a_replaced_address_is_followed_whatever_else_its_interface_has() {
        let (old, alias, new) = ("10.0.0.17", "10.0.0.18", "10.0.0.99");
        let cases: [(&[&[&str]], &str); 11] = [
            (&[&[old, alias], &[alias], &[alias], &[alias], &[alias], &[alias, old]], old),
            (&[&[old, "203.0.113.1"], &["203.0.113.1"]], old),
            (&[&[old, "fd00::17"], &[new, "fd00::23"]], new),
            (&[&[old], &[]], old),
            (&[&[old], &[old, new]], old),
            (&[&[old, alias], &[alias, new]], new),
            (&[&[old, alias], &[old, alias, new], &[alias, new]], new),
            (&[&[old, alias], &[alias], &[alias, new]], new),
            (&[&[old, alias], &[alias], &[alias, old]], old),
            (&[&[old], &[new], &[new, alias]], new),
            (&[&[old], &[new, "172.16.0.1"]], new),
        ];
        for (lists, expected) in cases {
            let moved = after(settings("10.0.0.17:2377", old), lists);
            assert_eq!([moved.data_address, moved.advertised.ip()].map(|ip| ip.to_string()), [expected; 2], "{lists:?}");
        }
    }

    #[test]
    fn an_address_that_was_replaced_while_the_daemon_was_down_is_followed() {
        let stored = after(settings("10.0.0.17:2377", "10.0.0.17"), &[&["10.0.0.17"]]);
        assert_eq!(after(stored.clone(), &[&["10.0.0.99", "172.16.0.1"]]).advertised.to_string(), "10.0.0.99:2377");
        for lease in ["10.0.0.17", "10.0.0.99"] {
            assert_eq!(after(stored.clone(), &[&["10.0.0.18"], &["10.0.0.18", lease]]).data_address.to_string(), lease);
        }
    }

    #[test]
    fn an_address_that_only_others_know_stays() {
        let after = after(settings("203.0.113.1:99", "10.0.0.17"), &[&["10.0.0.17"], &["10.0.0.23"]]);
        assert_eq!((after.advertised.to_string(), after.data_address.to_string()), ("203.0.113.1:99".into(), "10.0.0.23".into()));
    }

    #[test]
    fn a_public_address_follows_the_name_and_a_stale_name_moves_nothing() {
        let (interfaces, found) = (host(&[("eth0", &["10.0.0.17"])]), ["203.0.113.2".parse().unwrap()]);
        let own = settings("10.0.0.17:99", "10.0.0.17");
        assert_eq!(follow_name(&own, &found, &interfaces), own);
        let mapped = NodeSettings { local_address: Some(own.data_address), ..settings("203.0.113.1:99", "203.0.113.1") };
        assert_eq!(follow_name(&mapped, &[], &interfaces), mapped);
        let moved = follow_name(&mapped, &found, &interfaces);
        assert_eq!((moved.advertised.ip(), moved.data_address, moved.interface_address()), (found[0], found[0], own.data_address));
    }

    #[test]
    fn a_node_returns_from_an_alias_also_after_a_restart() {
        let (old, alias) = ("10.0.0.17", "10.0.0.18");
        let (mut history, mut now) = (History::default(), settings("10.0.0.17:2377", old));
        for (list, expected) in
            [(&[old, alias][..], old), (&[alias], alias), (&[alias, "10.0.0.19"], alias), (&[alias, old], old), (&[alias, old], old)]
        {
            history = History::resume(history.lost());
            now = history.follow(&now, &host(&[("eth0", list)]), Instant::now());
            assert_eq!(now.data_address.to_string(), expected, "{list:?}");
        }
        assert!(history.lost().is_empty());
    }
}
