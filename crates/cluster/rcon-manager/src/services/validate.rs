//! Checks the specifications of several services without storing them: they are applied to a copy of the state, after what the caller
//! plans to create and remove.

use std::collections::BTreeSet;

use rcon_proto::{
    Bytes, Message, convert,
    v1::{self, op::Op},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NetworkId, NodeId, ServiceId};

use super::{Preview, spec::normalise, views};
use crate::{
    control_service::network_encryption,
    limits::VALIDATED_OBJECTS,
    random::{self, RandomError},
    secrets::known_kind,
};

/// Stands for the data of a planned secret. It is an htpasswd file, as a route may name the secret.
const PLANNED_DATA: &[u8] = b"planned:$2y$05$.....................................................";

pub(super) fn validate(state: &State, request: v1::ValidateServicesRequest) -> Result<v1::ValidateServicesResponse, Failure> {
    let counts = [request.specs.len(), request.planned_networks.len(), request.planned_secrets.len(), request.planned_removals.len()];
    if counts.into_iter().chain([request.planned_encryptions.len()]).any(|count| count > VALIDATED_OBJECTS) {
        let message = format!("at most {VALIDATED_OBJECTS} services, networks or secrets can be validated together");
        return Err(Failure::new(FailureKind::InvalidArgument, message).hint("split the stack"));
    }
    let mut preview = Preview::of(state);
    for id in request.planned_removals.iter().filter_map(|name| state.service_by_name(name)) {
        if preview.state.service(id).is_some() {
            preview.apply(Op::RemoveService(convert::id_bytes(id)))?;
        }
    }
    for name in &request.planned_encryptions {
        if let Some(op) = network_encryption::start(&preview.state, name)? {
            preview.apply(op)?;
        }
    }
    request.planned_networks.iter().try_for_each(|spec| plan_network(&mut preview, spec))?;
    request.planned_secrets.iter().try_for_each(|secret| plan_secret(&mut preview, secret))?;
    let deployed: BTreeSet<String> = request.specs.iter().map(|spec| spec.name.clone()).collect();
    let (mut services, mut steps) = (Vec::new(), vec![preview.state.clone()]);
    for spec in request.specs {
        services.push(validate_one(state, &mut preview, spec));
        steps.push(preview.state.clone());
    }
    for (taker, failure) in rcon_planner::exposed_route_moves(state, &steps) {
        let is_taker = |spec: &v1::ServiceSpec| preview.state.service_by_name(&spec.name) == Some(taker);
        if let Some(validated) = services.iter_mut().rfind(|validated| validated.spec.as_ref().is_some_and(is_taker)) {
            refuse(validated, failure);
        }
    }
    // Only now: an allow list may name a service that comes later in the request.
    for validated in &mut services {
        let id = validated.spec.as_ref().and_then(|spec| preview.state.service_by_name(&spec.name));
        validated.warnings.extend(id.into_iter().flat_map(|id| super::policy_warnings::of_service(&preview.state, id)));
        if let Some(spec) = &validated.spec {
            let before = state.service_by_name(&spec.name).and_then(|id| state.service(id)?.spec.as_ref());
            validated.warnings.extend(rcon_planner::volumes::name_clashes(&preview.state, before, spec, Some(&deployed)));
            if let Some((id, before)) = id.zip(before) {
                validated.warnings.extend(rcon_planner::route_fallback_warnings(&preview.state, id, before));
            }
        }
    }
    propose_build_nodes(state, &mut services);
    Ok(v1::ValidateServicesResponse { services })
}

fn propose_build_nodes(state: &State, services: &mut [v1::ValidatedService]) {
    if rcon_planner::architectures(state).len() < 2 {
        return;
    }
    let nodes: Vec<&v1::Node> = state.nodes().map(|(_, node)| node).collect();
    let id = |node: &v1::Node| NodeId::from_slice(&node.id).ok().map(|id| id.to_string());
    for validated in services {
        let mut chosen = rcon_planner::build_nodes(&nodes, validated.spec.as_ref().and_then(|spec| spec.task.as_ref()));
        validated.spec.iter().for_each(|spec| rcon_planner::require_volume_architectures(state, spec, &mut chosen));
        validated.build_nodes = chosen.into_iter().map(|(name, node)| (name.to_owned(), node.and_then(id).unwrap_or_default())).collect();
    }
}

fn plan_network(preview: &mut Preview, spec: &v1::NetworkSpec) -> Result<(), Failure> {
    if preview.state.network_by_name(&spec.name).is_some() {
        return Ok(());
    }
    let network = v1::Network { id: random_id()?, spec: Some(crate::network_spec::normalise(Some(spec.clone()))?), ..Default::default() };
    preview.apply(Op::CreateNetwork(network)).map_err(|failure| failure.during(format!("network `{}` cannot be created", spec.name)))
}

fn plan_secret(preview: &mut Preview, planned: &v1::SecretName) -> Result<(), Failure> {
    let mut put = v1::PutSecret {
        secret: Some(v1::Secret { id: random_id()?, kind: planned.kind, name: planned.name.clone(), ..Default::default() }),
        data: Some(v1::SecretData { data: Bytes::from_static(PLANNED_DATA), ..Default::default() }),
        ..Default::default()
    };
    if let Some((id, stored)) = preview.state.secret_by_name(known_kind(planned.kind)?, &planned.name) {
        put.secret = Some(stored.clone());
        put.skipped_services = preview.state.services_of_secret(id).map(|(_, service)| service.id.clone()).collect();
    }
    preview.apply(Op::PutSecret(put))
}

fn validate_one(state: &State, preview: &mut Preview, asked: v1::ServiceSpec) -> v1::ValidatedService {
    let current = state.service_by_name(&asked.name).and_then(|id| state.service(id));
    let mut validated = v1::ValidatedService { current: current.map(|service| views::view(state, service)), ..Default::default() };
    match store(preview, asked) {
        Ok(mut spec) => {
            validated.changed = current.and_then(|service| service.spec.as_ref()) != Some(&spec);
            validated.warnings = rcon_planner::volumes::warnings(state, current.and_then(|service| service.spec.as_ref()), &spec);
            validated.warnings.extend(super::cluster_ports::warnings(state, &spec));
            validated.warnings.extend(current.and_then(|service| super::policy_warnings::lifted(service.spec.as_ref()?, &spec)));
            validated.warnings.extend(rcon_planner::route_warnings(current.and_then(|service| service.spec.as_ref()), &spec));
            validated.warnings.extend(rcon_planner::platform_warning(state, current.and_then(|service| service.spec.as_ref()), &spec));
            forget_planned_ids(state, &preview.state, &mut spec);
            validated.network_names = views::network_names(state, [&spec]);
            validated.spec = Some(spec);
        }
        Err(failure) => refuse(&mut validated, failure),
    }
    validated
}

fn refuse(validated: &mut v1::ValidatedService, failure: Failure) {
    validated.spec = None;
    validated.set_refused_field(failure.field.as_deref().and_then(v1::ServiceField::of_flag).unwrap_or_default());
    validated.failure = Some(v1::FailureDetail::decode(rcon_rpc::failure_to_status(failure).details()).unwrap_or_default());
}

/// Creates or updates the service in the preview, and returns its normalised specification.
fn store(preview: &mut Preview, asked: v1::ServiceSpec) -> Result<v1::ServiceSpec, Failure> {
    let spec = normalise(&preview.state, asked)?;
    let op = match preview.state.service_by_name(&spec.name).and_then(|id| preview.state.service(id)) {
        Some(service) => Op::UpdateService(v1::UpdateService {
            service_id: service.id.clone(),
            spec_version: service.spec_version,
            change: v1::ServiceChange::Update.into(),
            spec: Some(spec.clone()),
            ..Default::default()
        }),
        None => Op::CreateService(v1::Service { id: random_id()?, spec: Some(spec.clone()), ..Default::default() }),
    };
    preview.apply(op)?;
    Ok(spec)
}

/// The ids of planned objects exist only in the preview.
fn forget_planned_ids(state: &State, preview: &State, spec: &mut v1::ServiceSpec) {
    let Some(task) = &mut spec.task else { return };
    for used in task.secrets.iter_mut().filter(|used| used.id().is_none_or(|id| state.secret(id).is_none())) {
        used.secret_id.clear();
    }
    for attachment in task.container.iter_mut().flat_map(|container| &mut container.networks) {
        let planned = attachment.network.parse::<NetworkId>().ok().filter(|id| state.network(*id).is_none());
        if let Some(planned) = planned.and_then(|id| preview.network(id)?.spec.as_ref()) {
            attachment.network.clone_from(&planned.name);
        }
    }
}

fn random_id() -> Result<Bytes, Failure> {
    random::id().map(|id: ServiceId| convert::id_bytes(id)).map_err(RandomError::failure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Fixture, service_spec};

    fn outcomes(fixture: &Fixture, request: v1::ValidateServicesRequest) -> Vec<Result<bool, String>> {
        let outcome = |service: v1::ValidatedService| service.failure.map_or(Ok(service.changed), |failure| Err(failure.message));
        validate(&fixture.state, request).unwrap().services.into_iter().map(outcome).collect()
    }

    #[test]
    fn planned_networks_and_secrets_count_as_present_and_keep_their_names() {
        let fixture = Fixture::new();
        let mut spec = service_spec("web", &[], None);
        let task = spec.task.as_mut().unwrap();
        task.container.as_mut().unwrap().networks = vec![v1::NetworkAttachment { network: "back".to_owned(), ..Default::default() }];
        task.secrets = vec![v1::SecretReference { name: "key".to_owned(), ..Default::default() }];
        let planned_networks = vec![v1::NetworkSpec { name: "back".into(), ..Default::default() }];
        let mut request = v1::ValidateServicesRequest { specs: vec![spec], planned_networks, ..Default::default() };
        assert_eq!(outcomes(&fixture, request.clone()), [Err("--secret: there is no secret `key`".to_owned())]);

        request.planned_secrets = vec![v1::SecretName { name: "key".to_owned(), ..Default::default() }];
        let task = validate(&fixture.state, request).unwrap().services.remove(0).spec.unwrap().task.unwrap();
        let normal =
            v1::SecretReference { name: "key".into(), target: "key".into(), data_version: 1, mode: Some(0o444), ..Default::default() };
        assert_eq!((task.container.unwrap().networks[0].network.as_str(), task.secrets), ("back", vec![normal]));
    }

    #[test]
    fn an_allow_list_may_name_a_later_service_of_the_same_request() {
        let mut fixture = Fixture::new();
        let network = fixture.add_network("app", false);
        let mut db = service_spec("db", &[network], None);
        let allow_from = Some(v1::AllowList { entries: vec!["web".to_owned()] });
        db.policy = Some(v1::NetworkPolicy { allow_from, ..Default::default() });
        let warnings = |specs| {
            validate(&fixture.state, v1::ValidateServicesRequest { specs, ..Default::default() }).unwrap().services.remove(0).warnings
        };
        assert_eq!(warnings(vec![db.clone(), service_spec("web", &[network], None)]), [""; 0]);
        assert!(warnings(vec![db]).concat().contains("no service matches `web`"));
    }

    #[test]
    fn an_image_that_no_node_could_parse_is_refused() {
        for (image, reason) in [("web:", "tag is empty"), ("Web", "lower-case"), ("/web", "its name"), ("web@sha256:1", "its digest")] {
            let mut spec = service_spec("web", &[], None);
            spec.task.as_mut().unwrap().container.as_mut().unwrap().image = image.to_owned();
            let refusal = normalise(&Fixture::new().state, spec).unwrap_err();
            assert!(refusal.message.contains(reason), "{image}: {refusal:?}");
        }
    }

    #[test]
    fn a_refusal_names_its_field() {
        use v1::ServiceField as Field;
        type Damage = fn(&mut v1::ServiceSpec);
        fn task(spec: &mut v1::ServiceSpec) -> &mut v1::TaskSpec {
            spec.task.get_or_insert_default()
        }
        fn container(spec: &mut v1::ServiceSpec) -> &mut v1::CreateContainerRequest {
            task(spec).container.get_or_insert_default()
        }
        let cases: [(Field, Damage); 21] = [
            (Field::Hostname, |spec| container(spec).hostname.push_str("{{.Nothing}}")),
            (Field::Log, |spec| container(spec).log.get_or_insert_default().options.extend([("x".to_owned(), String::new())])),
            (Field::AllowTo, |spec| spec.policy.get_or_insert_default().allow_to.get_or_insert_default().entries.push("?".to_owned())),
            (Field::DependsOn, |spec| spec.depends_on.push(Default::default())),
            (Field::Unspecified, |spec| spec.mode = i32::MAX),
            (Field::Replicas, |spec| spec.replicas = Some(u64::MAX)),
            (Field::MaxConcurrent, |spec| spec.max_concurrent = Some(2)),
            (Field::Schedule, |spec| spec.schedule.push_str("@daily")),
            (Field::Update, |spec| spec.update.get_or_insert_default().delay_ms = u64::MAX),
            (Field::Rollback, |spec| spec.rollback.get_or_insert_default().delay_ms = u64::MAX),
            (Field::Restart, |spec| task(spec).restart.get_or_insert_default().window_ms = u64::MAX),
            (Field::Constraints, |spec| task(spec).placement.get_or_insert_default().constraints.push("node.id".to_owned())),
            (Field::Spread, |spec| task(spec).placement.get_or_insert_default().spread.push("rack".to_owned())),
            (Field::Networks, |spec| {
                container(spec).networks.push(v1::NetworkAttachment { network: "absent".into(), ..Default::default() })
            }),
            (Field::Ports, |spec| *spec = service_spec("web", &[], Some(80))),
            (Field::Routes, |spec| spec.routes.push(v1::Route::default())),
            (Field::Secrets, |spec| task(spec).secrets.push(v1::SecretReference { name: "absent".into(), ..Default::default() })),
            (Field::Image, |spec| container(spec).image.clear()),
            (Field::Hostname, |spec| container(spec).hostname.push_str("two words")),
            (Field::StopSignal, |spec| container(spec).stop_signal.push_str("SIGFLY")),
            (Field::CapAdd, |spec| container(spec).security.get_or_insert_default().cap_add.push("FLY".to_owned())),
        ];
        let mut fixture = Fixture::new();
        fixture.create_service(normalise(&fixture.state, service_spec("old", &[], Some(80))).unwrap());
        for (field, damage) in cases {
            let mut spec = service_spec("web", &[], None);
            damage(&mut spec);
            let validated = validate_one(&fixture.state, &mut Preview::of(&fixture.state), spec);
            assert_eq!(validated.refused_field, Some(i32::from(field)), "{field:?}: {:?}", validated.failure);
        }
    }

    #[test]
    fn the_state_machines_rejections_of_subnets_have_reasons() {
        use rcon_types::failure::Reason;
        let mut preview = Preview::of(&Fixture::new().state);
        let pools = preview.state.cluster().unwrap().default_address_pools.clone();
        let subnets: Vec<_> = pools.into_iter().map(|pool| v1::Subnet { prefix: Some(pool), ..Default::default() }).collect();
        let mut plan =
            |name: &str, subnets| plan_network(&mut preview, &v1::NetworkSpec { name: name.into(), subnets, ..Default::default() });
        plan("all", subnets.clone()).unwrap();
        assert_eq!(plan("same", subnets).unwrap_err().reason, Some(Reason::SubnetOverlap));
        assert_eq!(plan("any", Vec::new()).unwrap_err().reason, Some(Reason::PoolsExhausted));
    }

    #[test]
    fn ports_are_checked_against_stored_services_and_earlier_specifications() {
        let mut fixture = Fixture::new();
        fixture.create_service(normalise(&fixture.state, service_spec("old", &[], Some(80))).unwrap());
        let taken = |by: &str| Err(format!("--publish: port 80/tcp is in use by service `{by}`"));
        let request = |names: [&str; 2]| v1::ValidateServicesRequest {
            specs: names.map(|name| service_spec(name, &[], Some(80))).into(),
            ..Default::default()
        };
        assert_eq!(outcomes(&fixture, request(["old", "new"])), [Ok(false), taken("old")]);
        let pruning = v1::ValidateServicesRequest { planned_removals: vec!["old".to_owned()], ..request(["new", "newer"]) };
        assert_eq!(outcomes(&fixture, pruning), [Ok(true), taken("new")]);
    }
}
