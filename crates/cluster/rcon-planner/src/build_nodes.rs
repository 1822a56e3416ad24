//! Chooses where the image of a service is built in a cluster of several architectures.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_state::State;

use crate::{constraint, outdated::Version, platform::architecture};

/// The architectures of the nodes that satisfy a task's constraints, each with the node to build on, if one is ready.
///
/// A build gets the sources and their secrets, so only managers and nodes that may run the task are chosen. The choice is stable, as
/// another node has no build cache.
#[must_use]
pub fn build_nodes<'a>(nodes: &[&'a v1::Node], task: Option<&v1::TaskSpec>) -> BTreeMap<&'a str, Option<&'a v1::Node>> {
    let may_run = |node: &v1::Node| constraint::satisfied(task, node);
    let mut chosen: BTreeMap<_, _> =
        nodes.iter().filter(|node| may_run(node)).filter_map(|node| Some((architecture(node)?, None))).collect();
    for (wanted, builder) in &mut chosen {
        let ready = nodes.iter().copied().filter(|node| node.state() == v1::NodeState::Ready && architecture(node) == Some(*wanted));
        *builder = ready.filter(|node| node.role() == v1::Role::Manager || may_run(node)).min_by_key(|node| {
            let is_other_version = Version::of(node) != Version::Same;
            (node.role() != v1::Role::Manager, node.availability() == v1::Availability::Drain, is_other_version, node.created_ms)
        });
    }
    chosen
}

/// The slots whose volumes are looked at.
const EXAMINED_SLOTS: u64 = 1_000;

/// Leaves only the architectures that cannot be built now if a slot's volume is on one of them. The deploy then fails, instead of giving
/// the slot an image that it cannot run when its node returns.
pub fn require_volume_architectures(state: &State, spec: &v1::ServiceSpec, chosen: &mut BTreeMap<&str, Option<&v1::Node>>) {
    let claims = (1..=spec.replicas.unwrap_or(1).min(EXAMINED_SLOTS)).flat_map(|slot| state.claims_of_slot(&spec.name, slot));
    let has_volumes = spec.task.iter().any(|task| task.named_volumes().next().is_some() || task.binds().next().is_some());
    let claims = claims.filter(|claim| has_volumes || !claim.target.is_empty());
    let mut architectures = claims.filter_map(|claim| architecture(state.node(claim.node()?)?));
    if architectures.any(|name| chosen.get(name).is_some_and(Option::is_none)) {
        chosen.retain(|_, builder| builder.is_none());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_architecture_of_the_service_gets_a_ready_node_that_may_see_its_sources() {
        use v1::{
            NodeState::{Down, Ready},
            Role::{Manager, Worker},
        };
        let node = |number: u64, architecture: &str, role: v1::Role, state: v1::NodeState| v1::Node {
            created_ms: number,
            role: role.into(),
            state: state.into(),
            description: Some(v1::NodeDescription {
                hostname: format!("h{number}"),
                architecture: architecture.into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let nodes = [
            node(1, "x86_64", Worker, Ready),
            node(2, "x86_64", Manager, Ready),
            node(3, "aarch64", Worker, Down),
            node(5, "aarch64", Worker, Ready),
            node(4, "aarch64", Worker, Ready),
        ];
        for (constraint, expected) in [
            ("node.role==worker", vec![("amd64", Some(2)), ("arm64", Some(4))]),
            ("node.role==manager", vec![("amd64", Some(2))]),
            ("node.hostname==h5", vec![("arm64", Some(5))]),
            ("node.hostname==h3", vec![("arm64", None)]),
            ("node.hostname==h9", vec![]),
        ] {
            let placement = Some(v1::Placement { constraints: vec![constraint.to_owned()], ..Default::default() });
            let chosen = build_nodes(&nodes.each_ref(), Some(&v1::TaskSpec { placement, ..Default::default() }));
            assert_eq!(Vec::from_iter(chosen.into_iter().map(|(name, node)| (name, node.map(|node| node.created_ms)))), expected);
        }
    }
}
