//! What changed of a node's part of the routing mesh between two states. Pure.
//!
//! Sessions hear of many changes that do not affect them, such as those of any node. So a service is computed again only if one of the
//! nodes that changed passes this node's hash filter.

use std::collections::BTreeSet;

use rcon_proto::{assignments::difference, convert, v1};
use rcon_state::{ObjectKey, State};
use rcon_types::{NodeId, ServiceId};

use super::{Selection, default_network, mesh_service, mtu, named_nodes};
use crate::assignments::peer;

/// Fills in the fields of the mesh, as the difference of [`super::Mesh::of`] both states would.
pub fn add_changes(own: NodeId, [before, after]: [&State; 2], keys: &BTreeSet<ObjectKey>, out: &mut v1::AssignmentsDelta) {
    let (old_mtu, new_mtu) = (mtu(before), mtu(after));
    out.mesh_mtu = (old_mtu != new_mtu).then_some(new_mtu);
    if (old_mtu, new_mtu) == (0, 0) {
        return;
    }
    let nodes = keys.iter().filter_map(|key| if let ObjectKey::Node(id) = key { Some(*id) } else { None });
    let nodes = nodes.filter(|id| before.node(*id).map(peer) != after.node(*id).map(peer)).collect();
    let changes = Changes { own, before, after, nodes, counts: after.changed_task_counts(before).collect() };
    let mut services: BTreeSet<ServiceId> =
        keys.iter().filter_map(|key| if let ObjectKey::Service(id) = key { Some(*id) } else { None }).collect();
    if !changes.nodes.is_empty() || keys.iter().any(|key| matches!(key, ObjectKey::Network(_))) {
        services.extend(after.mesh_services().map(|(id, _)| id));
    }
    services.retain(|id| changes.may_affect(*id));
    let [old, new]: [Vec<v1::MeshService>; 2] = [before, after]
        .map(|state| services.iter().filter_map(|id| Some(mesh_service(state, own, *id, state.mesh_service(*id)?))).collect());
    (out.mesh_services, out.removed_mesh_services) = difference(&old, &new);
    let named = [old, new].map(|services| services.iter().flat_map(named_nodes).collect());
    changes.add_peers(&services, named, out);
}

struct Changes<'a> {
    own: NodeId,
    before: &'a State,
    after: &'a State,
    /// The nodes that were added, removed, or differ as peers.
    nodes: BTreeSet<NodeId>,
    /// Where the number of a service's tasks differs.
    counts: Vec<(ServiceId, NodeId)>,
}

impl Changes<'_> {
    /// False if this node's view of a service is certainly the same in both states.
    fn may_affect(&self, id: ServiceId) -> bool {
        let Self { own, before, after, .. } = *self;
        let (old, new) = (before.mesh_service(id), after.mesh_service(id));
        let (Some(old), Some(new)) = (old, new) else { return old.is_some() || new.is_some() };
        let networks = [(before, old), (after, new)].map(|(state, service)| default_network(state, service));
        let selection = Selection::of(after, own, id);
        if old.version != new.version || networks[0] != networks[1] || selection != Selection::of(before, own, id) {
            return true;
        }
        let counted = self.counts.iter().filter(|(service, _)| *service == id).map(|(_, node)| node);
        let is_other_backend = |node: &NodeId| selection.candidate(before, *node) != selection.candidate(after, *node);
        let is_other_entry = |node: &NodeId| selection.accepts(*node) && before.node(*node).is_some() != after.node(*node).is_some();
        counted.chain(&self.nodes).any(is_other_backend) || self.nodes.iter().any(is_other_entry)
    }

    /// `named` has the nodes that the `recomputed` services named before and name now.
    fn add_peers(&self, recomputed: &BTreeSet<ServiceId>, named: [BTreeSet<NodeId>; 2], out: &mut v1::AssignmentsDelta) {
        let [old_named, new_named] = named;
        let candidates: BTreeSet<NodeId> = old_named.symmetric_difference(&new_named).chain(&self.nodes).copied().collect();
        if candidates.is_empty() {
            return;
        }
        let kept = self.named_by_others(recomputed, &candidates);
        for id in candidates {
            let known =
                |state: &State, named: &BTreeSet<NodeId>| state.node(id).filter(|_| named.contains(&id) || kept.contains(&id)).map(peer);
            match (known(self.before, &old_named), known(self.after, &new_named)) {
                (old, Some(new)) if old.as_ref() != Some(&new) => out.mesh_peers.push(new),
                (Some(_), None) => out.removed_mesh_peers.push(convert::id_bytes(id)),
                _ => {}
            }
        }
    }

    /// Those of the candidates that a service names which is the same in both states.
    fn named_by_others(&self, recomputed: &BTreeSet<ServiceId>, candidates: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let mut named = BTreeSet::new();
        for (id, _) in self.after.mesh_services().filter(|(id, _)| !recomputed.contains(id)) {
            let selection = Selection::of(self.after, self.own, id);
            named.extend(candidates.iter().filter(|node| selection.accepts(**node)));
            if candidates.iter().any(|node| selection.candidate(self.after, *node).is_some()) {
                named.extend(selection.backends(self.after).into_iter().map(|(node, _)| node));
            }
        }
        named
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::{super::Mesh, *};
    use crate::fixture::{Fixture, service_spec};

    /// Runs `step`, and compares some nodes' changes with the difference of their whole meshes. Returns how many of them had any.
    fn check(fixture: &mut Fixture, nodes: &[NodeId], step: impl FnOnce(&mut Fixture)) -> usize {
        let (before, told) = (fixture.state.clone(), fixture.told.len());
        step(fixture);
        let is_changed = |node: &&NodeId| {
            let heard = fixture.told[told..].iter().filter(|dirty| dirty.interests(**node));
            let keys = heard.flat_map(|dirty| dirty.keys.iter().copied()).collect();
            let (old, new) = (Mesh::of(&before, **node), Mesh::of(&fixture.state, **node));
            let (mut expected, mut found) = (v1::AssignmentsDelta::default(), v1::AssignmentsDelta::default());
            (expected.mesh_services, expected.removed_mesh_services) = difference(&old.services, &new.services);
            (expected.mesh_peers, expected.removed_mesh_peers) = difference(&old.peers, &new.peers);
            add_changes(**node, [&before, &fixture.state], &keys, &mut found);
            assert_eq!(found, expected);
            old != new
        };
        nodes.iter().step_by(5).filter(is_changed).count()
    }

    /// The property test of `crate::change` has too few nodes for any to be filtered by its hash.
    #[test]
    fn with_many_backends_the_changes_are_the_difference_of_the_whole_meshes() {
        let mut fixture = Fixture::new();
        let nodes: Vec<NodeId> = (2..=200).map(|number| fixture.add_node(number, Role::Worker)).collect();
        // Fixed ids give the same hashes in every run.
        let [web, api] = [("web", 80), ("api", 81)].map(|(name, port)| {
            let (id, spec) = (ServiceId::from_bytes([port; 16]), Some(service_spec(name, &[], Some(port.into()))));
            fixture.apply(vec![v1::op::Op::CreateService(v1::Service { id: convert::id_bytes(id), spec, ..Default::default() })]);
            id
        });
        let tasks: Vec<_> = (1..).zip(&nodes[..128]).map(|(slot, node)| fixture.run_task(web, slot, *node)).collect();
        for (slot, node) in (1..).zip(&nodes[60..]) {
            fixture.run_task(api, slot, *node);
        }
        // The 129th backend moves the cutoff.
        assert!(check(&mut fixture, &nodes, |fixture| _ = fixture.run_task(web, 129, nodes[150])) > 20);
        assert!((1..20).contains(&check(&mut fixture, &nodes, |fixture| _ = fixture.run_task(web, 130, nodes[155]))));
        let told = nodes.iter().filter(|node| fixture.told.last().unwrap().interests(**node)).count();
        assert!((nodes.len() / 4..nodes.len() / 2).contains(&told), "{told} nodes heard that one more backend serves");
        check(&mut fixture, &nodes, |fixture| fixture.stop_task(tasks[70]));
        check(&mut fixture, &nodes, |fixture| fixture.report_task(tasks[70], v1::TaskState::Shutdown));
        for state in [v1::NodeState::Down, v1::NodeState::Ready] {
            assert!(check(&mut fixture, &nodes, |fixture| fixture.set_state(nodes[100], state)) > 0);
        }
        assert!(check(&mut fixture, &nodes, |fixture| _ = fixture.add_node(201, Role::Worker)) > 0);
        let remove = v1::op::Op::RemoveNode(convert::id_bytes(nodes[71]));
        assert!(check(&mut fixture, &nodes, |fixture| _ = fixture.apply(vec![remove])) > 0);
    }
}
