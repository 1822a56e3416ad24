//! Swarm's events of services, secrets, configs, nodes and networks, from two states. Pure.

use std::collections::BTreeMap;

use rcon_proto::{replication::STANDBY_EVENT, v1};
use rcon_state::{ObjectKey, State};

/// What an event says of an object.
struct Summary {
    /// In every event.
    constant: Vec<(&'static str, String)>,
    /// As `KEY.old` and `KEY.new` where they have changed.
    tracked: Vec<(&'static str, String)>,
    /// A change of this is an update too, without an attribute.
    revision: String,
}

/// The event of one object between two states, if it has changed in a way that users see.
pub(super) fn of(before: &State, after: &State, key: ObjectKey) -> Option<v1::HostEvent> {
    let states = [before, after];
    let (kind, id, summaries) = match key {
        ObjectKey::Service(id) => ("service", id.to_string(), states.map(|state| state.service(id).and_then(service))),
        ObjectKey::Node(id) => ("node", id.to_string(), states.map(|state| state.node(id).map(node))),
        ObjectKey::Network(id) => ("network", id.to_string(), states.map(|state| state.network(id).and_then(network))),
        ObjectKey::Secret(id) => {
            let kind = states.iter().find_map(|state| state.secret(id))?.kind();
            (kind.noun(), id.to_string(), states.map(|state| state.secret(id).map(secret)))
        }
        ObjectKey::Volumes if !standbys(before).eq(standbys(after)) => {
            return Some(v1::HostEvent { kind: STANDBY_EVENT.to_owned(), ..Default::default() });
        }
        _ => return None,
    };
    let mut attributes = BTreeMap::new();
    let (action, constant) = match summaries {
        [None, None] => return None,
        [None, Some(new)] => ("create", new.constant),
        [Some(old), None] => ("remove", old.constant),
        [Some(old), Some(new)] if (&old.tracked, &old.revision) == (&new.tracked, &new.revision) => return None,
        [Some(old), Some(new)] => {
            for ((name, old), (_, new)) in old.tracked.into_iter().zip(new.tracked).filter(|(old, new)| old != new) {
                attributes.extend([(format!("{name}.old"), old), (format!("{name}.new"), new)]);
            }
            ("update", new.constant)
        }
    };
    attributes.extend(constant.into_iter().map(|(name, value)| (name.to_owned(), value)));
    attributes.retain(|_, value| !value.is_empty());
    Some(v1::HostEvent { time_ns: 0, kind: kind.to_owned(), action: action.to_owned(), id, attributes })
}

fn standbys(state: &State) -> impl Iterator<Item = (u64, Option<rcon_types::NodeId>)> {
    state.replications().map(|record| (record.id, record.standby()))
}

fn service(service: &v1::Service) -> Option<Summary> {
    let spec = service.spec.as_ref()?;
    let image = spec.task.as_ref().and_then(|task| task.container.as_ref()).map(|container| container.image.clone());
    let update = service.status.as_ref().and_then(|status| status.update.as_ref());
    let tracked = vec![
        ("image", image.unwrap_or_default()),
        ("replicas", spec.replicas.map(|replicas| replicas.to_string()).unwrap_or_default()),
        ("updatestate", update.map(|update| word(update.state().as_str_name(), "UPDATE_STATE_")).unwrap_or_default()),
    ];
    Some(Summary { constant: vec![("name", spec.name.clone())], tracked, revision: service.spec_version.to_string() })
}

fn secret(secret: &v1::Secret) -> Summary {
    let tracked = vec![("version", secret.data_version.to_string())];
    Summary { constant: vec![("name", secret.name.clone())], tracked, revision: secret.version.to_string() }
}

fn node(node: &v1::Node) -> Summary {
    let hostname = node.description.as_ref().map(|described| described.hostname.clone()).unwrap_or_default();
    let tracked = vec![
        ("availability", word(node.availability().as_str_name(), "AVAILABILITY_")),
        ("desiredrole", word(node.role().as_str_name(), "ROLE_")),
        ("state", word(node.state().as_str_name(), "NODE_STATE_")),
    ];
    Summary { constant: vec![("name", hostname)], tracked, revision: format!("{:?}", node.labels) }
}

fn network(network: &v1::Network) -> Option<Summary> {
    let spec = network.spec.as_ref()?;
    Some(Summary {
        constant: vec![("name", spec.name.clone()), ("type", spec.driver.clone())],
        tracked: Vec::new(),
        revision: String::new(),
    })
}

/// Docker's word for the value of an enum; empty for an unspecified one.
fn word(value: &str, prefix: &str) -> String {
    value.strip_prefix(prefix).filter(|word| *word != "UNSPECIFIED").unwrap_or_default().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use rcon_proto::convert;
    use rcon_types::Role;

    use super::*;
    use crate::fixture::{Fixture, service_spec};

    /// The events of what `change` does, as lines.
    fn events(fixture: &mut Fixture, change: impl FnOnce(&mut Fixture)) -> Vec<String> {
        let (before, told) = (fixture.state.clone(), fixture.told.len());
        change(fixture);
        let keys = fixture.told[told..].iter().flat_map(|dirty| &dirty.keys);
        let events = keys.filter_map(|key| of(&before, &fixture.state, *key));
        events.map(|event| format!("{} {} {:?}", event.kind, event.action, event.attributes).replace('"', "")).collect()
    }

    #[test]
    fn changes_that_users_see_are_events_with_dockers_attributes() {
        let mut fixture = Fixture::new();
        let node = fixture.add_node(2, Role::Worker);
        let lines = events(&mut fixture, |fixture| fixture.set_state(node, v1::NodeState::Down));
        assert_eq!(lines, ["node update {name: h2, state.new: down, state.old: ready}"]);
        fixture.set_state(node, v1::NodeState::Ready);

        let lines = events(&mut fixture, |fixture| _ = fixture.add_service("web", &[], Some(8080)));
        assert_eq!(lines, ["network create {name: ingress, type: overlay}", "service create {name: web}"]);
        let id = fixture.state.service_by_name("web").unwrap();
        assert_eq!(events(&mut fixture, |fixture| _ = fixture.run_task(id, 1, node)), [""; 0]);

        let update = v1::UpdateService {
            service_id: convert::id_bytes(id),
            spec_version: fixture.state.service(id).unwrap().spec_version,
            change: v1::ServiceChange::Update.into(),
            spec: Some(v1::ServiceSpec { replicas: Some(3), ..service_spec("web", &[], Some(8080)) }),
            ..Default::default()
        };
        let lines = events(&mut fixture, |fixture| _ = fixture.apply(vec![v1::op::Op::UpdateService(update)]));
        assert_eq!(lines, ["service update {name: web, replicas.new: 3, replicas.old: 1}"]);
        let lines = events(&mut fixture, |fixture| _ = fixture.apply(vec![v1::op::Op::RemoveService(convert::id_bytes(id))]));
        assert_eq!(lines, ["service remove {name: web}"]);
    }
}
