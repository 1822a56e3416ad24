//! The addresses that a service's specification names for its task.
//!
//! Those of its current and its previous specification are reserved, also while it has no task.

use std::{fmt, net::IpAddr};

use rcon_proto::{convert, v1};
use rcon_types::{MacAddr, NetworkId, ServiceId};

use crate::{
    State,
    index::{first, last},
    migrate::Rule,
};

/// An IP address is unique on its network, and a MAC address in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FixedAddress {
    Ip(NetworkId, IpAddr),
    Mac(MacAddr),
}

impl FixedAddress {
    /// Those of a specification, on all its overlays.
    pub(crate) fn all_of(task: Option<&v1::TaskSpec>) -> impl Iterator<Item = Self> {
        overlays(task).flat_map(|(network, attachment)| {
            let ips = [&attachment.ipv4, &attachment.ipv6].into_iter().filter_map(|bytes| convert::ip("address", bytes).ok().flatten());
            ips.map(move |ip| Self::Ip(network, ip)).chain(convert::mac("mac", &attachment.mac).ok().map(Self::Mac))
        })
    }
}

impl fmt::Display for FixedAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(_, ip) => write!(f, "address {ip}"),
            Self::Mac(mac) => write!(f, "MAC address {mac}"),
        }
    }
}

impl State {
    /// Whether a task's specification names an IP or MAC address, which it cannot get while its predecessor has it.
    #[must_use]
    pub fn has_fixed_address(&self, task: &v1::Task) -> bool {
        self.template_of(task).is_some_and(|template| FixedAddress::all_of(template.task.as_ref()).next().is_some())
    }

    /// The services for which an address is reserved.
    pub(crate) fn reserving(&self, address: FixedAddress) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        let ids = self.workloads.index.fixed_addresses.range((address, first())..=(address, last()));
        ids.filter(|_| self.follows(Rule::FixedPlaces)).filter_map(|(_, id)| Some((*id, self.service(*id)?)))
    }

    /// The endpoints that have an address. One container may have the same MAC address on several networks.
    pub(crate) fn endpoints_with(&self, address: FixedAddress) -> Vec<&v1::Endpoint> {
        match address {
            FixedAddress::Ip(network, ip) => self.endpoint_by_address(network, ip).and_then(|id| self.endpoint(id)).into_iter().collect(),
            FixedAddress::Mac(mac) => self.endpoints().map(|(_, endpoint)| endpoint).filter(|endpoint| endpoint.mac[..] == mac.0).collect(),
        }
    }
}

/// The attachments to overlays. `host` and `none` are no ids.
pub(crate) fn overlays(task: Option<&v1::TaskSpec>) -> impl Iterator<Item = (NetworkId, &v1::NetworkAttachment)> {
    let attachments = task.into_iter().flat_map(|task| &task.container).flat_map(|container| &container.networks);
    attachments.filter_map(|attachment| Some((attachment.network.parse().ok()?, attachment)))
}
