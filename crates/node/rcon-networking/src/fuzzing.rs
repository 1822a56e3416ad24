//! What `fuzz/` may ask of a node: to follow assignments that no manager would send.

use std::path::PathBuf;

use rcon_netplan::{EncryptedBackend, HostFacts, KernelState, LinkAddresses, Wanted, plan};
use rcon_proto::v1::{Assignments, AssignmentsDelta};
use rcon_session::ledger::Ledger;
use rcon_types::{ContainerId, EndpointId, NetworkId};

use crate::{
    attachments::{Attached, ContainerNetworks, Requested, Table},
    cni::{self, Conflist, Wishes},
    desired::{desired, unheld},
    local::LocalTable,
    name_settings::Resolvers,
    names,
    plugin::wire::Agreed,
};

/// Takes a full set and a change into a ledger, and plans the host's network that follows from them.
pub fn follow(full: Assignments, delta: AssignmentsDelta) {
    let Ok(ledger) = Ledger::open(PathBuf::from("/nonexistent/ledger")) else { return };
    let _ = ledger.take_full(full);
    let _ = ledger.take_delta(delta);
    let set = ledger.current();
    let table = holding_everything(&set);
    let _ = unheld(&set, &table);
    let _ = names::snapshot(&set, &table, &LocalTable::new(), &Resolvers::default(), |_| PathBuf::new());
    for backend in [EncryptedBackend::Kernel, EncryptedBackend::Userspace] {
        let desired = desired(&set, &table, &LocalTable::new(), backend);
        let facts = HostFacts {
            link: LinkAddresses::candidate(0),
            hears_routers: Default::default(),
            forwarding: Default::default(),
            tracking: Default::default(),
            firewall: Default::default(),
        };
        let wanted = Wanted::of(&desired.network, &facts);
        let _ = plan(&wanted, &KernelState::default());
        let _ = plan(&wanted, &wanted.state);
    }
}

/// Reads the host's `resolv.conf`.
pub fn resolv_conf(text: &str) {
    let _ = Resolvers::parse(text, |_| Some(1));
}

/// Reads a list of CNI plugins, and what they say that they have made.
pub fn cni(list: &str, result: &str) {
    if let Ok(list) = Conflist::parse(list) {
        let made = serde_json::from_str(result).ok();
        (0..list.len()).for_each(|plugin| drop(list.config(plugin, &Wishes::new(), made.as_ref())));
    }
    let Ok(result) = serde_json::from_str(result) else { return };
    if let Ok(lease) = cni::lease(&result, "eth0") {
        assert_eq!(lease.addresses.len(), lease.plugged.len());
        assert!(lease.addresses.len() <= 2);
    }
}

/// Reads a network plugin's answers to `CreateEndpoint` and `Join`.
pub fn network_plugin(created: &[u8], joined: &[u8]) {
    let (Ok(created), Ok(joined)) = (rcon_types::go_json::from_slice(created), rcon_types::go_json::from_slice(joined)) else { return };
    if let Ok(agreed) = Agreed::default().complete(&created, &joined) {
        assert!(agreed.addresses.len() <= 2);
    }
}

/// As if a container held each endpoint of this node.
fn holding_everything(set: &Assignments) -> Table {
    let mut table = std::collections::BTreeMap::new();
    let endpoints = set.networks.iter().flat_map(|network| &network.endpoints);
    for (number, endpoint) in (0_u8..4).cycle().zip(endpoints) {
        let (Ok(endpoint_id), Ok(network_id)) = (EndpointId::from_slice(&endpoint.id), NetworkId::from_slice(&endpoint.network_id)) else {
            continue;
        };
        let Ok(name) = "one".parse() else { continue };
        let networks = table.entry(ContainerId::from_bytes([number; 32])).or_insert(ContainerNetworks {
            name,
            attached: Vec::new(),
            ports: Vec::new(),
            shared: false,
            names: Default::default(),
            asks: true,
            policy: None,
        });
        let request = Requested::default();
        let interface = u8::try_from(networks.attached.len()).unwrap_or(u8::MAX);
        networks.attached.push(Attached {
            network_id,
            network_name: String::new(),
            endpoint_id,
            interface,
            interface_prefix: None,
            request,
            lease: None,
        });
    }
    table.into_iter().map(|(id, networks)| (id, networks.into())).collect()
}
