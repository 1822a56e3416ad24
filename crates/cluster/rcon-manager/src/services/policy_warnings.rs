//! Warns of allow lists that do not do what they seem to. Pure.

use std::collections::BTreeSet;

use rcon_proto::{policy, policy_support::has_lists, services::STACK_LABEL, v1};
use rcon_state::State;
use rcon_types::{ServiceId, policy::Source};

use crate::limits::NAMED_IN_WARNING;

/// The warnings for a service that is stored in `state`, together with all that is deployed with it.
pub(super) fn of_service(state: &State, id: ServiceId) -> Vec<String> {
    warnings(state, id, None)
}

/// The warnings for a command that has stored a service in place of `before`. There are none if it has only scaled it, for example.
pub(super) fn after_change(state: &State, before: Option<&v1::ServiceSpec>, id: ServiceId) -> Vec<String> {
    let Some(spec) = state.service(id).and_then(|service| service.spec.as_ref()) else { return Vec::new() };
    if before.is_some_and(|before| (&before.policy, &before.endpoint, &before.task) == (&spec.policy, &spec.endpoint, &spec.task)) {
        return Vec::new();
    }
    // `docker stack deploy` writes the services of a stack one by one, in any order.
    let may_be_in_deploy = before.is_none() || !spec.docker_spec.is_empty();
    warnings(state, id, stack_of(spec).filter(|_| may_be_in_deploy))
}

/// Sources in `incomplete_stack` are not checked.
fn warnings(state: &State, id: ServiceId, incomplete_stack: Option<&str>) -> Vec<String> {
    let Some((service, spec)) = state.service(id).and_then(|service| Some((service, service.spec.as_ref()?))) else { return Vec::new() };
    let Some(stored) = spec.policy.as_ref().filter(|policy| has_lists(policy)) else { return Vec::new() };
    let (name, rules) = (&spec.name, policy::read(stored).allow_from);
    let sources: BTreeSet<&Source> = rules.iter().flatten().map(|rule| &rule.source).collect();
    let (mut unknown, mut apart) = (BTreeSet::new(), BTreeSet::new());
    for source in sources {
        let (text, matching): (String, Vec<&v1::Service>) = match source {
            Source::Service(other) if !incomplete_stack.is_some_and(|stack| other.starts_with(&format!("{stack}_"))) => {
                (other.clone(), state.service_named(other).into_iter().collect())
            }
            Source::Stack(stack) if incomplete_stack != Some(stack.as_str()) => {
                let is_member = |other: &&v1::Service| other.spec.as_ref().and_then(stack_of) == Some(stack.as_str());
                (format!("stack:{stack}"), state.services().map(|(_, other)| other).filter(is_member).collect())
            }
            _ => continue,
        };
        if matching.is_empty() {
            unknown.insert(text);
        } else if !matching.iter().any(|other| share_a_network(state, service, other)) {
            apart.insert(text);
        }
    }
    let published = service.ports.iter().filter(|_| rules.is_some()).map(|port| format!("{}/{}", port.target, port.protocol));
    let mut warnings = Vec::new();
    warnings.extend(listed(unknown).map(|names| {
        let hint = "standalone containers match only `*`, and flags and labels need the full name STACK_SERVICE";
        format!("--allow-from: no service matches {names}, so that allows nothing yet; {hint}")
    }));
    warnings.extend(
        listed(apart).map(|names| {
            format!("--allow-from: `{name}` shares no network with {names}, so that allows nothing; attach both to one overlay")
        }),
    );
    warnings.extend(listed(published.collect()).map(|ports| {
        format!("--allow-from: `{name}` publishes {ports}; a published port is open to all, also to containers that the list excludes")
    }));
    warnings.extend(of_tasks(state, id, name));
    warnings
}

/// Warnings about running tasks whose lists are not enforced.
fn of_tasks(state: &State, id: ServiceId, name: &str) -> Vec<String> {
    let (mut hosts, mut is_outside_overlays) = (BTreeSet::new(), false);
    for (_, task) in state.tasks_of_service(id).filter(|(_, task)| task.is_active()) {
        let Some((template, node)) = state.template_of(task).zip(task.node().and_then(|id| state.node(id))) else { continue };
        is_outside_overlays |= template.network_ids.is_empty();
        if !rcon_planner::enforces_policy(state, template, node) {
            hosts.extend(node.description.as_ref().map(|description| description.hostname.clone()));
        }
    }
    let moved = listed(hosts).map(|hosts| {
        format!("the allow lists of `{name}` cannot be enforced on {hosts}, so its tasks there are stopped and replaced on other nodes")
    });
    let open = is_outside_overlays.then(|| format!("tasks of `{name}` that are on no overlay have no allow lists until they are replaced"));
    moved.into_iter().chain(open).collect()
}

fn stack_of(spec: &v1::ServiceSpec) -> Option<&str> {
    spec.labels.get(STACK_LABEL).map(String::as_str)
}

fn share_a_network(state: &State, one: &v1::Service, other: &v1::Service) -> bool {
    let owner = other.spec.as_ref().and_then(|spec| state.service_named(&rcon_planner::sidecars::network_owner(state, spec).name));
    let other = owner.unwrap_or(other);
    one.addresses.iter().any(|address| other.addresses.iter().any(|theirs| theirs.network_id == address.network_id))
}

/// The first names in quotes, and the number of the others. `None` without names.
fn listed(names: BTreeSet<String>) -> Option<String> {
    let quoted: Vec<String> = names.into_iter().map(|name| format!("`{name}`")).collect();
    (!quoted.is_empty()).then(|| rcon_types::list::abridged(&quoted, NAMED_IN_WARNING))
}

#[cfg(test)]
mod tests {
    use rcon_types::{NetworkId, Role};

    use super::*;
    use crate::fixture::{Fixture, service_spec};

    /// A service of the stack `shop`.
    fn guarded(name: &str, network: NetworkId, published: Option<u32>, entries: &[&str]) -> v1::ServiceSpec {
        let allow_from = Some(v1::AllowList { entries: entries.iter().map(|entry| (*entry).to_owned()).collect() });
        let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
        v1::ServiceSpec {
            labels,
            policy: Some(v1::NetworkPolicy { allow_from, ..Default::default() }),
            ..service_spec(name, &[network], published)
        }
    }

    #[test]
    fn unknown_sources_sources_on_other_networks_and_published_ports_are_named() {
        let mut fixture = Fixture::new();
        let (app, other) = (fixture.add_network("app", false), fixture.add_network("other", false));
        fixture.add_service("near", &[other, app], None);
        fixture.add_service("far", &[other], None);
        let entries = ["*:80", "far", "near", "shop_db", "stack:mail", "stack:shop", "typo:1", "typo:2"];
        let id = fixture.create_service(guarded("shop_db", app, Some(8080), &entries));
        let warnings = of_service(&fixture.state, id);
        let expected = ["no service matches `stack:mail`, `typo`, so", "shares no network with `far`, so", "publishes `80/tcp`;"];
        assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
        assert!(warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part)), "{warnings:?}");
    }

    #[test]
    fn the_rest_of_a_stack_may_follow_a_creation_and_an_unrelated_update_repeats_no_warning() {
        let mut fixture = Fixture::new();
        let app = fixture.add_network("app", false);
        let spec = guarded("shop_db", app, None, &["shop_web"]);
        let id = fixture.create_service(spec.clone());
        let count = |before: Option<&v1::ServiceSpec>| after_change(&fixture.state, before, id).len();
        assert_eq!([count(None), count(Some(&spec)), count(Some(&guarded("shop_db", app, None, &[])))], [0, 0, 1]);
    }

    #[test]
    fn nodes_that_lose_their_tasks_to_a_list_are_named() {
        let mut fixture = Fixture::new();
        let (app, node) = (fixture.add_network("app", false), fixture.add_node(2, Role::Worker));
        let id = fixture.create_service(guarded("shop_db", app, None, &[]));
        fixture.run_task(id, 1, node);
        assert!(of_service(&fixture.state, id).concat().contains("cannot be enforced on `h2`"));
    }
}
