//! From Docker's `ServiceSpec` to rcon's. Managers validate the result.

use rcon_proto::v1::{self, EndpointMode, FailureAction, PublishMode, RestartCondition, ServiceMode, UpdateOrder};
use rcon_rules::{
    service::words,
    text::{id_text, quoted},
};
use rcon_types::{Failure, FailureKind, id::NetworkKind, lookup::is_half_of_stack_name};

use super::{
    choose, container, omit_empty,
    own_fields::keep_own_fields,
    spec::{EndpointSpec, Mode, Placement, Reservations, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig},
    update,
};
use crate::invalid;

/// The largest request that is stored as it was sent. A larger one is shown as managers have normalised it.
const MAX_STORED_BYTES: usize = 64 << 10;

/// A specification for the managers.
#[derive(Debug)]
pub struct Converted {
    /// With the request in its `docker_spec`.
    pub spec: v1::ServiceSpec,
    /// The fields that have no effect.
    pub warnings: Vec<String>,
}

impl ServiceSpec {
    /// The image of its tasks.
    #[must_use]
    pub fn image(&self) -> Option<&str> {
        self.task_template.container_spec.as_ref().map(|container| container.image.as_str())
    }

    /// The specification of a new service. `networks` are the cluster's.
    ///
    /// # Errors
    /// When a field has no meaning, or a network does not exist.
    pub fn create(mut self, networks: &[v1::Network]) -> Result<Converted, Failure> {
        for attachment in self.networks.iter_mut().chain(&mut self.task_template.networks) {
            attachment.target = network_id(&attachment.target, networks)?;
        }
        let mut converted = self.convert()?;
        converted.spec.docker_spec =
            Some(omit_empty::to_json(&self).to_string()).filter(|json| json.len() <= MAX_STORED_BYTES).unwrap_or_default();
        Ok(converted)
    }

    /// The specification that replaces `current`. What a client of API 1.`minor` cannot express stays as it is.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub fn update(mut self, current: &v1::ServiceSpec, networks: &[v1::Network], minor: u32) -> Result<Converted, Failure> {
        if self.name.is_empty() {
            self.name.clone_from(&current.name);
        }
        // An order that is shown already stays automatic only in a document that was read back, which has Docker's defaults.
        let is_named =
            |config: &UpdateConfig| !config.order.is_empty() && (config.failure_action.is_empty() || self.task_template.runtime.is_empty());
        let named_orders = [&self.update_config, &self.rollback_config].map(|config| config.as_ref().is_some_and(is_named));
        update::keep_newer_fields(&mut self, Self::shown(current), minor);
        let kept = crate::policy::keep_unmentioned(&mut self.labels, current);
        let mut converted = self.create(networks)?;
        converted.warnings.extend(kept);
        let shown = Self::of_fields(current).convert().map(|shown| shown.spec).unwrap_or_default();
        keep_own_fields(&mut converted.spec, shown, current.clone());
        for (config, is_named) in [&mut converted.spec.update, &mut converted.spec.rollback].into_iter().zip(named_orders) {
            if let Some(config) = config {
                config.automatic_order &= !is_named;
            }
        }
        Ok(converted)
    }

    /// Also fills in the defaults that Docker stores.
    fn convert(&mut self) -> Result<Converted, Failure> {
        if self.task_template.networks.is_empty() && !self.networks.is_empty() {
            // The deprecated field is shown where it was sent.
            self.task_template.networks.clone_from(&self.networks);
            let converted = self.convert();
            self.task_template.networks.clear();
            return converted;
        }
        let mut warnings = Vec::new();
        let named_orders = [&self.update_config, &self.rollback_config].map(|config| config.iter().any(|config| !config.order.is_empty()));
        let mut spec = v1::ServiceSpec {
            name: self.name.clone(),
            labels: self.labels.clone(),
            task: Some(task(&mut self.task_template, &mut warnings)?),
            endpoint: Some(self.endpoint_spec.as_mut().map(endpoint).transpose()?.unwrap_or_default()),
            update: self.update_config.as_mut().map(update_config).transpose()?,
            rollback: self.rollback_config.as_mut().map(update_config).transpose()?,
            ..Default::default()
        };
        if self.labels.contains_key(rcon_proto::services::STACK_LABEL) {
            let mounts = self.task_template.container_spec.iter().flat_map(|container| &container.mounts);
            spec.required_volumes = mounts.filter_map(|mount| mount.external_volume()).collect();
        }
        set_mode(&mut spec, &mut self.mode)?;
        rcon_proto::routes::take_label(&mut spec)?;
        spec.request_automatic_orders(named_orders);
        rcon_proto::policy::labels::take_of_service(&mut spec)?;
        Ok(Converted { spec, warnings })
    }
}

/// Rounds up, so that a duration which is set does not become none.
pub(super) const fn milliseconds(nanoseconds: u64) -> u64 {
    nanoseconds.div_ceil(1_000_000)
}

/// As [`choose`], and writes Docker's spelling back.
fn settle<T: Copy>(field: &str, word: &mut String, values: &[T], name: fn(T) -> &'static str) -> Result<T, Failure> {
    let value = choose(field, word, values, name)?;
    name(value).clone_into(word);
    Ok(value)
}

/// The id of the overlay with an id, a name, or an unambiguous prefix of an id.
fn network_id(reference: &str, networks: &[v1::Network]) -> Result<String, Failure> {
    if ["host", "none", "bridge"].contains(&reference) || reference.starts_with(rcon_proto::sidecars::PREFIX) {
        return Ok(reference.to_owned());
    }
    let id = |network: &v1::Network| id_text::<NetworkKind>(&network.id);
    let named = networks.iter().find(|network| network.spec.as_ref().is_some_and(|spec| spec.name == reference));
    let mut specs = networks.iter().flat_map(|network| &network.spec);
    let may_be_prefix = !reference.is_empty() && !specs.any(|spec| is_half_of_stack_name(reference, &spec.name));
    let prefixed: Vec<String> =
        networks.iter().map(id).filter(|id| id == reference || (may_be_prefix && id.starts_with(reference))).collect();
    match (named, &prefixed[..]) {
        (_, [id]) if id == reference => Ok(id.clone()),
        (Some(network), _) => Ok(id(network)),
        (None, [id]) => Ok(id.clone()),
        (None, []) => Err(Failure::new(FailureKind::NotFound, format!("network {reference} not found"))),
        (None, several) => Err(invalid(format!("network {reference} is ambiguous ({} matches found)", several.len()))),
    }
}

fn set_mode(spec: &mut v1::ServiceSpec, mode: &mut Mode) -> Result<(), Failure> {
    let chosen = match (&mut mode.replicated, &mode.global, &mut mode.replicated_job, &mode.global_job) {
        (replicated, None, None, None) => {
            spec.replicas = Some(*replicated.get_or_insert_default().replicas.get_or_insert(1));
            ServiceMode::Replicated
        }
        (None, None, Some(job), None) => {
            let concurrent = *job.max_concurrent.get_or_insert(1);
            spec.replicas = Some(*job.total_completions.get_or_insert(concurrent));
            // Without a limit, all run at once; rcon refuses a limit of 0.
            spec.max_concurrent = Some(concurrent).filter(|concurrent| Some(*concurrent) != spec.replicas);
            ServiceMode::ReplicatedJob
        }
        (None, Some(_), None, None) => ServiceMode::Global,
        (None, None, None, Some(_)) => ServiceMode::GlobalJob,
        _ => return Err(invalid("must specify only one service mode")),
    };
    spec.set_mode(chosen);
    Ok(())
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the ratio is checked to be from 0 to 1")]
fn update_config(config: &mut UpdateConfig) -> Result<v1::UpdateConfig, Failure> {
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        return Err(invalid("MaxFailureRatio must be from 0 to 1"));
    }
    let actions = [FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback];
    Ok(v1::UpdateConfig {
        parallelism: Some(config.parallelism),
        delay_ms: milliseconds(config.delay),
        monitor_ms: (config.monitor != 0).then(|| milliseconds(config.monitor)),
        order: settle("Order", &mut config.order, &[UpdateOrder::StopFirst, UpdateOrder::StartFirst], words::update_order)?.into(),
        failure_action: settle("FailureAction", &mut config.failure_action, &actions, words::failure_action)?.into(),
        max_failure_ppm: (config.max_failure_ratio * 1e6).round() as u32,
        deadline_ms: None,
        automatic_order: false,
    })
}

fn endpoint(spec: &mut EndpointSpec) -> Result<v1::EndpointSpec, Failure> {
    let mode = settle("endpoint mode", &mut spec.mode, &[EndpointMode::Vip, EndpointMode::Dnsrr], words::endpoint_mode)?;
    let mut ports = Vec::new();
    for port in &mut spec.ports {
        ports.push(v1::ServicePort {
            protocol: settle("Protocol", &mut port.protocol, &["tcp", "udp", "sctp"], |name| name)?.to_owned(),
            target: port.target,
            published: port.published,
            mode: settle("PublishMode", &mut port.publish_mode, &[PublishMode::Ingress, PublishMode::Host], words::publish_mode)?.into(),
            ..Default::default()
        });
    }
    Ok(v1::EndpointSpec { mode: mode.into(), ports })
}

fn task(spec: &mut TaskSpec, warnings: &mut Vec<String>) -> Result<v1::TaskSpec, Failure> {
    if !["", "container"].contains(&spec.runtime.as_str()) {
        return Err(invalid(format!("unsupported runtime type: {}", quoted(&spec.runtime))).hint("rcon's tasks are containers"));
    }
    "container".clone_into(&mut spec.runtime);
    let reserved = spec.resources.as_ref().and_then(|resources| resources.reservations.as_ref());
    Ok(v1::TaskSpec {
        reservations: reserved.map(|reserved| reservations(reserved, warnings)),
        placement: Some(spec.placement.as_ref().map(|spec| placement(spec, warnings)).unwrap_or_default()),
        restart: Some(spec.restart_policy.as_mut().map(restart_policy).transpose()?.unwrap_or_default()),
        force_update: spec.force_update,
        drains_requests: true,
        ..container::task(spec, warnings)?
    })
}

fn reservations(reserved: &Reservations, warnings: &mut Vec<String>) -> v1::Resources {
    let mut resources = v1::Resources { nano_cpus: reserved.nano_cpus, memory_bytes: reserved.memory_bytes, ..Default::default() };
    for resource in &reserved.generic_resources {
        let discrete = resource.discrete_resource_spec.iter().map(|spec| (&spec.kind, spec.value));
        for (kind, count) in discrete.chain(resource.named_resource_spec.iter().map(|spec| (&spec.kind, 1))) {
            let total = resources.generic.entry(kind.clone()).or_default();
            *total = total.saturating_add(count);
        }
        warnings.extend(resource.named_resource_spec.iter().map(|named| {
            format!("NamedResourceSpec: rcon only counts resources, so any {} is reserved instead of {}", named.kind, quoted(&named.value))
        }));
    }
    resources
}

fn placement(spec: &Placement, warnings: &mut Vec<String>) -> v1::Placement {
    let descriptors = spec.preferences.iter().flat_map(|preference| &preference.spread).map(|spread| spread.spread_descriptor.clone());
    let is_label = |text: &String| ["node.labels.", "engine.labels."].iter().any(|prefix| text.to_ascii_lowercase().starts_with(prefix));
    let (spread, others): (Vec<String>, Vec<String>) = descriptors.partition(is_label);
    warnings.extend(others.iter().map(|text| format!("SpreadDescriptor {} is ignored: it names no node or engine label", quoted(text))));
    // An empty field matches anything. The CLI empties the architecture `arm`.
    let is_linux = |os: &str| os.is_empty() || os.eq_ignore_ascii_case("linux");
    let runs_anywhere = spec.platforms.iter().any(|platform| is_linux(&platform.os) && platform.architecture.is_empty());
    let or = |text: &str, default: &str| if text.is_empty() { default.to_owned() } else { text.to_owned() };
    let platforms =
        spec.platforms.iter().map(|platform| format!("{}/{}", or(&platform.os, "linux"), or(&platform.architecture, "unknown")));
    v1::Placement {
        constraints: spec.constraints.clone(),
        spread,
        max_replicas_per_node: spec.max_replicas,
        platforms: if runs_anywhere { Vec::new() } else { platforms.collect() },
    }
}

fn restart_policy(policy: &mut RestartPolicy) -> Result<v1::TaskRestartPolicy, Failure> {
    let conditions = [RestartCondition::Any, RestartCondition::OnFailure, RestartCondition::None];
    Ok(v1::TaskRestartPolicy {
        condition: settle("RestartCondition", &mut policy.condition, &conditions, words::restart_condition)?.into(),
        delay_ms: policy.delay.map(milliseconds),
        max_attempts: policy.max_attempts,
        window_ms: policy.window.map_or(0, milliseconds),
    })
}
