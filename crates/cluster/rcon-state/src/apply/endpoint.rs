//! Operations on endpoints: the leases of containers' places on networks.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use bytes::Bytes;
use ipnet::IpNet;
use rcon_proto::{convert, v1};
use rcon_types::{EndpointId, MacAddr, NetworkId};

use super::{Done, Transition, removed};
use crate::{
    ObjectKey,
    allocate::{AddressSpace, FixedAddress},
    error::Refusal,
    index::EndpointIds,
    migrate::Rule,
    validate,
    workloads::service_name,
};

impl Transition {
    pub(super) fn create_endpoint(&mut self, endpoint: &v1::Endpoint) -> Done {
        let ids = EndpointIds::of(endpoint)?;
        validate::endpoint_names(endpoint, self.state.follows(Rule::Names))?;
        let network = self.state.networks.get(&ids.network).cloned();
        let network = network.ok_or_else(|| Refusal::not_found(format!("there is no network {}", ids.network)))?;
        if !self.state.nodes.contains_key(&ids.node) {
            return Err(Refusal::not_found(format!("there is no node {}", ids.node)).into());
        }
        if self.state.endpoints.contains_key(&ids.endpoint) {
            return Err(Refusal::already_exists(format!("endpoint {} already exists", ids.endpoint)).into());
        }
        self.check_name(ids.network, &network, endpoint)?;
        let ipv4: Option<IpAddr> = convert::ipv4("endpoint.ipv4", &endpoint.ipv4)?.map(Into::into);
        let ipv6: Option<IpAddr> = convert::ipv6("endpoint.ipv6", &endpoint.ipv6)?.map(Into::into);
        ipv4.into_iter().chain(ipv6).try_for_each(|ip| self.check_unreserved(FixedAddress::Ip(ids.network, ip)))?;
        let ipv4 = self.address(ids.network, &network, Family::V4(ipv4))?;
        let ipv6 = if endpoint.without_ipv6 { None } else { self.address(ids.network, &network, Family::V6(ipv6))? };
        let first = ipv4.or(ipv6).ok_or_else(|| Refusal::exhausted("the network has no addresses"))?;
        if endpoint.has_allow_from {
            self.use_mac_serials(ids.network);
        }
        let derived = MacAddr::for_ip(first);
        let mac = if endpoint.mac.is_empty() { self.next_mac(ids.network, first) } else { convert::mac("endpoint.mac", &endpoint.mac)? };
        if !endpoint.mac.is_empty() && mac != derived {
            if !self.state.follows(Rule::Addressing) {
                let refusal = Refusal::invalid("the MAC address on an overlay network is derived from the IP address");
                return Err(refusal.hint(format!("leave it out; here it is {derived}")).into());
            }
            self.check_mac(endpoint, mac)?;
        }
        let bytes = |address: Option<IpAddr>| address.map_or_else(Bytes::new, convert::ip_bytes);
        let endpoint = v1::Endpoint {
            version: self.index,
            ipv4: bytes(ipv4),
            ipv6: bytes(ipv6),
            mac: Bytes::copy_from_slice(&mac.0),
            ..endpoint.clone()
        };
        self.state.index.insert_endpoint(ids, &endpoint);
        self.state.endpoints.insert(ids.endpoint, Arc::new(endpoint.clone()));
        self.endpoint_changed(ids);
        Ok(v1::written::Object::Endpoint(endpoint))
    }

    pub(super) fn remove_endpoint(&mut self, id: &[u8]) -> Done {
        let id: EndpointId = convert::id("endpoint_id", id)?;
        let endpoint = self.state.endpoints.get(&id).cloned().ok_or_else(|| Refusal::not_found(format!("there is no endpoint {id}")))?;
        if !endpoint.task_id.is_empty() {
            return Err(Refusal::in_use(format!(
                "endpoint {id} belongs to task `{}`, and is removed when the task finishes",
                endpoint.name
            ))
            .into());
        }
        self.drop_endpoint(EndpointIds::of(&endpoint)?);
        Ok(removed(ObjectKey::Endpoint(id)))
    }

    /// An endpoint that has nothing but the next free addresses of a network and their MAC address.
    pub(super) fn free_addresses(&mut self, id: NetworkId) -> Result<v1::Endpoint, Refusal> {
        self.addresses_for(id, &v1::NetworkAttachment::default())
    }

    /// The same, with the addresses that an attachment names.
    pub(super) fn addresses_for(&mut self, id: NetworkId, asked: &v1::NetworkAttachment) -> Result<v1::Endpoint, Refusal> {
        let network = self.state.networks.get(&id).cloned().ok_or_else(|| Refusal::not_found(format!("there is no network {id}")))?;
        let [v4, v6] = Family::of(asked)?;
        let (ipv4, ipv6) = (self.address(id, &network, v4)?, self.address(id, &network, v6)?);
        let first = ipv4.or(ipv6).ok_or_else(|| Refusal::exhausted("the network has no addresses"))?;
        let mac = if asked.mac.is_empty() { self.next_mac(id, first) } else { convert::mac("mac", &asked.mac)? };
        let [ipv4, ipv6] = [ipv4, ipv6].map(|address| address.map_or_else(Bytes::new, convert::ip_bytes));
        Ok(v1::Endpoint { ipv4, ipv6, mac: Bytes::copy_from_slice(&mac.0), ..v1::Endpoint::default() })
    }

    /// Refuses the addresses of an attachment that no endpoint of the network can have.
    pub(super) fn check_requested(&self, id: NetworkId, asked: &v1::NetworkAttachment) -> Result<(), Refusal> {
        let network = self.state.network(id).ok_or_else(|| Refusal::not_found(format!("there is no network {id}")))?;
        let families = Family::of(asked)?;
        for family in families {
            let Some(address) = family.asked() else { continue };
            check_usable(network, &spaces(network, family)?, address)?;
            if auxiliary(network).any(|other| other == address) {
                return Err(Refusal::invalid(format!("{address} is an auxiliary address of its network")).hint("choose another, or none"));
            }
        }
        if asked.mac.is_empty() {
            return Ok(());
        }
        let mac = convert::mac("mac", &asked.mac)?;
        if families[0].asked().is_some_and(|address| MacAddr::for_ip(address) == mac) { Ok(()) } else { check_own_mac(mac) }
    }

    /// Whether a VIP or an endpoint has an address.
    pub(super) fn is_in_use(&self, network: NetworkId, address: IpAddr) -> bool {
        self.state.workloads.index.vips.contains(&(network, address)) || self.state.endpoint_by_address(network, address).is_some()
    }

    fn check_unreserved(&self, address: FixedAddress) -> Result<(), Refusal> {
        let Some((_, service)) = self.state.reserving(address).next() else { return Ok(()) };
        let refusal = Refusal::already_exists(format!("{address} is reserved for service `{}`", service_name(service)));
        Err(refusal.hint("choose another, or none"))
    }

    fn check_name(&self, id: NetworkId, network: &v1::Network, endpoint: &v1::Endpoint) -> Result<(), Refusal> {
        let name = &endpoint.name;
        let conflicts = |other: &&v1::Endpoint| other.node_id == endpoint.node_id || !self.state.follows(Rule::Names);
        let Some(other) = self.state.index.named(id, name).filter_map(|other| self.state.endpoint(other)).find(conflicts) else {
            return Ok(());
        };
        let node = convert::id("node_id", &other.node_id).ok().and_then(|node| self.state.node(node));
        let hostname = node.and_then(|n| n.description.as_ref()).map_or("?", |d| d.hostname.as_str());
        let network = network.spec.as_ref().map_or("", |s| s.name.as_str());
        let refusal =
            Refusal::already_exists(format!("the name `{name}` is already in use on network `{network}` by a container on {hostname}"));
        Err(refusal.hint("choose another name, or remove that container; aliases need not be unique"))
    }

    /// Whether an endpoint may have a MAC address of its own choice: one that no other container has or will get, on whichever network. Firewalls
    /// know by that address alone who may speak for whom.
    fn check_mac(&self, endpoint: &v1::Endpoint, mac: MacAddr) -> Result<(), Refusal> {
        check_own_mac(mac)?;
        self.check_unreserved(FixedAddress::Mac(mac))?;
        let is_itself_elsewhere = |other: &v1::Endpoint| {
            (&other.node_id, &other.container_id) == (&endpoint.node_id, &endpoint.container_id) && other.network_id != endpoint.network_id
        };
        if let Some((_, other)) = self.state.endpoints().find(|(_, other)| other.mac[..] == mac.0 && !is_itself_elsewhere(other)) {
            return Err(
                Refusal::already_exists(format!("MAC address {mac} is already in use by `{}`", other.name)).hint("choose another, or none")
            );
        }
        Ok(())
    }

    /// The endpoint's address of one family: the one asked for, an allocated one, or none where the network has no such subnet.
    fn address(&mut self, id: NetworkId, network: &v1::Network, family: Family) -> Result<Option<IpAddr>, Refusal> {
        let name = network.spec.as_ref().map_or("", |s| s.name.as_str());
        let spaces = spaces(network, family)?;
        if spaces.is_empty() && family.asked().is_none() {
            return Ok(None);
        }
        let reserved: BTreeSet<IpAddr> = auxiliary(network).filter(|_| self.state.follows(Rule::Addressing)).collect();
        let is_taken = |address| reserved.contains(&address) || self.is_in_use(id, address);
        if let Some(asked) = family.asked() {
            check_usable(network, &spaces, asked)?;
            if is_taken(asked) {
                return Err(Refusal::already_exists(format!("address {asked} is already in use on network `{name}`"))
                    .hint("choose another, or none"));
            }
            return Ok(Some(asked));
        }
        let mut cursor = self.state.cursors.get(&id).copied().unwrap_or_default();
        let last: Option<IpAddr> = match family {
            Family::V4(_) => cursor.ipv4.map(Into::into),
            Family::V6(_) => cursor.ipv6.map(Into::into),
        };
        let is_unavailable = |address| is_taken(address) || self.is_fixed(FixedAddress::Ip(id, address));
        let found = spaces.iter().find_map(|space| space.allocate(last, is_unavailable)).ok_or_else(|| {
            let ranges: Vec<String> = spaces.iter().map(|space| space.range.to_string()).collect();
            Refusal::exhausted(format!("all addresses of {} on network `{name}` are in use", ranges.join(" and ")))
        })?;
        match found {
            IpAddr::V4(address) => cursor.ipv4 = Some(address),
            IpAddr::V6(address) => cursor.ipv6 = Some(address),
        }
        self.state.cursors.insert(id, cursor);
        Ok(Some(found))
    }
}

/// Which address, and the one asked for.
#[derive(Debug, Clone, Copy)]
enum Family {
    V4(Option<IpAddr>),
    V6(Option<IpAddr>),
}

impl Family {
    fn of(asked: &v1::NetworkAttachment) -> Result<[Self; 2], Refusal> {
        Ok([Self::V4(convert::ipv4("ipv4", &asked.ipv4)?.map(Into::into)), Self::V6(convert::ipv6("ipv6", &asked.ipv6)?.map(Into::into))])
    }

    fn asked(self) -> Option<IpAddr> {
        let (Self::V4(asked) | Self::V6(asked)) = self;
        asked
    }
}

/// Refuses an address outside `spaces`, which are those of its family, and one that their subnet needs for itself.
fn check_usable(network: &v1::Network, spaces: &[AddressSpace], asked: IpAddr) -> Result<(), Refusal> {
    let Some(space) = spaces.iter().find(|space| space.prefix.contains(&asked)).or(spaces.first()) else {
        let name = network.spec.as_ref().map_or("", |spec| spec.name.as_str());
        return Err(Refusal::invalid(format!("network `{name}` has no subnet for {asked}")));
    };
    validate::within("address", asked, space.prefix)?;
    if !space.is_usable(asked) {
        return Err(Refusal::invalid(format!("{asked} is the network, broadcast or gateway address of {}", space.prefix)));
    }
    Ok(())
}

/// Refuses a MAC address that no container can have, or that belongs to an IP address.
fn check_own_mac(mac: MacAddr) -> Result<(), Refusal> {
    if mac.is_multicast() || mac == MacAddr([0; 6]) || mac == MacAddr::GATEWAY {
        return Err(Refusal::invalid(format!("{mac} is not a valid MAC address for a container")).hint("choose another, or none"));
    }
    let MacAddr([_, _, octets @ ..]) = mac;
    let owner = IpAddr::from(octets);
    if mac == MacAddr::for_ip(owner) {
        return Err(
            Refusal::invalid(format!("{mac} is reserved for the address {owner}")).hint("choose one that does not begin with 02:42")
        );
    }
    Ok(())
}

fn auxiliary(network: &v1::Network) -> impl Iterator<Item = IpAddr> {
    network.subnets.iter().flat_map(|subnet| subnet.reserved.values()).filter_map(|address| convert::ip("reserved", address).ok().flatten())
}

/// Where a network's addresses of a family come from.
fn spaces(network: &v1::Network, family: Family) -> Result<Vec<AddressSpace>, Refusal> {
    let mut spaces = Vec::new();
    for subnet in &network.subnets {
        let prefix: IpNet = validate::prefix("prefix", subnet.prefix.as_ref())?;
        if prefix.addr().is_ipv4() == matches!(family, Family::V4(_)) {
            let range = match &subnet.range {
                Some(range) => validate::prefix("range", Some(range))?,
                None => prefix,
            };
            spaces.push(AddressSpace { prefix, range, gateway: convert::ip("gateway", &subnet.gateway)? });
        }
    }
    Ok(spaces)
}
