//! A host that gets another address, as DHCP may give it one: which one counts from then on. Pure.
//!
//! Only what was found on this host is followed. An address that people gave and that the host never had, as that of a router in front of
//! it, stays.

use std::net::{IpAddr, SocketAddr};

use crate::{cluster::settings::NodeSettings, session::address::Interfaces};

/// The settings as they are after what the interfaces say; `None` where nothing has changed, or where it is not clear to what.
#[must_use]
pub fn moved(settings: &NodeSettings, interfaces: &Interfaces) -> Option<NodeSettings> {
    let old = settings.interface_address();
    let here = interfaces.iter().find(|(_, addresses)| addresses.contains(&old)).map(|(name, _)| name);
    if let Some(name) = here {
        let known = settings.interface.as_ref() == Some(name);
        return (!known).then(|| NodeSettings { interface: Some(name.clone()), ..settings.clone() });
    }
    let candidates: Vec<IpAddr> =
        interfaces.get(settings.interface.as_ref()?)?.iter().copied().filter(|address| address.is_ipv4() == old.is_ipv4()).collect();
    let [new] = candidates[..] else { return None };
    let follow = |address: SocketAddr| if address.ip() == old { SocketAddr::new(new, address.port()) } else { address };
    let moved = NodeSettings { advertised: follow(settings.advertised), ..settings.clone() };
    Some(match settings.local_address {
        Some(_) => NodeSettings { local_address: Some(new), ..moved },
        None => NodeSettings { data_address: new, ..moved },
    })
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
            listen: "0.0.0.0:2377".parse().unwrap(),
            data_address: data.parse().unwrap(),
            local_address: None,
            managers: Vec::new(),
            interface: None,
        }
    }

    #[test]
    fn a_host_is_followed_to_the_other_address_of_its_interface() {
        let before = host(&[("eth0", &["10.0.0.17", "fd00::17"]), ("eth1", &["192.168.0.1"])]);
        let known = moved(&settings("10.0.0.17:2377", "10.0.0.17"), &before).unwrap();
        assert_eq!(known.interface.as_deref(), Some("eth0"));
        assert_eq!(moved(&known, &before), None, "nothing has changed");
        let after = moved(&known, &host(&[("eth0", &["10.0.0.23", "fd00::23"]), ("eth1", &["192.168.0.1"])])).unwrap();
        assert_eq!((after.data_address.to_string(), after.advertised.to_string()), ("10.0.0.23".into(), "10.0.0.23:2377".into()));
        for unclear in [host(&[("eth1", &["192.168.0.1"])]), host(&[("eth0", &[])]), host(&[("eth0", &["10.0.0.2", "10.0.0.3"])])] {
            assert_eq!(moved(&known, &unclear), None, "{unclear:?}");
        }
    }

    #[test]
    fn an_address_that_only_others_know_stays() {
        let known = moved(&settings("203.0.113.1:99", "10.0.0.17"), &host(&[("eth0", &["10.0.0.17"])])).unwrap();
        let after = moved(&known, &host(&[("eth0", &["10.0.0.23"])])).unwrap();
        assert_eq!((after.advertised.to_string(), after.data_address.to_string()), ("203.0.113.1:99".into(), "10.0.0.23".into()));
    }
}
