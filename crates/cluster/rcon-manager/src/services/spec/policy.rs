//! Checks and normalises the allow lists of a specification whose networks, ports and routes are normalised.

use rcon_proto::{policy, policy_support::has_lists, v1};
use rcon_types::Failure;

use super::refusal;

pub(super) fn normalise(spec: &mut v1::ServiceSpec) -> Result<(), Failure> {
    spec.policy = policy::normalise(spec.policy.take())?;
    policy::labels::take_of_service(spec)?;
    let Some(policy) = &spec.policy else { return Ok(()) };
    if !has_lists(policy) {
        return Ok(());
    }
    let flag = if policy.allow_from.is_some() { "--allow-from" } else { "--allow-to" };
    let is_in_mesh = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).any(|port| port.mode() == v1::PublishMode::Ingress);
    // `host` and `none` stand alone.
    let first = spec.task.iter().flat_map(|task| &task.container).find_map(|container| container.networks.first());
    let network = match first.map(|attachment| attachment.network.as_str()) {
        Some(local @ ("host" | "none")) => local,
        // With a port in the routing mesh or a route, its tasks are on the ingress network, which is an overlay.
        None if !is_in_mesh && spec.routes.is_empty() => "bridge",
        _ => return Ok(()),
    };
    Err(refusal(flag, format!("allow lists are enforced only on overlay networks, and the tasks would be on network `{network}`"))
        .hint("create one with `rconctl network create --driver overlay NAME`, and make it the service's network"))
}

#[cfg(test)]
mod tests {
    use super::{super::normalise, *};
    use crate::fixture::{Fixture, service_spec};

    fn guarded(network: Option<&str>, published: Option<u32>, entries: &[&str]) -> v1::ServiceSpec {
        let mut spec = service_spec("db", &[], published);
        let attachment = network.map(|network| v1::NetworkAttachment { network: network.to_owned(), ..Default::default() });
        spec.task.as_mut().unwrap().container.as_mut().unwrap().networks.extend(attachment);
        let allow_to = Some(v1::AllowList { entries: entries.iter().map(|entry| (*entry).to_owned()).collect() });
        v1::ServiceSpec { policy: Some(v1::NetworkPolicy { allow_to, ..Default::default() }), ..spec }
    }

    #[test]
    fn lists_are_accepted_only_for_tasks_on_overlays() {
        let mut fixture = Fixture::new();
        fixture.add_network("app", false);
        for (network, published) in [(Some("app"), None), (None, Some(8080))] {
            let spec = normalise(&fixture.state, guarded(network, published, &["internet:443/tcp", "internet:443"])).unwrap();
            assert_eq!(spec.policy, guarded(None, None, &["internet:443"]).policy);
        }
        for network in [Some("host"), Some("none"), Some("bridge"), None] {
            let message = normalise(&fixture.state, guarded(network, None, &[])).unwrap_err().message;
            assert!(message.starts_with("--allow-to: ") && message.contains(network.unwrap_or("bridge")), "{message}");
        }
        assert!(normalise(&fixture.state, guarded(Some("app"), None, &["web"])).unwrap_err().message.starts_with("--allow-to: "));
    }

    #[test]
    fn lists_are_refused_in_the_container() {
        let fixture = Fixture::new();
        let mut misplaced = guarded(None, Some(8080), &[]);
        misplaced.task.as_mut().unwrap().container.as_mut().unwrap().policy = misplaced.policy.take();
        assert!(normalise(&fixture.state, misplaced).unwrap_err().message.contains("they belong to the service"));
    }
}
