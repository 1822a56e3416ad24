//! Operations on endpoints: the leases of containers' places on networks.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use bytes::Bytes;
use ipnet::IpNet;
use rcon_proto::{convert, v1};
use rcon_types::{EndpointId, MacAddr, NetworkId};

use super::{Done, Transition, removed};
use crate::{ObjectKey, allocate::AddressSpace, error::Refusal, index::EndpointIds, migrate::Rule, validate};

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
        let network = self.state.networks.get(&id).cloned().ok_or_else(|| Refusal::not_found(format!("there is no network {id}")))?;
        let (ipv4, ipv6) = (self.address(id, &network, Family::V4(None))?, self.address(id, &network, Family::V6(None))?);
        let mac = self.next_mac(id, ipv4.or(ipv6).ok_or_else(|| Refusal::exhausted("the network has no addresses"))?);
        let [ipv4, ipv6] = [ipv4, ipv6].map(|address| address.map_or_else(Bytes::new, convert::ip_bytes));
        Ok(v1::Endpoint { ipv4, ipv6, mac: Bytes::copy_from_slice(&mac.0), ..v1::Endpoint::default() })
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
        let Some(first) = spaces.first() else {
            return match family.asked() {
                Some(asked) => Err(Refusal::invalid(format!("network `{name}` has no subnet for {asked}"))),
                None => Ok(None),
            };
        };
        let reserved = network.subnets.iter().flat_map(|subnet| subnet.reserved.values()).filter(|_| self.state.follows(Rule::Addressing));
        let reserved: BTreeSet<IpAddr> = reserved.filter_map(|address| convert::ip("reserved", address).ok().flatten()).collect();
        let is_vip = |address| self.state.workloads.index.vips.contains(&(id, address));
        let is_taken = |address| reserved.contains(&address) || is_vip(address) || self.state.endpoint_by_address(id, address).is_some();
        if let Some(asked) = family.asked() {
            let space = spaces.iter().find(|space| space.prefix.contains(&asked)).unwrap_or(first);
            validate::within("address", asked, space.prefix)?;
            if !space.is_usable(asked) {
                return Err(Refusal::invalid(format!("{asked} is the network, broadcast or gateway address of {}", space.prefix)));
            }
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
        let found = spaces.iter().find_map(|space| space.allocate(last, is_taken)).ok_or_else(|| {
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
    fn asked(self) -> Option<IpAddr> {
        let (Self::V4(asked) | Self::V6(asked)) = self;
        asked
    }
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
