//! Decides whether a service that names no `--stop-drain` gets the default wait for requests. Pure.

use rcon_proto::v1;
use rcon_state::State;

pub(super) fn normalise(state: &State, spec: &mut v1::ServiceSpec) {
    let current = state.spec_named(&spec.name);
    choose(spec, current);
}

/// The default alone replaces no task, so a Compose file that an earlier release has deployed stays unchanged.
fn choose(spec: &mut v1::ServiceSpec, current: Option<&v1::ServiceSpec>) {
    let task = spec.task.get_or_insert_default();
    let is_wanted = std::mem::take(&mut task.drains_requests) && task.stop_drain_ms == 0;
    let is_only_change = current.is_some_and(|current| spec.has_same_work(current.task.as_ref(), current.endpoint.as_ref()));
    let drains_requests = is_wanted && !is_only_change && !spec.mode().is_job();
    spec.task.get_or_insert_default().drains_requests = drains_requests;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(drains_requests: bool, stop_drain_ms: u64, force_update: u64) -> v1::ServiceSpec {
        let task = v1::TaskSpec { force_update, stop_drain_ms, drains_requests, ..Default::default() };
        v1::ServiceSpec { task: Some(task), ..Default::default() }
    }

    #[test]
    fn only_an_unset_stop_drain_gets_the_default_and_that_alone_replaces_no_task() {
        let (unset, zero) = (spec(true, 0, 0), spec(false, 0, 0));
        for (name, mut asked, current, expected) in [
            ("a new service", unset.clone(), None, true),
            ("0s", zero.clone(), Some(&unset), false),
            ("a time as well", spec(true, 5, 0), Some(&unset), false),
            ("the same file again", unset.clone(), Some(&unset), true),
            ("the same file after an upgrade", unset.clone(), Some(&zero), false),
            ("a changed file after an upgrade", spec(true, 0, 1), Some(&zero), true),
            ("an update of a stored 0", spec(false, 0, 1), Some(&zero), false),
        ] {
            choose(&mut asked, current);
            assert_eq!(asked.task.unwrap().drains_requests, expected, "{name}");
        }
    }
}
