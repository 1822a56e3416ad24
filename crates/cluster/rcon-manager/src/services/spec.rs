//! Checks the specification of a service, and brings it into the one form in which equal specifications are equal messages. Pure.
//!
//! A refusal names the flag of `rconctl service create`. What depends on other services, such as a taken name or port, is checked in `apply`.

mod binds;
mod drain;
mod lifecycle;
mod order;
mod policy;
mod process;
mod routes;
mod secrets;
mod sidecars;
#[cfg(test)]
mod tests;

use rcon_proto::{
    Message, convert, devices,
    services::{DEFAULT_MONITOR_MS, DEFAULT_RESCHEDULE_AFTER_MS, DEFAULT_UPDATE_DEADLINE_MS, INGRESS_NETWORK},
    sidecars::PREFIX,
    v1::{self, PublishMode, ServiceMode},
};
use rcon_state::{
    State,
    limits::{MAX_ALIASES, MAX_SERVICE_PORTS},
};
use rcon_types::{ContainerName, Failure, FailureKind, NodeId, device};

use crate::limits::{MAX_REPLICAS, SERVICE_NETWORKS, SPEC_BYTES};

/// The longest duration in a specification: ten years. Sums of such times cannot overflow.
const LONGEST_MS: u64 = 10 * 366 * 86_400_000;

pub(crate) fn normalise(state: &State, mut spec: v1::ServiceSpec) -> Result<v1::ServiceSpec, Failure> {
    check(spec.encoded_len() <= SPEC_BYTES, "the specification", format!("it has more than {SPEC_BYTES} bytes"))?;
    let mode = ServiceMode::try_from(spec.mode).map_err(|_| refusal("--mode", UNKNOWN))?;
    counts(&mut spec, mode)?;
    spec.update = update_config("--update", spec.update.take(), mode)?;
    spec.rollback = update_config("--rollback", spec.rollback.take(), mode)?;
    spec.job_deadline_ms = spec.job_deadline_ms.filter(|_| spec.runs_once());
    duration("--update-deadline", spec.job_deadline_ms.unwrap_or(0))?;
    duration("--reschedule-after", *spec.reschedule_after_ms.get_or_insert(DEFAULT_RESCHEDULE_AFTER_MS))?;
    check(spec.origin_node_id.is_empty() || NodeId::from_slice(&spec.origin_node_id).is_ok(), "origin_node_id", "it is no node's id")?;
    let has_one_task = spec.replicas.is_some_and(|replicas| replicas <= 1);
    let task = spec.task.get_or_insert_default();
    task_settings(task, mode)?;
    device_requests(task)?;
    lifecycle::normalise(task)?;
    secrets::normalise(state, task)?;
    let container = task.container.get_or_insert_default();
    container_settings(container)?;
    networks(state, &mut container.networks, has_one_task).map_err(|failure| failure.field("--network"))?;
    ports(spec.endpoint.get_or_insert_default(), &container.networks)?;
    restrict_api_socket(state, &mut spec)?;
    routes::normalise(state, &mut spec).map_err(|failure| failure.field("--route"))?;
    policy::normalise(&mut spec)?;
    sidecars::validate(&spec)?;
    order::normalise(&mut spec);
    binds::normalise(state, &mut spec);
    drain::normalise(state, &mut spec);
    required_volumes(&mut spec);
    rcon_planner::volumes::standby::validate(&spec)?;
    crate::certificates::from_job::check_spec(state, &spec)?;
    process::validate(state, &spec)?;
    rcon_planner::validate(&spec)?;
    check_runnable(state, &spec)?;
    Ok(spec)
}

/// Refuses a normalised specification that the cluster cannot run now. That may also hold for an earlier one, which a rollback restores.
pub(crate) fn check_runnable(state: &State, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    super::cluster_ports::check_service(state, spec)?;
    let current = state.service_named(&spec.name);
    current.iter().try_for_each(|service| rcon_planner::outdated::check_update(state, service, spec))?;
    rcon_planner::volumes::standby::check_failover(state, current.and_then(|service| service.spec.as_ref()), spec)?;
    rcon_planner::outdated::check_additions(state, current, spec)
}

/// A service from before the restriction keeps its access until it is deployed again. Scaling is no deploy, and must replace no task.
fn restrict_api_socket(state: &State, spec: &mut v1::ServiceSpec) -> Result<(), Failure> {
    let current = state.spec_named(&spec.name);
    let scaled = current.filter(|old| old.replicas != spec.replicas && (&old.labels, &old.endpoint) == (&spec.labels, &spec.endpoint));
    let task = spec.task.get_or_insert_default();
    let is_exempt =
        scaled.and_then(|old| old.task.as_ref()).is_some_and(|old| !old.restricts_api_socket && old.container == task.container);
    let mounts = task.container.iter().flat_map(|container| &container.mounts);
    let mut sockets = mounts.filter(|mount| !is_exempt && mount.binds_api_socket_read_only()).peekable();
    task.restricts_api_socket = sockets.peek().is_some();
    // Its nodes would reject the tasks, after the update has stopped the first old one.
    let is_control =
        |mount: &v1::Mount| matches!(&mount.source, Some(v1::mount::Source::Bind(bind)) if bind.source.ends_with("/rcond.sock"));
    check(!sockets.any(is_control), "--mount", "rcond.sock has no read-only mode; bind /var/run/docker.sock instead, or leave out `ro`")
}

/// Keeps those that are mounted, which also limits their number.
fn required_volumes(spec: &mut v1::ServiceSpec) {
    let is_mounted = |name: &String| spec.task.iter().flat_map(v1::TaskSpec::named_volumes).any(|(_, volume)| volume.name == *name);
    spec.required_volumes.retain(is_mounted);
    spec.required_volumes.sort();
    spec.required_volumes.dedup();
}

const UNKNOWN: &str = "this version does not support that value";

fn refusal(flag: &str, why: impl std::fmt::Display) -> Failure {
    Failure::new(FailureKind::InvalidArgument, why.to_string()).in_field(flag)
}

fn check(holds: bool, flag: &str, why: impl std::fmt::Display) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(refusal(flag, why)) }
}

fn duration(flag: &str, ms: u64) -> Result<(), Failure> {
    check(ms <= LONGEST_MS, flag, "it is longer than ten years")
}

/// An empty message means the same as none.
fn drop_empty<T: Default + PartialEq>(message: &mut Option<T>) {
    message.take_if(|message| *message == T::default());
}

fn counts(spec: &mut v1::ServiceSpec, mode: ServiceMode) -> Result<(), Failure> {
    if mode.is_global() {
        check(spec.replicas.is_none(), "--replicas", "a global service has one task on each node")?;
    } else {
        check(*spec.replicas.get_or_insert(1) <= MAX_REPLICAS, "--replicas", format!("a service has at most {MAX_REPLICAS}"))?;
    }
    check(spec.max_concurrent.is_none() || mode == ServiceMode::ReplicatedJob, "--max-concurrent", "it needs --mode replicated-job")?;
    check(spec.max_concurrent != Some(0), "--max-concurrent", "with 0 the job would never run")?;
    check(spec.schedule.is_empty() || mode.is_job(), "--schedule", "it needs --mode replicated-job or global-job")
}

fn update_config(prefix: &str, config: Option<v1::UpdateConfig>, mode: ServiceMode) -> Result<Option<v1::UpdateConfig>, Failure> {
    let mut config = config.unwrap_or_default();
    let flag = |name: &str| format!("{prefix}-{name}");
    if mode.is_job() {
        check(config == v1::UpdateConfig::default(), &flag("*"), "a job has no such settings: a change of its tasks runs it again")?;
        return Ok(None);
    }
    config.parallelism.get_or_insert(1);
    duration(&flag("delay"), config.delay_ms)?;
    duration(&flag("monitor"), *config.monitor_ms.get_or_insert(DEFAULT_MONITOR_MS))?;
    duration(&flag("deadline"), *config.deadline_ms.get_or_insert(DEFAULT_UPDATE_DEADLINE_MS))?;
    check(config.max_failure_ppm <= 1_000_000, &flag("max-failure-ratio"), "the ratio must be from 0 to 1")?;
    check(v1::UpdateOrder::try_from(config.order).is_ok(), &flag("order"), UNKNOWN)?;
    let action = v1::FailureAction::try_from(config.failure_action).map_err(|_| refusal(&flag("failure-action"), UNKNOWN))?;
    check(action != v1::FailureAction::Rollback || prefix == "--update", &flag("failure-action"), "a rollback is never rolled back")?;
    Ok(Some(config))
}

fn task_settings(task: &mut v1::TaskSpec, mode: ServiceMode) -> Result<(), Failure> {
    drop_empty(&mut task.reservations);
    let placement = task.placement.get_or_insert_default();
    check(
        placement.max_replicas_per_node == 0 || !mode.is_global(),
        "--replicas-max-per-node",
        "a global service has one task on each node",
    )?;
    let restart = task.restart.get_or_insert_default();
    let condition = v1::RestartCondition::try_from(restart.condition).map_err(|_| refusal("--restart-condition", UNKNOWN))?;
    if mode.is_job() && condition == v1::RestartCondition::Any {
        restart.set_condition(v1::RestartCondition::OnFailure);
    }
    duration("--restart-delay", restart.delay_ms.unwrap_or(0))?;
    duration("--restart-window", restart.window_ms)?;
    duration("--stop-drain", task.stop_drain_ms)
}

fn device_requests(task: &v1::TaskSpec) -> Result<(), Failure> {
    for (flag, wire) in [("--gpus", task.reserved_devices()), ("--device", task.shared_devices())] {
        let requests = devices::requests(wire);
        let checked = device::check_limits(&requests).and_then(|()| requests.iter().try_for_each(device::DeviceRequest::check));
        checked.map_err(|reason| refusal(flag, reason))?;
    }
    Ok(())
}

fn container_settings(container: &mut v1::CreateContainerRequest) -> Result<(), Failure> {
    rcon_types::registry::check_image(&container.image)
        .map_err(|reason| refusal("--image", format!("`{}` is not a valid image reference: {reason}", container.image.escape_debug())))?;
    drop_empty(&mut container.restart);
    drop_empty(&mut container.health);
    drop_empty(&mut container.log);
    drop_empty(&mut container.resources);
    drop_empty(&mut container.security);
    drop_empty(&mut container.names);
    let shares = |mode: &String| mode.starts_with("container:");
    let unsupported = [
        ("name", !container.name.is_empty()),
        ("auto_remove", container.auto_remove),
        ("restart", container.restart.is_some()),
        ("publications", !container.publications.is_empty() || container.publish_all),
        ("allow lists of its own; they belong to the service", container.policy.is_some()),
        ("links", container.names.iter().any(|names| !names.links.is_empty())),
        ("namespaces of other containers", container.security.iter().any(|security| shares(&security.pid) || shares(&security.ipc))),
    ];
    if let Some((what, _)) = unsupported.into_iter().find(|(_, is_set)| *is_set) {
        return Err(refusal("the specification", format!("the container of a task cannot have {what}")));
    }
    check(container.security.iter().all(|security| security.umask() <= 0o777), "umask", "it is at most 0777")?;
    // Stable, so that the last of two equal names still wins.
    container.env.sort_by(|a, b| a.split('=').next().cmp(&b.split('=').next()));
    Ok(())
}

/// Replaces the names of overlays by their ids.
fn networks(state: &State, networks: &mut Vec<v1::NetworkAttachment>, has_one_task: bool) -> Result<(), Failure> {
    const FLAG: &str = "--network";
    check(networks.len() <= SERVICE_NETWORKS, FLAG, format!("a service has at most {SERVICE_NETWORKS} networks"))?;
    let is_alone = networks.len() == 1;
    for attachment in networks.iter_mut() {
        let name = attachment.network.escape_debug().to_string();
        let has_address = attachment.has_fixed_address();
        check(!has_address || has_one_task, FLAG, "only a service with at most one replica can have a fixed address")?;
        let lengths = [(&attachment.ipv4, 4), (&attachment.ipv6, 16), (&attachment.mac, 6)];
        check(lengths.iter().all(|(address, bytes)| address.is_empty() || address.len() == *bytes), FLAG, "an address is malformed")?;
        let v1::NetworkAttachment { network, aliases, ipv4, ipv6, mac, .. } = attachment.clone();
        let plain = v1::NetworkAttachment { network, aliases, ipv4, ipv6, mac, ..Default::default() };
        check(*attachment == plain, FLAG, "tasks cannot have link-local addresses, driver options, gateway priorities or links")?;
        if ["host", "none", "bridge"].contains(&name.as_str()) || name.starts_with(PREFIX) {
            check(!has_address, FLAG, format!("only an overlay gives a task a fixed address, and `{name}` is none"))?;
            check(is_alone && attachment.aliases.is_empty(), FLAG, format!("`{name}` cannot be combined with other networks or aliases"))?;
            continue;
        }
        let (id, _) = state.network_by_reference(&attachment.network).map_err(|failure| match failure.kind {
            FailureKind::NotFound => Failure::new(FailureKind::NotFound, format!("{FLAG}: the cluster has no overlay network `{name}`"))
                .hint(format!("`rconctl network create --driver overlay {name}` creates it; {}", failure.hint.unwrap_or_default())),
            _ => failure,
        })?;
        check(id != INGRESS_NETWORK, FLAG, format!("`{name}` belongs to the routing mesh; --publish attaches tasks where needed"))?;
        check(attachment.aliases.len() <= MAX_ALIASES, FLAG, format!("a service has at most {MAX_ALIASES} aliases on a network"))?;
        for alias in &attachment.aliases {
            ContainerName::parse_long(alias).map_err(|error| refusal(FLAG, format!("alias: {error}")))?;
        }
        attachment.network = id.to_string();
        attachment.aliases.sort();
        attachment.aliases.dedup();
    }
    let is_repeated =
        |(position, one): (usize, &v1::NetworkAttachment)| networks[..position].iter().any(|other| other.network == one.network);
    check(!networks.iter().enumerate().any(is_repeated), FLAG, "a network is named twice")?;
    // That is where tasks without a network are.
    networks.retain(|attachment| attachment.network != "bridge");
    Ok(())
}

fn ports(endpoint: &mut v1::EndpointSpec, networks: &[v1::NetworkAttachment]) -> Result<(), Failure> {
    const FLAG: &str = "--publish";
    let mode = v1::EndpointMode::try_from(endpoint.mode).map_err(|_| refusal("--endpoint-mode", UNKNOWN))?;
    check(endpoint.ports.len() <= MAX_SERVICE_PORTS, FLAG, format!("a service has at most {MAX_SERVICE_PORTS} ports"))?;
    let is_on = |network: &str| networks.iter().any(|attachment| attachment.network == network);
    for port in &mut endpoint.ports {
        if port.protocol.is_empty() {
            "tcp".clone_into(&mut port.protocol);
        }
        let in_mesh = PublishMode::try_from(port.mode).map_err(|_| refusal(FLAG, UNKNOWN))? == PublishMode::Ingress;
        check(["tcp", "udp", "sctp"].contains(&port.protocol.as_str()), FLAG, "the protocols are tcp, udp and sctp")?;
        check((1..=0xffff).contains(&port.target) && port.published <= 0xffff, FLAG, "a port must be from 1 to 65535")?;
        convert::ip("address", &port.address).map_err(|error| refusal(FLAG, error))?;
        check(!is_on("none"), FLAG, "tasks on network `none` have no ports to publish")?;
        check(!in_mesh || !is_on("host"), FLAG, "the routing mesh does not reach tasks on network `host`; publish with mode=host")?;
        check(!in_mesh || port.protocol != "sctp", FLAG, "the routing mesh carries tcp and udp; publish sctp with mode=host")?;
        check(!in_mesh || mode == v1::EndpointMode::Vip, FLAG, "--endpoint-mode dnsrr has no routing mesh; publish with mode=host")?;
    }
    endpoint.ports.sort_by_cached_key(|port| (port.target, port.protocol.clone(), port.published, port.mode, port.address.clone()));
    Ok(())
}
