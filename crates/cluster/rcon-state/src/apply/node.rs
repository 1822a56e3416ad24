//! Operations on nodes and their part in Raft.

use std::sync::Arc;

use rcon_proto::{convert, v1};
use rcon_types::NodeId;

use super::{Done, Transition, removed};
use crate::{ObjectKey, allocate::AddressSpace, error::Refusal, index::EndpointIds, limits::FIRST_RAFT_ID, migrate::Rule, validate};

impl Transition {
    pub(super) fn create_node(&mut self, node: &v1::Node) -> Done {
        let cluster = self.cluster()?;
        let id: NodeId = convert::id("node.id", &node.id)?;
        check_new(node)?;
        if self.state.nodes.contains_key(&id) {
            return Err(Refusal::already_exists(format!("node {id} already exists")).into());
        }
        if self.state.tombstones.contains_key(&id) {
            return Err(Refusal::already_exists(format!("node {id} was removed from the cluster"))
                .hint("join again, which gives a new id")
                .into());
        }
        if let Some(other) = self.state.node_by_public_key(&node.public_key_digest) {
            return Err(Refusal::already_exists(format!("node {other} already has this TLS key"))
                .hint("each node generates its own key")
                .into());
        }
        self.check_wireguard_key(id, node.description.as_ref())?;
        let pool = validate::prefix("vtep_pool", cluster.vtep_pool.as_ref())?;
        let space = AddressSpace { prefix: pool, range: pool, gateway: None };
        let vtep = match convert::ipv4("node.vtep_address", &node.vtep_address)? {
            Some(asked) if !space.is_usable(asked.into()) => {
                return Err(Refusal::invalid(format!("{asked} is not in the VTEP pool {pool}")).into());
            }
            Some(asked) if self.state.index.vteps.contains_key(&asked) => {
                return Err(Refusal::already_exists(format!("VTEP address {asked} is in use")).into());
            }
            Some(asked) => asked.into(),
            None => {
                let in_use = |address| matches!(address, std::net::IpAddr::V4(a) if self.state.index.vteps.contains_key(&a));
                let allocated = space.allocate(self.state.last_vtep.map(Into::into), in_use);
                allocated.ok_or_else(|| Refusal::exhausted(format!("all VTEP addresses of {pool} are in use")).hint("extend the pool"))?
            }
        };
        if let (std::net::IpAddr::V4(address), true) = (vtep, node.vtep_address.is_empty()) {
            self.state.last_vtep = Some(address);
        }
        Ok(self.write_node(id, v1::Node { vtep_address: convert::ip_bytes(vtep), ..node.clone() }))
    }

    pub(super) fn update_node_spec(&mut self, spec: &v1::Node) -> Done {
        let (id, node) = self.find_node(&spec.id)?;
        validate::role("role", spec.role)?;
        validate::availability(spec.availability)?;
        validate::labels("labels", &spec.labels)?;
        if !spec.control_address_override.is_empty() {
            validate::address("control_address_override", &spec.control_address_override)?;
        }
        if node.role() == v1::Role::Manager
            && spec.role() != v1::Role::Manager
            && self.state.nodes().filter(|(_, n)| n.role() == v1::Role::Manager).count() == 1
        {
            let refusal = Refusal::in_use(format!("node `{}` is the only manager", hostname(&node)));
            return Err(refusal.hint("promote another node first").into());
        }
        let has_moved = spec.control_address_override != node.control_address_override;
        let node = v1::Node {
            reached_addresses: if has_moved { Vec::new() } else { node.reached_addresses.clone() },
            role: spec.role,
            availability: spec.availability,
            labels: spec.labels.clone(),
            name: spec.name.clone(),
            relay: spec.relay,
            control_address_override: spec.control_address_override.clone(),
            ..node.as_ref().clone()
        };
        Ok(self.write_node(id, node))
    }

    pub(super) fn describe_node(&mut self, describe: &v1::DescribeNode) -> Done {
        let (id, node) = self.find_node(&describe.node_id)?;
        let description = describe.description.as_ref().ok_or_else(|| Refusal::invalid("field `description` is missing"))?;
        validate::description(description)?;
        self.check_wireguard_key(id, Some(description))?;
        Ok(self.write_node(id, v1::Node { description: Some(description.clone()), ..node.as_ref().clone() }))
    }

    pub(super) fn add_node_address(&mut self, add: &v1::AddNodeAddress) -> Done {
        let (id, node) = self.find_node(&add.node_id)?;
        validate::address("address", &add.address)?;
        let mut reached = node.reached_addresses.clone();
        reached.retain(|known| *known != add.address);
        let is_ip = |address: &str| address.parse::<std::net::SocketAddr>().is_ok();
        let same_kind: Vec<usize> = (0..reached.len()).filter(|at| is_ip(&reached[*at]) == is_ip(&add.address)).collect();
        if let Some(oldest) = same_kind.get(rcon_proto::addresses::MAX_OTHER_ADDRESSES / 2 - 1) {
            reached.remove(*oldest);
        }
        reached.insert(0, add.address.clone());
        Ok(self.write_node(id, v1::Node { reached_addresses: reached, ..node.as_ref().clone() }))
    }

    pub(super) fn set_node_state(&mut self, set: &v1::SetNodeState) -> Done {
        let (id, node) = self.find_node(&set.node_id)?;
        validate::text("message", &set.message)?;
        if !matches!(set.state(), v1::NodeState::Ready | v1::NodeState::Down) {
            return Err(Refusal::invalid("a node's state must be ready or down").into());
        }
        let state_changed_ms =
            if node.state != set.state && self.state.follows(Rule::Services) { self.time_ms } else { node.state_changed_ms };
        Ok(self
            .write_node(id, v1::Node { state: set.state, state_message: set.message.clone(), state_changed_ms, ..node.as_ref().clone() }))
    }

    pub(super) fn reserve_raft_id(&mut self, reserve: &v1::ReserveRaftId) -> Done {
        let (id, node) = self.find_node(&reserve.node_id)?;
        validate::address("address", &reserve.address)?;
        if node.role() != v1::Role::Manager {
            return Err(Refusal::invalid(format!("node `{}` is a worker", hostname(&node))).hint("promote it first").into());
        }
        self.cluster()?;
        self.check_manager_format(&node)?;
        let raft_id = if self.initialised { FIRST_RAFT_ID } else { self.index };
        if self.state.node_by_raft_id(raft_id).is_some_and(|other| other != id) {
            return Err(Refusal::conflict("one Raft id can be reserved in a transaction").into());
        }
        let manager = Some(v1::ManagerStatus { raft_id, address: reserve.address.clone() });
        Ok(self.write_node(id, v1::Node { manager, ..node.as_ref().clone() }))
    }

    pub(super) fn clear_manager(&mut self, id: &[u8]) -> Done {
        let (id, node) = self.find_node(id)?;
        Ok(self.write_node(id, v1::Node { manager: None, ..node.as_ref().clone() }))
    }

    pub(super) fn remove_node(&mut self, id: &[u8]) -> Done {
        let cluster = self.cluster()?;
        let (id, node) = self.find_node(id)?;
        if node.manager.is_some() {
            let refusal = Refusal::in_use(format!("node `{}` is still a Raft member", hostname(&node)));
            return Err(refusal.hint("demote it first").into());
        }
        self.dirty.keys.insert(ObjectKey::Node(id));
        self.orphan_tasks(id)?;
        let endpoints: Vec<EndpointIds> = self.state.endpoints_of_node(id).filter_map(|(_, e)| EndpointIds::of(e).ok()).collect();
        for ids in endpoints {
            self.drop_endpoint(ids);
        }
        self.state.nodes.remove(&id);
        self.state.index.remove_node(id, &node);
        self.remove_volume_inventory(id, hostname(&node));
        let now = self.time_ms;
        let expired: Vec<NodeId> = self.state.tombstones.iter().filter(|(_, until)| **until < now).map(|(id, _)| *id).collect();
        for id in expired {
            self.state.tombstones.remove(&id);
        }
        self.state.tombstones.insert(id, now.saturating_add(cluster.certificate_life_s.saturating_mul(1_000)));
        Ok(removed(ObjectKey::Node(id)))
    }

    /// A node that calls another one's key its own would take that one's packets away from it.
    fn check_wireguard_key(&self, id: NodeId, description: Option<&v1::NodeDescription>) -> Result<(), Refusal> {
        let key = description.map(|description| &description.wireguard_public_key[..]).unwrap_or_default();
        match self.state.index.wireguard_keys.get(key) {
            Some(other) if *other != id => {
                Err(Refusal::invalid(format!("node {other} already has this tunnel key")).hint("each node generates its own key"))
            }
            _ => Ok(()),
        }
    }

    fn find_node(&self, id: &[u8]) -> Result<(NodeId, Arc<v1::Node>), Refusal> {
        let id: NodeId = convert::id("node_id", id)?;
        let node = self.state.nodes.get(&id).ok_or_else(|| Refusal::not_found(format!("there is no node {id}")))?;
        Ok((id, Arc::clone(node)))
    }

    /// The only way in which a node is written.
    fn write_node(&mut self, id: NodeId, node: v1::Node) -> v1::written::Object {
        let node = v1::Node { version: self.index, ..node };
        let old = self.state.nodes.insert(id, Arc::new(node.clone()));
        match &old {
            Some(old) => self.state.index.replace_node(id, old, &node),
            None => self.state.index.insert_node(id, &node),
        }
        self.dirty.keys.insert(ObjectKey::Node(id));
        v1::written::Object::Node(node)
    }
}

fn hostname(node: &v1::Node) -> &str {
    node.description.as_ref().map_or("", |d| d.hostname.as_str())
}

fn check_new(node: &v1::Node) -> Result<(), Refusal> {
    validate::role("role", node.role)?;
    validate::availability(node.availability)?;
    validate::labels("labels", &node.labels)?;
    validate::text("state_message", &node.state_message)?;
    validate::bytes("public_key_digest", &node.public_key_digest, 32)?;
    validate::description(node.description.as_ref().ok_or_else(|| Refusal::invalid("field `description` is missing"))?)?;
    if !node.control_address_override.is_empty() {
        validate::address("control_address_override", &node.control_address_override)?;
    }
    if node.manager.is_some() {
        return Err(Refusal::invalid("a node becomes a Raft member by reserving a Raft id, not at creation"));
    }
    v1::NodeState::try_from(node.state).map(|_| ()).map_err(|_| Refusal::invalid("field `state` has an unknown value"))
}
