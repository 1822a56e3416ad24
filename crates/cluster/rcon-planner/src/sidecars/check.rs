//! Refuses a change that gives a sidecar a primary that it cannot use. A primary may be removed, after which its sidecars wait.

use std::collections::BTreeSet;

use rcon_proto::{policy, sidecars::primary, v1};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, policy::Source};

use super::{network_owner, of_primary};

/// The longest chain of sidecars of sidecars.
pub(super) const MAX_DEPTH: usize = 8;

/// Checks the state after a change. `changed` has the names of the created, updated and removed services.
///
/// # Errors
/// The first fault that involves one of them, with its name.
pub fn check(before: &State, state: &State, changed: &[&str]) -> Result<(), (String, Failure)> {
    let blame = |names: &[&str], (message, hint): (String, String)| match names.iter().find(|name| changed.contains(name)) {
        Some(name) => Err(((*name).to_owned(), Failure::new(FailureKind::FailedPrecondition, message).hint(hint))),
        None => Ok(()),
    };
    let specs = || state.services().filter(|(_, service)| !service.is_retiring).filter_map(|(_, service)| service.spec.as_ref());
    for spec in specs() {
        for name in primaries(spec) {
            let was_paired = before.spec_named(&spec.name).is_some_and(|old| primaries(old).contains(name));
            fault(state, spec, name, was_paired).map_or(Ok(()), |fault| blame(&[spec.name.as_str(), name], fault))?;
        }
    }
    if specs().all(|spec| spec.task.iter().all(|task| task.network_primary().is_none())) {
        return Ok(());
    }
    for spec in specs() {
        let rules = spec.policy.as_ref().and_then(|stored| policy::read(stored).allow_from);
        let sources = rules.iter().flatten().filter_map(|rule| if let Source::Service(name) = &rule.source { Some(name) } else { None });
        let sources: BTreeSet<&String> = sources.collect();
        for source in sources.iter().filter_map(|name| state.spec_named(name)) {
            let (guarded, name, owner) = (&spec.name, &source.name, &network_owner(state, source).name);
            if !sources.contains(owner) {
                let message = format!("service `{guarded}` allows `{name}`, whose connections cannot be told from those of `{owner}`");
                let hint = format!("`{name}` uses the network of `{owner}`; allow `{owner}`, which includes all its sidecars");
                blame(&[guarded.as_str(), name.as_str()], (message, hint))?;
            }
        }
    }
    Ok(())
}

/// Whether [`check`] could refuse this change of one service in `state`.
#[must_use]
pub fn is_involved(state: &State, old: Option<&v1::ServiceSpec>, new: Option<&v1::ServiceSpec>) -> bool {
    new.is_some_and(|new| new.policy.is_some() || !primaries(new).is_empty())
        || old.is_some_and(|old| of_primary(state, &old.name).next().is_some())
}

/// Why a sidecar cannot use a primary, and the remedy.
fn fault(state: &State, spec: &v1::ServiceSpec, name: &str, was_paired: bool) -> Option<(String, String)> {
    let (sidecar, task) = (&spec.name, spec.task.as_ref()?);
    let because = |why: &str, hint: &str| Some((format!("service `{sidecar}` runs beside `{name}`, {why}"), hint.to_owned()));
    let Some(other) = state.service_named(name).filter(|other| !other.is_retiring).and_then(|other| other.spec.as_ref()) else {
        return because("which does not exist", "create it first; a service of a stack is named STACK_SERVICE").filter(|_| !was_paired);
    };
    if spec.mode().is_global() != other.mode().is_global() {
        return because("and only one of them is global", "make both global, or neither");
    }
    if other.mode().is_job() && task.namespace_primaries().any(|shared| shared == name) {
        return because("a job whose namespaces end with it", "use the namespaces of a service that keeps running");
    }
    if primary(ipc(spec)) == Some(name) && ipc(other) != "shareable" {
        return because("whose IPC namespace is not shareable", &format!("give `{name}` the key `ipc: shareable`"));
    }
    let mut level: BTreeSet<&str> = [name].into();
    for _ in 0..MAX_DEPTH {
        level = level.iter().filter_map(|name| state.spec_named(name)).flat_map(primaries).collect();
    }
    let why = format!("and the primaries of that form a cycle or a chain of more than {MAX_DEPTH}");
    because(&why, "name the service that has the namespaces or mounts itself").filter(|_| !level.is_empty())
}

fn primaries(spec: &v1::ServiceSpec) -> BTreeSet<&str> {
    spec.task.as_ref().map(v1::TaskSpec::primaries).unwrap_or_default()
}

fn ipc(spec: &v1::ServiceSpec) -> &str {
    spec.task.as_ref().and_then(|task| task.container.as_ref()?.security.as_ref()).map_or("", |security| &security.ipc)
}
