//! Fills in the update order that a service shows if it names none. The planner chooses the order of each task. Pure.

use rcon_proto::v1::{self, UpdateOrder};

pub(super) fn normalise(spec: &mut v1::ServiceSpec) {
    let listens = !spec.routes.is_empty() || spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).any(|port| port.protocol == "tcp");
    let mut starts_first = listens && spec.task.as_ref().is_some_and(|task| task.can_overlap(spec.endpoint.as_ref()));
    for config in [&mut spec.update, &mut spec.rollback].into_iter().flatten() {
        if config.automatic_order {
            config.set_order(if starts_first { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst });
        }
        // Tasks that must not overlap in an update must not in a rollback either.
        starts_first &= config.order() == UpdateOrder::StartFirst;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Edit = fn(&mut v1::ServiceSpec);

    fn container(spec: &mut v1::ServiceSpec) -> &mut v1::CreateContainerRequest {
        spec.task.get_or_insert_default().container.get_or_insert_default()
    }

    fn bind(spec: &mut v1::ServiceSpec, read_only: bool) {
        let source = Some(v1::mount::Source::Bind(v1::BindMount::default()));
        container(spec).mounts.push(v1::Mount { read_only, source, ..Default::default() });
    }

    fn publish(spec: &mut v1::ServiceSpec, protocol: &str, mode: v1::PublishMode) {
        spec.routes.clear();
        let port = v1::ServicePort { protocol: protocol.to_owned(), mode: mode.into(), ..Default::default() };
        spec.endpoint.get_or_insert_default().ports.push(port);
    }

    #[test]
    fn a_service_with_a_route_or_a_tcp_port_shows_start_first_if_its_tasks_can_overlap() {
        let cases: [(&str, Edit, [bool; 2]); 11] = [
            ("read-only", |spec| bind(spec, true), [true; 2]),
            ("replicas", |spec| spec.replicas = Some(2), [true; 2]),
            ("tcp", |spec| publish(spec, "tcp", v1::PublishMode::Ingress), [true; 2]),
            ("udp", |spec| publish(spec, "udp", v1::PublishMode::Ingress), [false; 2]),
            ("host port", |spec| publish(spec, "tcp", v1::PublishMode::Host), [false; 2]),
            ("no port", |spec| spec.routes.clear(), [false; 2]),
            ("data", |spec| bind(spec, false), [false; 2]),
            ("device", |spec| container(spec).security.get_or_insert_default().devices.push(v1::DeviceMapping::default()), [false; 2]),
            (
                "host",
                |spec| container(spec).networks.push(v1::NetworkAttachment { network: "host".into(), ..Default::default() }),
                [false; 2],
            ),
            ("named for updates", |spec| spec.update = Some(v1::UpdateConfig::default()), [false; 2]),
            ("named for rollbacks", |spec| spec.rollback = Some(v1::UpdateConfig::default()), [true, false]),
        ];
        for (name, edit, expected) in cases {
            let task = Some(v1::TaskSpec::default());
            let mut spec = v1::ServiceSpec { task, routes: vec![v1::Route::default()], ..Default::default() };
            spec.request_automatic_orders([false; 2]);
            edit(&mut spec);
            let configs = |spec: &v1::ServiceSpec| [spec.update, spec.rollback].map(Option::unwrap);
            let asked = configs(&spec).map(|config| config.automatic_order);
            normalise(&mut spec);
            assert_eq!(configs(&spec).map(|config| config.order() == UpdateOrder::StartFirst), expected, "{name}");
            assert_eq!(configs(&spec).map(|config| config.automatic_order), asked, "{name}");
        }
    }
}
