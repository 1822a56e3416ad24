//! Chooses the update order of a service that names none. Pure.

use rcon_proto::v1::{self, PublishMode, UpdateOrder, mount::Source};
use rcon_state::State;

pub(super) fn normalise(state: &State, spec: &mut v1::ServiceSpec) {
    let current = state.service_by_name(&spec.name).and_then(|id| state.service(id)?.spec.as_ref());
    choose(spec, current);
}

/// A service that is updated stop-first may rely on that, so only a new one becomes start-first.
fn choose(spec: &mut v1::ServiceSpec, current: Option<&v1::ServiceSpec>) {
    let is_wanted = match current {
        None => spec.replicas == Some(1) && !spec.routes.is_empty(),
        // A client may also restore an earlier specification.
        Some(current) => [current.update, current.rollback, spec.update].iter().flatten().any(is_automatically_start_first),
    };
    let mut starts_first = is_wanted && tasks_can_overlap(spec);
    for config in [&mut spec.update, &mut spec.rollback].into_iter().flatten() {
        if config.automatic_order {
            config.automatic_order = starts_first;
            config.set_order(if starts_first { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst });
        }
        // Tasks that must not overlap in an update must not in a rollback either.
        starts_first &= config.order() == UpdateOrder::StartFirst;
    }
}

fn is_automatically_start_first(config: &v1::UpdateConfig) -> bool {
    config.automatic_order && config.order() == UpdateOrder::StartFirst
}

fn tasks_can_overlap(spec: &v1::ServiceSpec) -> bool {
    let mut mounts = spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.mounts);
    let mut ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    mounts.all(|mount| mount.read_only || matches!(mount.source, Some(Source::Tmpfs(_))))
        && ports.all(|port| port.mode() != PublishMode::Host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(current: Option<&v1::ServiceSpec>, edit: impl FnOnce(&mut v1::ServiceSpec)) -> v1::ServiceSpec {
        let mut spec = v1::ServiceSpec { replicas: Some(1), routes: vec![v1::Route::default()], ..Default::default() };
        spec.request_automatic_orders([false; 2]);
        edit(&mut spec);
        choose(&mut spec, current);
        spec
    }

    fn starts_first(spec: &v1::ServiceSpec) -> [bool; 2] {
        [spec.update, spec.rollback].map(|config| config.unwrap().order() == UpdateOrder::StartFirst)
    }

    fn bind(spec: &mut v1::ServiceSpec, read_only: bool) {
        let mount = v1::Mount { read_only, source: Some(Source::Bind(v1::BindMount::default())), ..Default::default() };
        spec.task.get_or_insert_default().container.get_or_insert_default().mounts.push(mount);
    }

    #[test]
    fn a_new_service_with_one_replica_and_a_route_starts_first_if_its_tasks_can_overlap() {
        let host_port = v1::ServicePort { mode: PublishMode::Host.into(), ..Default::default() };
        assert_eq!(starts_first(&stored(None, |spec| bind(spec, true))), [true; 2]);
        assert_eq!(starts_first(&stored(None, |spec| spec.rollback = Some(v1::UpdateConfig::default()))), [true, false]);
        for spec in [
            stored(None, |spec| bind(spec, false)),
            stored(None, |spec| spec.endpoint.get_or_insert_default().ports.push(host_port)),
            stored(None, |spec| spec.replicas = Some(2)),
            stored(None, |spec| spec.routes.clear()),
            stored(None, |spec| spec.update = Some(v1::UpdateConfig::default())),
        ] {
            assert_eq!([spec.update, spec.rollback], [Some(v1::UpdateConfig::default()); 2], "{spec:?}");
        }
    }

    #[test]
    fn a_redeploy_keeps_the_order_unless_it_adds_a_writable_mount() {
        let first = stored(None, |_| ());
        assert_eq!(stored(Some(&first), |_| ()), first);
        assert_eq!(starts_first(&stored(Some(&first), |spec| spec.replicas = Some(3))), [true; 2]);
        assert_eq!(starts_first(&stored(Some(&first), |spec| bind(spec, false))), [false; 2]);
        let stop_first = v1::ServiceSpec { update: Some(Default::default()), rollback: Some(Default::default()), ..first };
        assert_eq!(stored(Some(&stop_first), |_| ()), stop_first);
    }
}
