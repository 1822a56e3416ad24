//! What a sidecar needs of the containers of its primaries. Pure.

use rcon_operations::{Primary, TaskRun};
use rcon_proto::{sidecars, v1};
use rcon_types::{Failure, FailureKind};

/// A service that the sidecar has to wait for. Its container is created once those of its primaries exist, and started once they run.
/// Neither waits until a primary is healthy or listens, since that may be the sidecar's work.
pub fn awaited<'a>(spec: &'a v1::TaskSpec, primaries: &[Primary], own: Option<&TaskRun>) -> Option<&'a str> {
    let is_missing = |service: &&str| {
        let shares_namespace = spec.namespace_primaries().any(|shared| shared == *service);
        match (find(primaries, service), own) {
            (primary, None) => primary.is_none(),
            (primary, Some(_)) if shares_namespace => !primary.is_some_and(|primary| primary.is_running),
            (primary, Some(_)) => primary.is_some_and(|primary| !primary.is_running && !primary.has_ended),
        }
    };
    spec.primaries().into_iter().find(is_missing)
}

/// Whether a primary runs in other namespaces than those that the sidecar has joined.
pub fn has_lost_namespace(spec: &v1::TaskSpec, primaries: &[Primary]) -> bool {
    spec.namespace_primaries().filter_map(|service| find(primaries, service)).any(|primary| primary.is_running && primary.is_restarted)
}

/// Replaces each `service:NAME` by that service's container.
pub fn join(request: &mut v1::CreateContainerRequest, primaries: &[Primary]) -> Result<(), Failure> {
    let networks = request.networks.iter_mut().map(|attachment| &mut attachment.network);
    let namespaces = request.security.iter_mut().flat_map(|security| [&mut security.pid, &mut security.ipc]).chain(networks);
    let mounts = request.volumes_from.iter_mut().map(|reference| ("", reference));
    for (prefix, reference) in namespaces.map(|reference| ("container:", reference)).chain(mounts) {
        let Some(service) = sidecars::primary(reference) else { continue };
        let missing = || Failure::new(FailureKind::NotFound, format!("service `{service}` has no container on this node"));
        let container = find(primaries, service).ok_or_else(missing)?.container;
        let mode = &reference[sidecars::PREFIX.len() + service.len()..];
        *reference = format!("{prefix}{container}{mode}");
    }
    Ok(())
}

fn find<'a>(primaries: &'a [Primary], service: &str) -> Option<&'a Primary> {
    primaries.iter().find(|primary| primary.service == service)
}

#[cfg(test)]
mod tests {
    use rcon_types::ContainerId;

    use super::*;

    const ID: ContainerId = ContainerId::from_bytes([7; 32]);

    fn created() -> Primary {
        Primary { container: ID, service: "vpn".into(), is_running: false, has_ended: false, is_restarted: false }
    }

    fn spec(network: &str, volumes_from: &[&str]) -> v1::TaskSpec {
        let networks = vec![v1::NetworkAttachment { network: network.into(), ..Default::default() }];
        let volumes_from = volumes_from.iter().map(|reference| (*reference).to_owned()).collect();
        v1::TaskSpec { container: Some(v1::CreateContainerRequest { networks, volumes_from, ..Default::default() }), ..Default::default() }
    }

    #[test]
    fn a_namespace_needs_a_running_primary_and_mounts_one_that_has_started() {
        let states =
            [None, Some(created()), Some(Primary { is_running: true, ..created() }), Some(Primary { has_ended: true, ..created() })];
        let waits = |spec: &v1::TaskSpec, own| states.clone().map(|primary| awaited(spec, primary.as_slice(), own).is_some());
        let (network, mounts) = (spec("service:vpn", &[]), spec("none", &["service:vpn:ro"]));
        assert_eq!([waits(&network, None), waits(&mounts, None)], [[true, false, false, false]; 2]);
        assert_eq!(waits(&network, Some(&TaskRun::Created)), [true, true, false, true]);
        assert_eq!(waits(&mounts, Some(&TaskRun::Created)), [false, true, false, false]);
        let restarted = [Primary { is_running: true, is_restarted: true, ..created() }];
        assert!(has_lost_namespace(&network, &restarted) && !has_lost_namespace(&mounts, &restarted));
    }

    #[test]
    fn references_become_containers_or_the_task_is_rejected() {
        let mut asked = spec("service:vpn", &["service:vpn:ro"]).container.unwrap();
        asked.security = Some(v1::Security { pid: "host".into(), ipc: "service:vpn".into(), ..Default::default() });
        assert!(join(&mut asked.clone(), &[]).unwrap_err().message.contains("no container"));
        join(&mut asked, &[created()]).unwrap();
        let (security, container) = (asked.security.unwrap(), format!("container:{ID}"));
        assert_eq!((&asked.networks[0].network, &security.ipc, security.pid.as_str()), (&container, &container, "host"));
        assert_eq!(asked.volumes_from, [format!("{ID}:ro")]);
    }
}
