//! Refuses a service whose container every node would reject.

use rcon_proto::{
    sidecars::PREFIX,
    v1::{self, mount::Source},
};
use rcon_rules::task_template::{self, TaskContext, has_condition};
use rcon_state::State;
use rcon_types::Failure;

/// Checks a normalised specification. An older release may have stored a container that fails; it may stay as it is, so that its service
/// can still be scaled and changed otherwise.
pub(super) fn validate(state: &State, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let Err(failure) = check(spec) else { return Ok(()) };
    let stored = state.spec_named(&spec.name);
    let is_unchanged = stored.is_some_and(|stored| container(stored) == container(spec) && check(stored).is_err());
    if is_unchanged { Ok(()) } else { Err(failure) }
}

fn container(spec: &v1::ServiceSpec) -> Option<(&v1::CreateContainerRequest, &[String])> {
    spec.task.as_ref().and_then(|task| Some((task.container.as_ref()?, &task.entrypoint_args[..])))
}

fn check(spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let Some((container, entrypoint_args)) = container(spec) else { return Ok(()) };
    let sample = TaskContext { service_labels: spec.labels.clone(), ..TaskContext::sample(&spec.name, !spec.mode().is_global()) };
    let mut expanded = task_template::expand(container, &sample)?;
    expanded.command.splice(..0, entrypoint_args.iter().cloned());
    // The node replaces these with its primaries' containers.
    let modes = expanded.security.iter_mut().flat_map(|security| [&mut security.pid, &mut security.ipc]);
    modes.filter(|mode| mode.starts_with(PREFIX)).for_each(String::clear);
    // A template with a condition may be right for other tasks than the sample.
    if has_condition(&container.hostname) {
        expanded.hostname.clear();
    }
    let mut is_conditional = container.mounts.iter().map(mount_has_condition);
    expanded.mounts.retain(|_| is_conditional.next() == Some(false));
    rcon_request::check(&expanded)
}

fn mount_has_condition(mount: &v1::Mount) -> bool {
    let source = match &mount.source {
        Some(Source::Volume(volume)) => volume.name.as_str(),
        Some(Source::Bind(bind)) => bind.source.as_str(),
        Some(Source::Tmpfs(_)) | None => "",
    };
    has_condition(source) || has_condition(&mount.target)
}
