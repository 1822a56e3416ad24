//! Checks what a sidecar asks for. Whether its primaries suit it depends on them, and is checked by `rcon_planner::sidecars`.

use rcon_proto::{sidecars::PREFIX, v1};
use rcon_types::{ContainerName, Failure};

use super::{check, refusal};

/// The most services that one sidecar names.
const MAX_PRIMARIES: usize = 16;

/// The allow lists and routes of `spec` must have been taken from its labels.
pub(super) fn validate(spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let Some(task @ v1::TaskSpec { container: Some(container), .. }) = &spec.task else { return Ok(()) };
    check(container.volumes_from.len() <= MAX_PRIMARIES, "volumes_from", format!("it has at most {MAX_PRIMARIES} entries"))?;
    for text in &container.volumes_from {
        reference("volumes_from", text.strip_suffix(":ro").or_else(|| text.strip_suffix(":rw")).unwrap_or(text), spec)?;
    }
    let modes = container.security.iter().flat_map(|security| [("pid", &security.pid), ("ipc", &security.ipc)]);
    for (field, text) in modes.chain(container.networks.iter().map(|attachment| ("--network", &attachment.network))) {
        if text.starts_with(PREFIX) {
            reference(field, text, spec)?;
        }
    }
    let Some(primary) = task.network_primary() else { return Ok(()) };
    let names = container.names.clone().unwrap_or_default();
    let conflicts = [
        ("--publish", "published ports", spec.endpoint.iter().any(|endpoint| !endpoint.ports.is_empty())),
        ("--route", "routes", !spec.routes.is_empty()),
        ("--hostname", "a host name", !container.hostname.is_empty()),
        ("--dns", "DNS servers", !names.servers.is_empty()),
        ("--host", "extra hosts", !names.extra_hosts.is_empty()),
        ("--allow-from", "allow lists", spec.policy.as_ref().is_some_and(|policy| policy.allow_from.is_some())),
        ("--allow-to", "allow lists", spec.policy.as_ref().is_some_and(|policy| policy.allow_to.is_some())),
    ];
    conflicts.into_iter().find(|(.., is_set)| *is_set).map_or(Ok(()), |(flag, what, _)| {
        Err(refusal(flag, format!("a service that uses the network of `{primary}` cannot have {what} of its own"))
            .hint(format!("move the setting to `{primary}`")))
    })
}

fn reference(field: &str, text: &str, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let name = text.strip_prefix(PREFIX).filter(|name| name.parse::<ContainerName>().is_ok());
    check(name.is_some(), field, format!("`{}` is not `service:NAME`; a task can only use another service", text.escape_debug()))?;
    check(name != Some(spec.name.as_str()), field, "a service cannot be its own sidecar")
}
