//! The allow lists of one of this node's containers, as the doctor is told of them.

use std::sync::Arc;

use rcon_compat::denial::Party;
use rcon_membership::members::Members;
use rcon_net::HostNet;
use rcon_netplan::ContainerPolicy;
use rcon_networking::{address_owners::owners, networking::Networking, view::addresses};
use rcon_proto::{convert, policy, v1};
use rcon_types::{
    ContainerId, NetworkId, Protocol,
    policy::{Destination, DestinationRule, Policy, Ports},
};

use crate::denials::Collector;

/// The denials between two containers that the doctor is told of.
const DENIALS: usize = 64;
const DNS_PORT: u16 = 53;

/// What the answers about network policy are made from.
pub struct PolicyParts {
    /// The host's network.
    pub net: HostNet,
    /// The containers' networks.
    pub networking: Arc<Networking>,
    /// Who may ask.
    pub members: Members,
    /// What the lists have denied.
    pub denials: Arc<Collector>,
}

impl PolicyParts {
    /// The lists that the kernel was given for a container; `None` if none applies on this network.
    pub async fn facts(&self, asked: &v1::LookRequest) -> Option<v1::PolicyFacts> {
        let (container, network) = (asked.container_id.parse::<ContainerId>().ok()?, NetworkId::from_slice(&asked.network_id).ok()?);
        let policies = self.net.desired().await.ok()?.policies;
        let lists = policies.containers.get(&container).map(with_dns_servers).unwrap_or_default();
        let denies_by_default = policies.deny_by_default.contains(&network);
        if lists == Policy::default() && !denies_by_default {
            return None;
        }
        self.denials.refresh().await;
        let owners = owners(&self.networking.ledger.current());
        let endpoint = self.networking.endpoints(container).into_iter().find(|endpoint| endpoint.network_id == asked.network_id)?;
        let own = &addresses(&endpoint).find_map(|address| owners.get(&address))?.party;
        let mut others = asked.other_addresses.iter().filter_map(|bytes| owners.get(&convert::ip("address", bytes).ok()??));
        let other = others.find(|owner| owner.network == asked.network_id).map(|owner| &owner.party);
        let denials = other.map(|other| self.denials.with_tally(|tally| tally.between(other, own).take(DENIALS).collect::<Vec<_>>()));
        Some(v1::PolicyFacts {
            policy: policy::write(&lists),
            denies_by_default,
            subject: Some(own.to_wire()),
            other: other.map(Party::to_wire),
            denials: denials.unwrap_or_default(),
        })
    }
}

/// The lists with the entries that `allow_to` implies.
fn with_dns_servers(container: &ContainerPolicy) -> Policy {
    let mut lists = container.lists.policy().clone();
    if let Some(allow_to) = &mut lists.allow_to {
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let ports = Some(Ports { protocol, first: DNS_PORT, last: DNS_PORT });
            let servers = container.dns_servers.iter().map(|server| Destination::Network((*server).into()));
            allow_to.extend(servers.map(|destination| DestinationRule { destination, ports }));
        }
    }
    lists
}
