//! What happens to a host's network behind rcon's back: a person with `ip` and `nft`, a restarted container, a crash in the middle.

use proptest::prelude::*;
use rcon_netplan::{
    Namespace,
    kernel::{Link, LinkKind, Route, Table},
    names,
};
use rcon_types::MacAddr;

use super::model::{Model, links};

/// One thing that goes wrong, and with which interface or namespace, by number.
#[derive(Debug, Clone, Copy)]
pub struct Damage {
    what: What,
    whom: usize,
}

#[derive(Debug, Clone, Copy)]
enum What {
    LinkDeleted,
    LinkReplaced,
    LinkDown,
    MtuChanged,
    MacChanged,
    AddressLost,
    AddressAdded,
    NeighboursLost,
    NeighbourAdded,
    PortDetached,
    PortLearns,
    StationsLost,
    StationAdded,
    TunnelStationsLost,
    TunnelStationAdded,
    SettingsChanged,
    RoutesLost,
    RouteAdded,
    TableDamaged,
    TableLost,
    ElementsLost,
    PortsLost,
    MembersLost,
    NamespaceLost,
    RedirectLost,
}

use What::*;

const ALL: [What; 25] = [
    LinkDeleted,
    LinkReplaced,
    LinkDown,
    MtuChanged,
    MacChanged,
    AddressLost,
    AddressAdded,
    NeighboursLost,
    NeighbourAdded,
    PortDetached,
    PortLearns,
    StationsLost,
    StationAdded,
    TunnelStationsLost,
    TunnelStationAdded,
    SettingsChanged,
    RoutesLost,
    RouteAdded,
    TableDamaged,
    TableLost,
    ElementsLost,
    PortsLost,
    MembersLost,
    NamespaceLost,
    RedirectLost,
];

const STRAY: MacAddr = MacAddr([2, 0, 0, 0, 0, 0x66]);

pub fn any_damages() -> impl Strategy<Value = Vec<Damage>> {
    prop::collection::vec((prop::sample::select(&ALL[..]), 0_usize..64).prop_map(|(what, whom)| Damage { what, whom }), 0..6)
}

impl Damage {
    pub fn inflict(self, kernel: &mut Model) {
        let links = links(&kernel.state);
        if !links.is_empty() {
            let (namespace, name) = &links[self.whom % links.len()];
            self.harm_link(kernel, *namespace, name);
        }
        let namespaces: Vec<Namespace> = kernel.state.namespaces.keys().copied().collect();
        self.harm_namespace(kernel, namespaces[self.whom % namespaces.len()]);
    }

    fn harm_link(self, kernel: &mut Model, namespace: Namespace, name: &str) {
        match self.what {
            LinkDeleted => return kernel.delete_link(namespace, name),
            // What a container calls its interfaces is its own business: one in the way of ours is an error that names it.
            LinkReplaced if matches!(namespace, Namespace::Container(_)) => return,
            // So is what the host calls its own, but for the names that only we give.
            LinkReplaced if namespace == Namespace::Host && name != names::HOST_LINK && !names::is_container_port(name) => return,
            LinkReplaced => {
                kernel.delete_link(namespace, name);
                kernel.state.namespace_mut(namespace).links.insert(name.to_owned(), Link::new(LinkKind::Foreign, 1500));
                return;
            }
            LinkDown => return kernel.set_up(namespace, name, false).unwrap(),
            _ => {}
        }
        let Some(link) = kernel.state.namespace_mut(namespace).links.get_mut(name) else { return };
        match (self.what, &mut link.port) {
            (MtuChanged, _) => link.mtu = 1234,
            (MacChanged, _) => link.mac = Some(STRAY),
            (AddressLost, _) => drop(link.addresses.pop_first()),
            (AddressAdded, _) => drop(link.addresses.insert("198.51.100.7/24".parse().unwrap())),
            (NeighboursLost, _) => link.neighbours.clear(),
            (NeighbourAdded, _) => drop(link.neighbours.insert([10, 0, 0, 2].into(), STRAY)),
            (PortDetached, port) => *port = None,
            (PortLearns, Some(port)) => (port.learning, port.locked) = (true, false),
            (StationsLost, Some(port)) => port.stations.clear(),
            (StationAdded, Some(port)) => drop(port.stations.insert(STRAY)),
            (TunnelStationsLost, _) => link.tunnel_stations.clear(),
            (TunnelStationAdded, _) if matches!(link.kind, LinkKind::Vxlan { .. }) => {
                link.tunnel_stations.insert((STRAY, [198, 51, 100, 9].into()));
            }
            (SettingsChanged, _) => link.sysctls.values_mut().for_each(|value| *value = "7".into()),
            _ => {}
        }
    }

    fn harm_namespace(self, kernel: &mut Model, namespace: Namespace) {
        if matches!(self.what, NamespaceLost) && namespace != Namespace::Host {
            return kernel.delete_namespace(namespace);
        }
        let state = kernel.state.namespace_mut(namespace);
        match self.what {
            SettingsChanged => state.sysctls.values_mut().for_each(|value| *value = "7".into()),
            RoutesLost => state.routes.clear(),
            RouteAdded if state.links.get(names::OVERLAY_LINK).is_some_and(|link| link.up) => {
                let destination = "203.0.113.0/24".parse().unwrap();
                state.routes.insert(Route { destination, gateway: None, link: names::OVERLAY_LINK.into() });
            }
            // What an observer says of a table that is not what was loaded.
            TableDamaged => state.tables.values_mut().for_each(|table| *table = Table::default()),
            TableLost => state.tables.clear(),
            ElementsLost => state.tables.values_mut().flat_map(|table| table.sets.values_mut()).for_each(|set| set.clear()),
            PortsLost => state.tables.values_mut().for_each(|table| _ = table.redirects.pop_first()),
            MembersLost => state.tables.values_mut().for_each(|table| _ = table.members.pop_first()),
            RedirectLost => state.redirects_dns = false,
            _ => {}
        }
    }
}
