//! Which nodes need a copy of a running service's image, so that it never needs its registry again. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{convert::id_bytes, v1};
use rcon_state::State;
use rcon_types::NodeId;

use super::image_of;

/// How many workers, and how many managers, may hold the second copy.
const CANDIDATES: usize = 3;

/// The ready nodes by their architecture, and by whether they are managers.
type Nodes<'a> = BTreeMap<(&'a str, bool), BTreeSet<NodeId>>;

/// How the services use one image.
#[derive(Default)]
struct Usage {
    /// The ready nodes that have it for a task, or are fetching it.
    nodes: BTreeSet<NodeId>,
    standbys: BTreeSet<NodeId>,
    has_started: bool,
    has_unfinished_tasks: bool,
}

/// The copies of the pinned images that services have now.
pub(super) fn wanted(state: &State) -> Vec<v1::WantedImageCopy> {
    if state.node_count() < 2 {
        return Vec::new();
    }
    let mut nodes = Nodes::new();
    for (id, node) in state.nodes().filter(|(id, _)| is_ready(state, *id)) {
        nodes.entry((architecture(state, id), node.role() == v1::Role::Manager)).or_default().insert(id);
    }
    let mut copies = Vec::new();
    for (image, usage) in usages(state) {
        let mut want = |ids: Vec<NodeId>| {
            copies.push(v1::WantedImageCopy { image: image.to_owned(), node_ids: ids.into_iter().map(id_bytes).collect() });
        };
        if !usage.has_started {
            if usage.has_unfinished_tasks {
                want(Vec::new());
            }
            continue;
        }
        for standby in &usage.standbys {
            want(vec![*standby]);
        }
        if let Some(&only) = usage.nodes.first().filter(|_| usage.nodes.len() == 1) {
            let mut candidates: Vec<NodeId> = usage.standbys.iter().copied().filter(|id| *id != only).take(1).collect();
            // Workers first: a manager whose disk is full endangers the cluster.
            for ring in [false, true].iter().filter_map(|is_manager| nodes.get(&(architecture(state, only), *is_manager))) {
                // The next ids, so that the copies are spread as the tasks are, and stay where they are when other nodes come or go.
                let next = ring.range(only..).chain(ring.range(..only));
                candidates.extend(next.filter(|id| **id != only && !usage.standbys.contains(*id)).take(CANDIDATES));
            }
            if !candidates.is_empty() {
                want(candidates);
            }
        }
    }
    copies
}

fn usages(state: &State) -> BTreeMap<&str, Usage> {
    let mut standbys: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
    for record in state.replications() {
        for claim in record.volumes.iter().flat_map(|name| state.claims_on(name, record.primary())) {
            standbys.entry(claim.service.as_str()).or_default().extend(record.standby().filter(|id| is_ready(state, *id)));
        }
    }
    let mut usages: BTreeMap<&str, Usage> = BTreeMap::new();
    for (id, service) in state.services() {
        let Some(spec) = &service.spec else { continue };
        let Some(image) = image_of(spec.task.as_ref()).filter(|image| image.contains('@')) else { continue };
        let usage = usages.entry(image).or_default();
        usage.standbys.extend(standbys.get(spec.name.as_str()).into_iter().flatten());
        for (_, task) in state.tasks_of_service(id) {
            let is_unfinished = !task.state().is_finished() && !task.is_meant_to_stop();
            usage.has_unfinished_tasks |= is_unfinished;
            let has_image = state.template_of(task).and_then(|template| image_of(template.task.as_ref())) == Some(image);
            let is_holder = has_image && (is_unfinished || task.state() == v1::TaskState::Complete);
            if let Some(node) = task.node().filter(|node| is_holder && is_ready(state, *node)) {
                usage.nodes.insert(node);
                usage.has_started |= task.state() >= v1::TaskState::Running;
            }
        }
    }
    usages
}

fn is_ready(state: &State, id: NodeId) -> bool {
    state.node(id).is_some_and(|node| node.state() == v1::NodeState::Ready)
}

fn architecture(state: &State, id: NodeId) -> &str {
    state.node(id).and_then(|node| node.description.as_ref()).map_or("", |description| description.architecture.as_str())
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::{Fixture, service_spec};

    /// For each copy, the numbers of its first two candidates.
    fn candidates(fixture: &Fixture) -> Vec<Vec<u8>> {
        wanted(&fixture.state).iter().map(|copy| copy.node_ids.iter().take(2).map(|id| id[0]).collect()).collect()
    }

    #[test]
    fn an_image_that_runs_on_one_node_needs_a_copy_on_the_next_ready_worker() {
        let mut fixture = Fixture::new();
        let mut spec = service_spec("web", &[], None);
        spec.task.as_mut().unwrap().container.as_mut().unwrap().image = "web:1@sha256:1".to_owned();
        let service = fixture.create_service(v1::ServiceSpec { replicas: Some(2), ..spec });
        let [h2, h3, h4, _] = [2, 3, 4, 5].map(|number| fixture.add_node(number, Role::Worker));
        assert!(candidates(&fixture).is_empty());
        let task = fixture.assign_task(service, 1, h3);
        assert_eq!(candidates(&fixture), [Vec::<u8>::new()]);
        fixture.report_task(task, v1::TaskState::Running);
        assert_eq!(candidates(&fixture), [[4, 5]]);
        fixture.set_state(h4, v1::NodeState::Down);
        assert_eq!(candidates(&fixture), [[5, 2]]);
        fixture.run_task(service, 2, h2);
        assert!(candidates(&fixture).is_empty());
    }
}
