//! What a batch of applied entries changed of the nodes' assignments, and whom that concerns. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::services::INGRESS_NETWORK;
use rcon_raft::Changes;
use rcon_state::{MeshFilter, ObjectKey, State};
use rcon_types::{EndpointId, NetworkId, NodeId, ServiceId, TaskId, TemplateId};

use super::view::{Position, View, position};
use crate::{
    assignments::{Underlay, addresses_on, managers, peer},
    mesh::{filter_of_template, without_nodes},
};

/// From one view to the next.
pub(super) struct Step {
    /// Nothing has changed between the previous view and this position.
    pub(super) start: Position,
    pub(super) after: View,
    /// `None` if anything may have changed.
    pub(super) changed: Option<Changed>,
    pub(super) audience: Audience,
}

/// The changes of what several nodes share.
#[derive(Debug, Default)]
pub(super) struct Changed {
    /// The networks whose endpoints or service addresses changed, with those endpoints.
    pub(super) networks: BTreeMap<NetworkId, Vec<EndpointId>>,
    /// The networks that a node joined or left.
    pub(super) memberships: BTreeSet<NetworkId>,
    /// The nodes that were added, removed, or differ as peers.
    pub(super) peers: BTreeSet<NodeId>,
    /// The services whose ports, routes or backends in the routing mesh changed.
    pub(super) mesh: BTreeSet<ServiceId>,
    /// Networks; and the cluster, which stands for all settings that every node has.
    pub(super) keys: BTreeSet<ObjectKey>,
}

/// The nodes whose assignments may have changed.
#[derive(Debug, Default)]
pub(super) struct Audience {
    pub(super) everyone: bool,
    /// The nodes of these networks.
    pub(super) networks: BTreeSet<NetworkId>,
    /// The entries that may choose these backends.
    pub(super) backends: Vec<(MeshFilter, NodeId)>,
    pub(super) nodes: Vec<NodeId>,
    /// The changed objects that are a node's own: itself, its tasks, their templates, and its endpoints.
    pub(super) own: BTreeMap<NodeId, BTreeSet<ObjectKey>>,
    /// Access may have been revoked: a node was removed, or the cluster's settings or an allow list changed.
    pub(super) is_urgent: bool,
    /// A standalone container was attached. It sends at once, and nodes drop its frames until they know it.
    pub(super) has_attachment: bool,
}

impl Step {
    pub(super) fn new(before: &View, changes: Changes) -> Self {
        let start = position(&changes.before);
        if changes.everything {
            let audience = Audience { everyone: true, is_urgent: true, ..Audience::default() };
            return Self { start, after: changes.state.into(), changed: None, audience };
        }
        let mut analysis = Analysis { states: [&**before, &changes.state], changed: Changed::default(), audience: Audience::default() };
        changes.keys.iter().for_each(|key| analysis.object(*key));
        analysis.node_settings(&changes.keys);
        analysis.mesh(&changes.keys);
        let Analysis { changed, audience, .. } = analysis;
        Self { start, after: before.followed_by(changes.state, &changed), changed: Some(changed), audience }
    }
}

impl Changed {
    /// The number of objects that it names.
    pub(super) fn size(&self) -> usize {
        self.networks.values().map(|endpoints| endpoints.len().max(1)).sum::<usize>() + self.peers.len() + self.mesh.len() + self.keys.len()
    }
}

struct Analysis<'a> {
    states: [&'a State; 2],
    changed: Changed,
    audience: Audience,
}

impl Analysis<'_> {
    fn object(&mut self, key: ObjectKey) {
        match key {
            ObjectKey::Cluster => {
                self.audience.is_urgent = true;
                self.settings_changed();
            }
            ObjectKey::Certificates => {
                if self.states[0].assigned_certificates() != self.states[1].assigned_certificates() {
                    self.settings_changed();
                }
            }
            ObjectKey::Node(id) => self.node(id),
            ObjectKey::Network(id) => {
                self.changed.keys.insert(key);
                self.network_changed(id);
            }
            ObjectKey::Endpoint(id) => self.endpoint(id),
            ObjectKey::Service(id) => self.service(id),
            ObjectKey::Template(id) => self.template(id),
            ObjectKey::Task(id) => self.task(id),
            ObjectKey::Secret(id) => {
                let after = self.states[1];
                if after.secret(id).is_some_and(|secret| after.routes_of_secret(secret).next().is_some()) {
                    self.audience.is_urgent = true;
                    self.settings_changed();
                }
            }
            ObjectKey::Token(_) | ObjectKey::Volumes => {}
        }
    }

    fn own(&mut self, key: ObjectKey, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes {
            self.audience.own.entry(node).or_default().insert(key);
        }
    }

    fn settings_changed(&mut self) {
        self.changed.keys.insert(ObjectKey::Cluster);
        self.audience.everyone = true;
    }

    /// Returns the list of the network's changed endpoints.
    fn network_changed(&mut self, id: NetworkId) -> &mut Vec<EndpointId> {
        self.audience.networks.insert(id);
        self.changed.networks.entry(id).or_default()
    }

    fn node(&mut self, id: NodeId) {
        let (after, [old, new]) = (self.states[1], self.states.map(|state| state.node(id).map(peer)));
        self.own(ObjectKey::Node(id), [id]);
        if old != new {
            self.changed.peers.insert(id);
            self.audience.networks.extend(after.shared_networks_of_node(id));
        }
        if old.is_some() != new.is_some() {
            // Relays know all members.
            self.own(ObjectKey::Node(id), after.relay_nodes().map(|(relay, _)| relay));
        }
        self.audience.is_urgent |= new.is_none();
    }

    /// The settings that follow from the nodes.
    fn node_settings(&mut self, keys: &BTreeSet<ObjectKey>) {
        let [was_shared, is_shared] = self.states.map(crate::relays::is_shared_with_routes);
        if was_shared != is_shared || keys.iter().any(|key| matches!(key, ObjectKey::Node(_))) {
            let [old, new] = self.states.map(|state| (Underlay::of(state), managers(state), state.relays()));
            if old != new {
                self.settings_changed();
            }
        }
    }

    fn endpoint(&mut self, id: EndpointId) {
        let [before, after] = self.states;
        let [old, new] = self.states.map(|state| {
            let endpoint = state.endpoint(id)?;
            NetworkId::from_slice(&endpoint.network_id).ok().zip(NodeId::from_slice(&endpoint.node_id).ok())
        });
        self.audience.has_attachment |= old.is_none() && after.endpoint(id).is_some_and(|endpoint| endpoint.task_id.is_empty());
        for (network, node) in old.into_iter().chain(new.filter(|_| old != new)) {
            self.own(ObjectKey::Endpoint(id), [node]);
            if network != INGRESS_NETWORK {
                self.network_changed(network).push(id);
                if old != new && before.is_on_network(node, network) != after.is_on_network(node, network) {
                    self.changed.memberships.insert(network);
                }
            }
        }
    }

    fn service(&mut self, id: ServiceId) {
        let services = self.states.map(|state| state.service(id));
        if let [Some(old), Some(new)] = services
            && (old.spec_version, old.is_retiring, &old.addresses) == (new.spec_version, new.is_retiring, &new.addresses)
        {
            return;
        }
        if let [Some(old), Some(new)] = services
            && old.spec_version != new.spec_version
            && old.spec.iter().chain(&new.spec).chain(&new.previous_spec).any(|spec| spec.policy.is_some())
        {
            // The client waits until these nodes have confirmed the update, even if it leaves the lists as they are.
            let after = self.states[1];
            self.own(ObjectKey::Service(id), after.nodes_of_service(id).map(|(node, _)| node));
        }
        // The sessions ask their nodes about a new path.
        let [old, new] = services.map(|service| {
            service.into_iter().flat_map(|service| &service.spec).flat_map(|spec| spec.bound_paths()).collect::<BTreeSet<_>>()
        });
        self.audience.everyone |= !new.is_subset(&old);
        let addresses = services.into_iter().flatten().flat_map(|service| &service.addresses);
        for network in addresses.filter_map(|address| NetworkId::from_slice(&address.network_id).ok()) {
            let [old, new] = self.states.map(|state| addresses_on(state, [network].into_iter(), |_, service| service == id));
            if old != new {
                self.network_changed(network);
            }
        }
        let [old, new] = services.map(|service| service.and_then(|service| service.spec.as_ref()).map_or(&[][..], |spec| &spec.routes));
        if old != new {
            self.settings_changed();
        }
    }

    fn task(&mut self, id: TaskId) {
        let (after, [old, new]) = (self.states[1], self.states.map(|state| state.task(id).filter(|task| task.assigned_ms > 0)));
        self.own(ObjectKey::Task(id), old.into_iter().chain(new).filter_map(|task| task.node()));
        if let Some(task) = new.filter(|task| task.withdrawn_revision > old.map_or(0, |old| old.withdrawn_revision)) {
            // It waits for these entries even if their backends stay the same, as when its replacement serves on the same node.
            let filter = after.template_of(task).and_then(|template| filter_of_template(after, template));
            self.audience.backends.extend(filter.zip(task.node()));
        }
    }

    /// A template that is added or removed comes and goes with its tasks.
    fn template(&mut self, id: TemplateId) {
        let [before, after] = self.states;
        self.audience.is_urgent |= before.template(id).zip(after.template(id)).is_some_and(|(old, new)| old.policy != new.policy);
        let service = before.template(id).and(after.template(id)).and_then(|template| ServiceId::from_slice(&template.service_id).ok());
        let tasks = service.into_iter().flat_map(|service| after.tasks_of_service(service));
        self.own(ObjectKey::Template(id), tasks.filter_map(|(_, task)| task.node()));
    }

    fn mesh(&mut self, keys: &BTreeSet<ObjectKey>) {
        let [before, after] = self.states;
        let written = keys.iter().filter_map(|key| if let ObjectKey::Service(id) = key { Some(*id) } else { None });
        let mut services: BTreeSet<ServiceId> =
            written.filter(|id| before.mesh_service(*id).or(after.mesh_service(*id)).is_some()).collect();
        let counts: Vec<(ServiceId, NodeId)> = if services.is_empty() { Vec::new() } else { after.changed_task_counts(before).collect() };
        if !self.changed.peers.is_empty() || keys.iter().any(|key| matches!(key, ObjectKey::Network(_))) {
            services.extend(after.mesh_services().map(|(id, _)| id));
        }
        for id in services {
            self.mesh_service(id, counts.iter().filter(|(service, _)| *service == id).map(|(_, node)| *node));
        }
    }

    fn mesh_service(&mut self, id: ServiceId, recounted: impl Iterator<Item = NodeId>) {
        let ([before, after], peers) = (self.states, &self.changed.peers);
        let [old, new] =
            self.states.map(|state| (MeshFilter::of(state, id), state.mesh_service(id).map(|found| without_nodes(state, found))));
        if old != new {
            self.changed.mesh.insert(id);
            self.audience.everyone = true;
            return;
        }
        let (filter, _) = new;
        for node in recounted.chain(peers.iter().copied()) {
            let (old, new) = (filter.backend(before, node), filter.backend(after, node));
            self.changed.mesh.extend((old != new).then_some(id));
            if old != new || (new.is_some() && peers.contains(&node)) {
                self.audience.backends.push((filter, node));
            }
        }
        if !peers.is_empty() {
            let backends = after.nodes_of_service(id).map(|(node, _)| node);
            self.audience.nodes.extend(backends.filter(|backend| peers.iter().any(|entry| filter.may_choose(*entry, *backend))));
        }
    }
}
