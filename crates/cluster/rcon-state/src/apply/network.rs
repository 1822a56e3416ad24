//! Operations on networks.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use ipnet::IpNet;
use rcon_proto::{convert, v1};
use rcon_types::{NetworkId, NetworkName, Vni, network_options::VXLAN_ID};

use super::{Done, Halt, Transition, removed};
use crate::{
    ObjectKey,
    allocate::{self, AddressSpace},
    error::Refusal,
    limits::{
        IPV6_SUBNET_LENGTH, LONGEST_IPV4_SUBNET, LONGEST_IPV6_SUBNET, MAX_MTU, MAX_RESERVED, MAX_SUBNETS, MIN_MTU, SHORTEST_IPV4_SUBNET,
        SHORTEST_IPV6_SUBNET,
    },
    migrate::Rule,
    validate,
    workloads::service_name,
};

/// How many endpoints a refusal to remove a network names.
const NAMED_ENDPOINTS: usize = 8;

impl Transition {
    pub(super) fn create_network(&mut self, network: &v1::Network) -> Done {
        let cluster = self.cluster()?;
        let id: NetworkId = convert::id("network.id", &network.id)?;
        let spec = network.spec.as_ref().ok_or_else(|| Refusal::invalid("field `spec` is missing"))?;
        check_spec(spec)?;
        if self.state.networks.contains_key(&id) {
            return Err(Refusal::already_exists(format!("network {id} already exists")).into());
        }
        if let Some(other) = self.state.network_by_name(&spec.name) {
            return Err(Refusal::already_exists(format!("network `{}` already exists ({})", spec.name, other.short())).into());
        }
        if network.vni != 0 || !network.subnets.is_empty() {
            return Err(Refusal::invalid("a network's VNI and subnets are allocated by the cluster; request subnets in its spec").into());
        }
        let subnets = self.subnets(&cluster, spec)?;
        let mut spec = spec.clone();
        if cluster.encrypt_overlays && !spec.chooses_encryption() {
            spec.set_encrypted(true);
        }
        let vni = self.choose_vni(&mut spec)?;
        let network = v1::Network { version: self.index, vni: vni.get(), subnets, spec: Some(spec), ..network.clone() };
        self.state.index.insert_network(id, &network);
        self.state.networks.insert(id, Arc::new(network.clone()));
        self.dirty.keys.insert(ObjectKey::Network(id));
        Ok(v1::written::Object::Network(network))
    }

    /// The VNI that `spec` requests if that is free, else the next free one. A request that is not met is removed.
    fn choose_vni(&mut self, spec: &mut v1::NetworkSpec) -> Result<Vni, Refusal> {
        let in_use = |vni: Vni| self.state.index.vnis.contains_key(&vni.get());
        if self.state.follows(Rule::NetworkOptions) {
            let requested = spec.options.get(VXLAN_ID).and_then(|text| Vni::new(text.parse().ok()?));
            if let Some(vni) = requested.filter(|vni| *vni > Vni::MESH && !in_use(*vni)) {
                return Ok(vni);
            }
            spec.options.remove(VXLAN_ID);
        }
        let vni =
            allocate::vni(self.state.next_vni, in_use).ok_or_else(|| Refusal::exhausted("all VXLAN network identifiers are in use"))?;
        self.state.next_vni = allocate::following_vni(vni);
        Ok(vni)
    }

    pub(super) fn encrypt_network(&mut self, encrypt: &v1::EncryptNetwork) -> Result<(), Halt> {
        let id: NetworkId = convert::id("network_id", &encrypt.network_id)?;
        let mut network = self.state.network(id).cloned().ok_or_else(|| Refusal::not_found(format!("there is no network {id}")))?;
        if let Some(spec) = network.spec.as_mut().filter(|spec| !spec.encrypted) {
            spec.set_encrypted(!encrypt.keep_plain);
            if encrypt.mtu != 0 {
                spec.mtu = encrypt.mtu;
                check_spec(spec)?;
            }
            let node_ids = self.state.nodes_of_network(id).filter(|_| !encrypt.keep_plain).map(convert::id_bytes).collect();
            network.pending_encryption = Some(v1::PendingEncryption { revision: self.index, node_ids });
        } else if let Some(pending) = &mut network.pending_encryption {
            let confirmed: BTreeSet<_> = encrypt.confirmed_node_ids.iter().collect();
            pending.node_ids.retain(|node| !confirmed.contains(node));
        } else {
            return Ok(());
        }
        network.pending_encryption.take_if(|pending| pending.node_ids.is_empty());
        network.version = self.index;
        self.state.networks.insert(id, Arc::new(network));
        self.dirty.keys.insert(ObjectKey::Network(id));
        Ok(())
    }

    /// Changes the labels of a network, and whether it is attachable.
    pub(super) fn update_network(&mut self, asked: &v1::Network) -> Result<(), Halt> {
        let id: NetworkId = convert::id("network.id", &asked.id)?;
        let new = asked.spec.as_ref().ok_or_else(|| Refusal::invalid("field `spec` is missing"))?;
        validate::labels("labels", &new.labels)?;
        let old =
            self.state.network(id).filter(|old| old.version == asked.version).ok_or_else(|| Refusal::modified("network", &new.name))?;
        let spec = old.spec.clone().map(|spec| v1::NetworkSpec { labels: new.labels.clone(), attachable: new.attachable, ..spec });
        let network = v1::Network { version: self.index, spec, ..old.clone() };
        self.state.networks.insert(id, Arc::new(network));
        self.dirty.keys.insert(ObjectKey::Network(id));
        Ok(())
    }

    pub(super) fn remove_network(&mut self, id: &[u8]) -> Done {
        let id: NetworkId = convert::id("network_id", id)?;
        let network = self.state.networks.get(&id).cloned().ok_or_else(|| Refusal::not_found(format!("there is no network {id}")))?;
        self.check_unused(id, &network)?;
        self.state.networks.remove(&id);
        self.state.index.remove_network(&network);
        self.state.cursors.remove(&id);
        self.dirty.keys.insert(ObjectKey::Network(id));
        Ok(removed(ObjectKey::Network(id)))
    }

    fn check_unused(&self, id: NetworkId, network: &v1::Network) -> Result<(), Refusal> {
        let services: Vec<String> =
            self.state.services_of_network(id).take(NAMED_ENDPOINTS).map(|(_, service)| format!("`{}`", service_name(service))).collect();
        if !services.is_empty() {
            let name = network.spec.as_ref().map_or("", |s| s.name.as_str());
            let refusal = Refusal::in_use(format!("network `{name}` is in use by service {}", services.join(", ")));
            return Err(refusal.hint(
                "remove the service first, or detach it from the network with `rconctl service update --network-rm` and wait until \
                 its tasks are replaced",
            ));
        }
        let mut named: Vec<String> = Vec::new();
        let mut count = 0_usize;
        for (_, endpoint) in self.state.endpoints_of_network(id) {
            count += 1;
            if named.len() < NAMED_ENDPOINTS {
                let node = convert::id("node_id", &endpoint.node_id).ok().and_then(|node| self.state.node(node));
                let hostname = node.and_then(|n| n.description.as_ref()).map_or("?", |d| d.hostname.as_str());
                named.push(format!("`{}` on {hostname}", endpoint.name));
            }
        }
        if count == 0 {
            return Ok(());
        }
        if count > named.len() {
            named.push(format!("{} more", count - named.len()));
        }
        let name = network.spec.as_ref().map_or("", |s| s.name.as_str());
        Err(Refusal::in_use(format!("network `{name}` is in use by {}", named.join(", ")))
            .hint("disconnect or remove these containers first"))
    }

    /// The subnets of a new network: those asked for, and allocated ones for the families that are missing.
    fn subnets(&self, cluster: &v1::Cluster, spec: &v1::NetworkSpec) -> Result<Vec<v1::Subnet>, Refusal> {
        let has_addressing = self.state.follows(Rule::Addressing);
        if has_addressing && (spec.subnets.len() > MAX_SUBNETS || spec.subnets.iter().any(|subnet| subnet.reserved.len() > MAX_RESERVED)) {
            return Err(Refusal::invalid(format!(
                "a network has at most {MAX_SUBNETS} subnets, each with {MAX_RESERVED} auxiliary addresses"
            )));
        }
        let mut subnets: Vec<(IpNet, v1::Subnet)> = Vec::new();
        for wire in &spec.subnets {
            let (prefix, subnet) = check_subnet(wire)?;
            if !has_addressing && subnets.iter().any(|(other, _)| other.addr().is_ipv4() == prefix.addr().is_ipv4()) {
                return Err(Refusal::invalid("a network has at most one IPv4 and one IPv6 subnet"));
            }
            if let Some((other, _)) = subnets.iter().find(|(other, _)| validate::overlap(*other, prefix)) {
                return Err(Refusal::invalid(format!("subnet {prefix} overlaps with {other} of the same network")));
            }
            for address in wire.reserved.values().filter(|_| has_addressing) {
                let address = convert::ip("reserved", address)?.ok_or_else(|| Refusal::invalid("an auxiliary address is empty"))?;
                validate::within("auxiliary address", address, prefix)?;
            }
            if prefix.addr().is_ipv6() && !spec.ipv6 {
                return Err(
                    Refusal::invalid(format!("{prefix} is an IPv6 subnet, but IPv6 is not enabled on the network")).hint("add --ipv6")
                );
            }
            self.check_free(cluster, prefix)?;
            subnets.push((prefix, subnet));
        }
        for ipv4 in [true, false] {
            if (ipv4 || spec.ipv6) && !subnets.iter().any(|(prefix, _)| prefix.addr().is_ipv4() == ipv4) {
                let prefix = self.allocate_subnet(cluster, ipv4)?;
                let wire = v1::Subnet { prefix: Some(convert::prefix_to_wire(prefix)), ..v1::Subnet::default() };
                subnets.push(check_subnet(&wire)?);
            }
        }
        subnets.sort_by_key(|(prefix, _)| *prefix);
        Ok(subnets.into_iter().map(|(_, subnet)| subnet).collect())
    }

    fn check_free(&self, cluster: &v1::Cluster, prefix: IpNet) -> Result<(), Refusal> {
        if let Some((other, network)) = self.state.index.overlapping(prefix) {
            let name = self.state.network(network).and_then(|n| n.spec.as_ref()).map_or("", |s| s.name.as_str());
            let refusal = Refusal::already_exists(format!("subnet {prefix} overlaps with {other} of network `{name}`"));
            return Err(refusal.hint("choose another subnet, or none to have one allocated"));
        }
        let vteps = validate::prefix("vtep_pool", cluster.vtep_pool.as_ref())?;
        if validate::overlap(prefix, vteps) {
            return Err(
                Refusal::invalid(format!("subnet {prefix} overlaps with the cluster's VTEP pool {vteps}")).hint("choose another subnet")
            );
        }
        Ok(())
    }

    fn allocate_subnet(&self, cluster: &v1::Cluster, ipv4: bool) -> Result<IpNet, Refusal> {
        let taken = |candidate| self.state.index.overlapping(candidate).map(|(net, _)| net);
        let described =
            self.state.nodes().filter(|_| self.state.follows(Rule::Addressing)).filter_map(|(_, node)| node.description.as_ref());
        let hosts: Vec<IpNet> = described.filter_map(|node| Some(convert::ip("data_address", &node.data_address).ok()??.into())).collect();
        // A subnet with hosts in it would hide them, and their LAN, from its containers: those are given out last.
        let hiding = |candidate: IpNet| taken(candidate).or_else(|| hosts.iter().copied().find(|host| candidate.contains(host)));
        let (pools, length): (Vec<IpNet>, u8) = if ipv4 {
            let pools = cluster.default_address_pools.iter().map(|wire| validate::prefix("default_address_pools", Some(wire)));
            (pools.collect::<Result<_, _>>()?, u8::try_from(cluster.subnet_length).unwrap_or(u8::MAX))
        } else {
            (vec![validate::prefix("ipv6_pool", cluster.ipv6_pool.as_ref())?], IPV6_SUBNET_LENGTH)
        };
        let routed = self.state.nodes().filter_map(|(_, node)| node.description.as_ref()).flat_map(|node| &node.routed_subnets);
        // A route that covers a whole pool, such as 10.0.0.0/8 through a VPN, does not tell which part is in use.
        let is_specific = |subnet: &IpNet| !pools.iter().any(|pool| subnet.contains(pool));
        let routed: BTreeSet<IpNet> = routed.filter_map(|wire| convert::prefix("routed_subnets", wire).ok()).filter(is_specific).collect();
        let shadowing =
            |candidate| hiding(candidate).or_else(|| routed.iter().copied().find(|subnet| validate::overlap(*subnet, candidate)));
        let find = |in_the_way: &dyn Fn(IpNet) -> Option<IpNet>| pools.iter().find_map(|pool| allocate::subnet(*pool, length, in_the_way));
        find(&shadowing).or_else(|| find(&hiding)).or_else(|| find(&taken)).ok_or_else(|| {
            Refusal::exhausted("no subnet is left in the cluster's address pools").hint("name one with --subnet, or remove unused networks")
        })
    }
}

fn check_spec(spec: &v1::NetworkSpec) -> Result<(), Refusal> {
    spec.name.parse::<NetworkName>().map_err(|e| Refusal::invalid(e.to_string()))?;
    if ["host", "none", "bridge", "default"].contains(&spec.name.as_str()) {
        return Err(Refusal::already_exists(format!("`{}` is the name of a predefined network", spec.name)));
    }
    if spec.driver != "overlay" {
        return Err(Refusal::invalid(format!("networks of driver `{}` are not cluster-wide", spec.driver)).hint("use --driver overlay"));
    }
    validate::labels("labels", &spec.labels)?;
    validate::labels("options", &spec.options)?;
    if spec.mtu != 0 && !(MIN_MTU..=MAX_MTU).contains(&spec.mtu) {
        return Err(Refusal::invalid(format!("an MTU of {} is out of range: {MIN_MTU} to {MAX_MTU}", spec.mtu)));
    }
    Ok(())
}

/// A subnet with its gateway filled in.
fn check_subnet(wire: &v1::Subnet) -> Result<(IpNet, v1::Subnet), Refusal> {
    let prefix = validate::prefix("subnet", wire.prefix.as_ref())?;
    let lengths = match prefix {
        IpNet::V4(_) => SHORTEST_IPV4_SUBNET..=LONGEST_IPV4_SUBNET,
        IpNet::V6(_) => SHORTEST_IPV6_SUBNET..=LONGEST_IPV6_SUBNET,
    };
    if !lengths.contains(&prefix.prefix_len()) || !validate::is_for_hosts(prefix) {
        let why = format!("use private address space with a prefix length from {} to {}", lengths.start(), lengths.end());
        return Err(Refusal::invalid(format!("{prefix} is not a valid overlay subnet")).hint(why));
    }
    let range = match &wire.range {
        Some(range) => validate::prefix("range", Some(range))?,
        None => prefix,
    };
    if !prefix.contains(&range) {
        return Err(Refusal::invalid(format!("range {range} is not in subnet {prefix}")));
    }
    let asked: Option<IpAddr> = convert::ip("gateway", &wire.gateway)?;
    let gateway =
        asked.or_else(|| allocate::first_host(prefix)).ok_or_else(|| Refusal::invalid(format!("{prefix} has no room for a gateway")))?;
    validate::within("gateway", gateway, prefix)?;
    if !(AddressSpace { prefix, range, gateway: None }).is_usable(gateway) {
        return Err(Refusal::invalid(format!("{gateway} is the network or broadcast address of {prefix} and cannot be its gateway")));
    }
    Ok((prefix, v1::Subnet { gateway: convert::ip_bytes(gateway), ..wire.clone() }))
}
