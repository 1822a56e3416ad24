//! The swarm as the API returns it, and the requests that create, join and change it.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcon_proto::{convert, services::DEFAULT_TASK_HISTORY, v1};
use rcon_rules::text::{id_text, prefix_text, quoted, time_text};
use rcon_types::{Failure, FailureKind, go_json, id::ClusterKind};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::{Value, json};

use super::{
    node::availability,
    spec::{Driver, Strings},
};
use crate::invalid;

const SECOND_NS: u64 = 1_000_000_000;

/// The body of `POST /swarm/init`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct InitRequest {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    data_path_port: u32,
    /// Whether a manager is to go on alone with its state.
    pub force_new_cluster: bool,
    /// The settings.
    pub spec: SwarmSpec,
    auto_lock_managers: bool,
    availability: String,
    default_addr_pool: Vec<String>,
    subnet_size: u32,
}

/// The body of `POST /swarm/join`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct JoinRequest {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    remote_addrs: Vec<String>,
    join_token: String,
    availability: String,
}

/// The body of `POST /swarm/unlock`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UnlockRequest {
    /// The key as it was printed.
    pub unlock_key: String,
}

/// The settings of a swarm. Only those that rcon has no setting for are serialised, into `Cluster.docker_spec`.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SwarmSpec {
    #[serde(skip_serializing)]
    name: String,
    labels: Strings,
    #[serde(skip_serializing)]
    orchestration: Orchestration,
    raft: Raft,
    dispatcher: Dispatcher,
    #[serde(rename = "CAConfig")]
    ca_config: CaConfig,
    #[serde(skip_serializing)]
    task_defaults: TaskDefaults,
    #[serde(skip_serializing)]
    encryption_config: Option<EncryptionConfig>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Orchestration {
    task_history_retention_limit: Option<u32>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct Raft {
    snapshot_interval: u64,
    keep_old_snapshots: u64,
    log_entries_for_slow_followers: u64,
    election_tick: u64,
    heartbeat_tick: u64,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct Dispatcher {
    heartbeat_period: u64,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct CaConfig {
    #[serde(skip_serializing)]
    node_cert_expiry: u64,
    #[serde(rename = "ExternalCAs", skip_serializing)]
    external_cas: Vec<IgnoredAny>,
    #[serde(rename = "SigningCACert", skip_serializing)]
    signing_ca_cert: String,
    #[serde(rename = "SigningCAKey", skip_serializing)]
    signing_ca_key: String,
    force_rotate: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TaskDefaults {
    log_driver: Option<Driver>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct EncryptionConfig {
    auto_lock_managers: bool,
}

impl InitRequest {
    /// The request that creates the cluster. The rest of [`Self::spec`] is for an update after it.
    ///
    /// # Errors
    /// When a field is malformed, or asks for what rcon does not have.
    pub fn to_wire(&self) -> Result<v1::SwarmInitRequest, Failure> {
        let settings = self.spec.to_wire()?;
        if !(self.spec.ca_config.signing_ca_cert.is_empty() && self.spec.ca_config.signing_ca_key.is_empty()) {
            let failure = invalid("a new swarm cannot be given a root CA: its certificate must name the cluster's id");
            return Err(failure.hint("create the swarm, then run `docker swarm ca --rotate --ca-cert FILE --ca-key FILE`"));
        }
        let pool =
            |text: &String| text.parse().map(convert::prefix_to_wire).map_err(|_| invalid(format!("invalid base pool {}", quoted(text))));
        Ok(v1::SwarmInitRequest {
            advertise_addr: self.advertise_addr.clone(),
            listen_addr: self.listen_addr.clone(),
            data_path_addr: self.data_path_addr.clone(),
            data_path_port: self.data_path_port,
            default_address_pools: self.default_addr_pool.iter().map(pool).collect::<Result<_, _>>()?,
            subnet_length: self.subnet_size,
            availability: availability(&self.availability)?.into(),
            certificate_life_s: settings.certificate_life_s(),
            autolock: self.auto_lock_managers || settings.autolock(),
            task_history_limit: settings.task_history_limit,
            ..Default::default()
        })
    }
}

impl JoinRequest {
    /// The request that joins.
    ///
    /// # Errors
    /// When no manager is named, or the availability is unknown.
    pub fn into_wire(self) -> Result<v1::SwarmJoinRequest, Failure> {
        if self.remote_addrs.is_empty() {
            return Err(invalid("at least 1 RemoteAddr is required to join"));
        }
        Ok(v1::SwarmJoinRequest {
            availability: availability(&self.availability)?.into(),
            token: self.join_token,
            manager_addresses: self.remote_addrs,
            advertise_addr: self.advertise_addr,
            listen_addr: self.listen_addr,
            data_path_addr: self.data_path_addr,
        })
    }
}

impl SwarmSpec {
    /// The update of the cluster's settings. What is absent or zero stays as it is.
    ///
    /// # Errors
    /// When it asks for what rcon does not have.
    pub fn to_wire(&self) -> Result<v1::UpdateClusterRequest, Failure> {
        let unsupported = |what: &str, hint: &str| Err(Failure::new(FailureKind::Unimplemented, format!("rcon has no {what}")).hint(hint));
        if !["", "default"].contains(&self.name.as_str()) {
            return Err(invalid("swarm spec must be named \"default\""));
        }
        if !self.ca_config.external_cas.is_empty() {
            return unsupported("external CAs", "give it a root with `docker swarm ca --rotate --ca-cert FILE --ca-key FILE`");
        }
        if self.task_defaults.log_driver.as_ref().is_some_and(|driver| !driver.name.is_empty() || !driver.options.is_empty()) {
            return unsupported("default log driver for tasks", "set LogDriver in each service");
        }
        Ok(v1::UpdateClusterRequest {
            autolock: self.encryption_config.as_ref().map(|config| config.auto_lock_managers),
            certificate_life_s: Some(self.ca_config.node_cert_expiry.div_ceil(SECOND_NS)).filter(|seconds| *seconds != 0),
            task_history_limit: self.orchestration.task_history_retention_limit,
            docker_spec: serde_json::to_string(self).ok(),
            ..Default::default()
        })
    }

    /// The rotation of the root CA that this asks of `cluster`, if any.
    #[must_use]
    pub fn rotation(&self, cluster: &v1::Cluster) -> Option<v1::RotateAuthorityRequest> {
        let ca = &self.ca_config;
        let is_forced = ca.force_rotate != 0 && ca.force_rotate != Self::stored(cluster).ca_config.force_rotate;
        (is_forced || !ca.signing_ca_cert.is_empty() || !ca.signing_ca_key.is_empty()).then(|| v1::RotateAuthorityRequest {
            root_certificate_pem: ca.signing_ca_cert.clone().into(),
            key_pem: ca.signing_ca_key.clone().into(),
            certificate_life_s: 0,
        })
    }

    fn stored(cluster: &v1::Cluster) -> Self {
        go_json::from_slice(cluster.docker_spec.as_bytes()).unwrap_or_default()
    }
}

/// Docker's `ClusterInfo`: the swarm without its join tokens.
#[must_use]
pub fn cluster_document(cluster: &v1::Cluster, authority: &v1::AuthorityView, autolock: bool) -> Value {
    let SwarmSpec { labels, raft, dispatcher, ca_config, .. } = SwarmSpec::stored(cluster);
    // Docker's defaults, for settings that have no effect here.
    let or = |value: u64, default: u64| if value == 0 { default } else { value };
    let mut ca = json!({"NodeCertExpiry": cluster.certificate_life_s.saturating_mul(SECOND_NS)});
    if ca_config.force_rotate != 0 {
        ca["ForceRotate"] = ca_config.force_rotate.into();
    }
    json!({
        "ID": id_text::<ClusterKind>(&cluster.id),
        "Version": {"Index": cluster.version},
        "CreatedAt": time_text(cluster.created_ms),
        "UpdatedAt": time_text(cluster.created_ms),
        "Spec": {
            "Name": "default",
            "Labels": labels,
            "Orchestration": {"TaskHistoryRetentionLimit": cluster.task_history_limit.unwrap_or(DEFAULT_TASK_HISTORY)},
            "Raft": {
                "SnapshotInterval": or(raft.snapshot_interval, 10_000),
                "KeepOldSnapshots": raft.keep_old_snapshots,
                "LogEntriesForSlowFollowers": or(raft.log_entries_for_slow_followers, 500),
                "ElectionTick": or(raft.election_tick, 10),
                "HeartbeatTick": or(raft.heartbeat_tick, 1),
            },
            "Dispatcher": {"HeartbeatPeriod": or(dispatcher.heartbeat_period, 5 * SECOND_NS)},
            "CAConfig": ca,
            "TaskDefaults": {},
            "EncryptionConfig": {"AutoLockManagers": autolock},
        },
        "TLSInfo": tls_info(authority),
        "RootRotationInProgress": authority.rotating,
        "DefaultAddrPool": cluster.default_address_pools.iter().map(|pool| prefix_text(Some(pool))).collect::<Value>(),
        "SubnetSize": cluster.subnet_length,
        "DataPathPort": cluster.data_path_port,
    })
}

pub(super) fn tls_info(authority: &v1::AuthorityView) -> Value {
    json!({
        "TrustRoot": String::from_utf8_lossy(&authority.root_certificate_pem).replace("\r\n", "\n"),
        "CertIssuerSubject": STANDARD.encode(&authority.root_subject),
        "CertIssuerPublicKey": STANDARD.encode(&authority.root_public_key),
    })
}
