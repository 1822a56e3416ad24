//! The body of `POST /containers/create` as a request.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_types::Failure;
use serde::Deserialize;
use serde_json::Value;

use super::{EndpointSettings, config::Config, host_config::HostConfig, items, mounts, networks, read, resources::Resources, submitted};
use crate::invalid;

/// What the Docker Engine API can express beyond [`v1::CreateContainerRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CreateOptions {
    /// As in Docker, no warning names a size of `/dev/shm` that has no effect. Published commands often have one beside `--ipc host`.
    pub omits_namespace_warnings: bool,
    /// How many of the first words of the command belong to the entrypoint.
    pub entrypoint_arguments: usize,
    /// The default host name is the start of the id, even for a container with a name.
    pub hostname_from_id: bool,
    /// Paths that get an anonymous volume unless something else is mounted there.
    pub declared_volumes: Vec<String>,
    /// Built-in network drivers ignore endpoint options outside `com.docker.`, as Docker's do.
    pub ignores_foreign_options: bool,
}

/// A container to create. The request has no name and no platform yet.
#[derive(Debug, Clone, PartialEq)]
pub struct Creation {
    /// The specification.
    pub request: v1::CreateContainerRequest,
    /// The rest of it.
    pub options: CreateOptions,
    /// The caller must fill in the image's command: `Entrypoint: []` drops the image's entrypoint, but keeps that.
    pub needs_image_command: bool,
    /// Fields that have no effect.
    pub warnings: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Sections {
    host_config: Value,
    networking_config: NetworkingConfig,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct NetworkingConfig {
    endpoints_config: BTreeMap<String, EndpointSettings>,
}

/// Converts a body.
///
/// # Errors
/// When it is malformed, or asks for what is not supported.
pub fn creation(body: Value, version: u32) -> Result<Creation, Failure> {
    let (config, sections): (Config, Sections) = (read(body.clone())?, read(body)?);
    let (mut host, resources): (HostConfig, Resources) = (read(sections.host_config.clone())?, read(sections.host_config)?);
    if config.image.is_empty() {
        return Err(invalid("config cannot be empty in order to create a container: Image is missing"));
    }
    super::check_signal(&config.stop_signal)?;
    apply_defaults(&mut host, version);
    let mut warnings = host.check()?;
    let declared_volumes: Vec<String> = config.volumes.keys().cloned().collect();
    let entrypoint = items(&config.entrypoint);
    let entrypoint_arguments = entrypoint.get(1..).unwrap_or_default();
    let limits = resources.limits();
    let request = v1::CreateContainerRequest {
        entrypoint: config.entrypoint.as_ref().map(|words| words.first().cloned().unwrap_or_default()),
        command: [entrypoint_arguments, config.cmd.as_slice()].concat(),
        networks: networks::attachments(&config, &host, &sections.networking_config.endpoints_config, version)?,
        names: Some(networks::names(&host)?),
        publications: networks::publications(&host)?,
        publish_all: host.publish_all_ports,
        exposed_ports: networks::exposed_ports(&config)?,
        mounts: mounts::requested(&host, &declared_volumes)?,
        volumes_from: items(&host.volumes_from).to_vec(),
        storage_bytes: host.storage_bytes()?,
        auto_remove: host.auto_remove,
        restart: resources.restart()?,
        health: config.healthcheck.as_ref().map(|check| check.for_container(&config.shell, &mut warnings)).transpose()?,
        log: Some(host.log()?),
        init: host.init.unwrap_or(false),
        resources: Some(v1::ResourceLimits { block_io: host.block_io(), pids: limits.pids.filter(|limit| *limit > 0), ..limits }),
        security: Some(host.security(&mut warnings)?),
        // A negative timeout waits for ever.
        stop_timeout_s: config.stop_timeout.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX)),
        declared_options: submitted::declared_options(&config, &host),
        image: config.image,
        env: config.env,
        hostname: config.hostname,
        domainname: config.domainname,
        user: config.user,
        workdir: config.working_dir,
        labels: config.labels,
        tty: config.tty,
        open_stdin: config.open_stdin,
        stdin_once: config.stdin_once,
        stop_signal: config.stop_signal,
        ..Default::default()
    };
    let needs_image_command = config.entrypoint.as_ref().is_some_and(Vec::is_empty) && config.cmd.is_empty();
    let options = CreateOptions {
        omits_namespace_warnings: true,
        entrypoint_arguments: entrypoint_arguments.len(),
        hostname_from_id: true,
        declared_volumes,
        ignores_foreign_options: true,
    };
    Ok(Creation { request, options, needs_image_command, warnings })
}

fn apply_defaults(host: &mut HostConfig, version: u32) {
    // Clients of 1.24 remove the container themselves.
    host.auto_remove &= version >= 25;
    if version < 40 && host.ipc_mode.is_empty() {
        "shareable".clone_into(&mut host.ipc_mode);
    }
    if networks::network_name(&host.network_mode) == networks::BRIDGE && host.network_mode != networks::BRIDGE {
        (if version < 45 { "default" } else { networks::BRIDGE }).clone_into(&mut host.network_mode);
    }
}
