//! Docker's `ServiceSpec`, as clients send it and get it back. Durations are in nanoseconds. A field is an `Option` where Go has a pointer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::container::api::{HealthConfig, MountSpec};

pub(super) type Strings = BTreeMap<String, String>;

/// The body of a request that creates or updates a service.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceSpec {
    /// Empty: a generated name, or in an update the current one.
    pub name: String,
    pub(super) labels: Strings,
    pub(super) task_template: TaskSpec,
    pub(super) mode: Mode,
    pub(super) update_config: Option<UpdateConfig>,
    pub(super) rollback_config: Option<UpdateConfig>,
    /// Deprecated; it counts where the task template has no networks.
    pub(super) networks: Vec<NetworkAttachment>,
    pub(super) endpoint_spec: Option<EndpointSpec>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Mode {
    pub replicated: Option<Replicated>,
    pub global: Option<Empty>,
    pub replicated_job: Option<ReplicatedJob>,
    pub global_job: Option<Empty>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
pub(super) struct Empty {}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Replicated {
    pub replicas: Option<u64>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ReplicatedJob {
    pub max_concurrent: Option<u64>,
    pub total_completions: Option<u64>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct UpdateConfig {
    pub parallelism: u64,
    pub delay: u64,
    pub failure_action: String,
    pub monitor: u64,
    pub max_failure_ratio: f64,
    pub order: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct EndpointSpec {
    pub mode: String,
    pub ports: Vec<Port>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Port {
    pub name: String,
    pub protocol: String,
    #[serde(rename = "TargetPort")]
    pub target: u32,
    #[serde(rename = "PublishedPort")]
    pub published: u32,
    pub publish_mode: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct TaskSpec {
    pub container_spec: Option<ContainerSpec>,
    pub resources: Option<Resources>,
    pub restart_policy: Option<RestartPolicy>,
    pub placement: Option<Placement>,
    pub networks: Vec<NetworkAttachment>,
    pub log_driver: Option<Driver>,
    pub force_update: u64,
    pub runtime: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NetworkAttachment {
    pub target: String,
    pub aliases: Vec<String>,
    pub driver_opts: Strings,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Driver {
    pub name: String,
    pub options: Strings,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Resources {
    pub limits: Option<Limits>,
    pub reservations: Option<Reservations>,
}

#[derive(Debug, Clone, Copy, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Limits {
    #[serde(rename = "NanoCPUs")]
    pub nano_cpus: u64,
    pub memory_bytes: i64,
    pub pids: i64,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Reservations {
    #[serde(rename = "NanoCPUs")]
    pub nano_cpus: u64,
    pub memory_bytes: u64,
    pub generic_resources: Vec<GenericResource>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct GenericResource {
    pub named_resource_spec: Option<ResourceSpec<String>>,
    pub discrete_resource_spec: Option<ResourceSpec<u64>>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ResourceSpec<T> {
    #[serde(default)]
    pub kind: String,
    #[serde(default)]
    pub value: T,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct RestartPolicy {
    pub condition: String,
    pub delay: Option<u64>,
    pub max_attempts: u64,
    pub window: Option<u64>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Placement {
    pub constraints: Vec<String>,
    pub preferences: Vec<Preference>,
    pub max_replicas: u64,
    pub platforms: Vec<Platform>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Preference {
    pub spread: Option<Spread>,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Spread {
    pub spread_descriptor: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Platform {
    pub architecture: String,
    #[serde(rename = "OS")]
    pub os: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ContainerSpec {
    pub image: String,
    pub labels: Strings,
    pub command: Vec<String>,
    pub args: Vec<String>,
    pub hostname: String,
    pub env: Vec<String>,
    pub dir: String,
    pub user: String,
    pub groups: Vec<String>,
    pub privileges: Option<Privileges>,
    pub init: Option<bool>,
    pub stop_signal: String,
    #[serde(rename = "TTY")]
    pub tty: bool,
    pub open_stdin: bool,
    pub read_only: bool,
    pub mounts: Vec<MountSpec>,
    pub stop_grace_period: Option<u64>,
    pub healthcheck: Option<HealthConfig>,
    pub hosts: Vec<String>,
    #[serde(rename = "DNSConfig")]
    pub dns_config: Option<DnsConfig>,
    pub secrets: Vec<FileReference>,
    pub configs: Vec<FileReference>,
    pub isolation: String,
    pub sysctls: Strings,
    pub capability_add: Vec<String>,
    pub capability_drop: Vec<String>,
    pub ulimits: Vec<Ulimit>,
    pub oom_score_adj: i32,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Privileges {
    pub credential_spec: Option<CredentialSpec>,
    #[serde(rename = "SELinuxContext")]
    pub selinux_context: Option<SelinuxContext>,
    pub seccomp: Option<Profile>,
    pub app_armor: Option<Profile>,
    pub no_new_privileges: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct CredentialSpec {
    pub config: String,
    pub file: String,
    pub registry: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct SelinuxContext {
    pub disable: bool,
    pub user: String,
    pub role: String,
    pub r#type: String,
    pub level: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Profile {
    pub mode: String,
    /// Base64; only for seccomp in the mode `custom`.
    pub profile: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DnsConfig {
    pub nameservers: Vec<String>,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

/// A secret or a config; the fields of the other kind are empty.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct FileReference {
    pub file: Option<FileTarget>,
    pub runtime: Option<Empty>,
    #[serde(rename = "SecretID")]
    pub secret_id: String,
    pub secret_name: String,
    #[serde(rename = "ConfigID")]
    pub config_id: String,
    pub config_name: String,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct FileTarget {
    pub name: String,
    #[serde(rename = "UID")]
    pub uid: String,
    #[serde(rename = "GID")]
    pub gid: String,
    pub mode: u32,
}

#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Ulimit {
    pub name: String,
    pub soft: i64,
    pub hard: i64,
}
