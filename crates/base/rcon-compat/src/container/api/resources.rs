//! The limits and the restart policy of `HostConfig`, which are also the body of an update.

use rcon_proto::v1::{self, restart_policy::Kind};
use rcon_types::Failure;
use serde::Deserialize;
use serde_json::Value;

use super::{host_config::HostConfig, read};
use crate::invalid;

/// Zero is "not set".
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Resources {
    cpu_shares: u64,
    memory: i64,
    nano_cpus: u64,
    blkio_weight: u32,
    cpu_period: u64,
    cpu_quota: i64,
    cpuset_cpus: String,
    cpuset_mems: String,
    memory_reservation: u64,
    memory_swap: i64,
    memory_swappiness: Option<i64>,
    oom_kill_disable: bool,
    pids_limit: Option<i64>,
    restart_policy: RestartPolicy,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RestartPolicy {
    name: String,
    maximum_retry_count: i64,
}

impl Resources {
    pub fn limits(&self) -> v1::ResourceLimits {
        v1::ResourceLimits {
            memory_bytes: set(self.memory),
            memory_swap_bytes: set(self.memory_swap),
            memory_reservation_bytes: set(self.memory_reservation),
            pids: self.pids_limit.map(|limit| if limit > 0 { limit } else { -1 }),
            nano_cpus: set(self.nano_cpus),
            cpu_shares: set(self.cpu_shares),
            cpu_period_us: set(self.cpu_period),
            // The kernel takes every negative quota as none.
            cpu_quota_us: set(self.cpu_quota.max(-1)),
            cpuset_cpus: set(self.cpuset_cpus.clone()),
            cpuset_mems: set(self.cpuset_mems.clone()),
            blkio_weight: set(self.blkio_weight),
            oom_kill_disable: self.oom_kill_disable,
            // -1 is "as the host"; other values out of range are refused with those above 100.
            memory_swappiness: self.memory_swappiness.filter(|value| *value != -1).map(|value| u32::try_from(value).unwrap_or(u32::MAX)),
            block_io: Vec::new(),
        }
    }

    /// `None` if the policy has no name.
    pub fn restart(&self) -> Result<Option<v1::RestartPolicy>, Failure> {
        let RestartPolicy { name, maximum_retry_count } = &self.restart_policy;
        let kind = match name.as_str() {
            "" if *maximum_retry_count == 0 => return Ok(None),
            "" | "no" => Kind::No,
            "on-failure" => Kind::OnFailure,
            "always" => Kind::Always,
            "unless-stopped" => Kind::UnlessStopped,
            _ => return Err(invalid(format!("invalid restart policy '{name}'; valid values: no, always, on-failure and unless-stopped"))),
        };
        let most = u32::try_from(*maximum_retry_count).map_err(|_| invalid("maximum retry count cannot be negative"))?;
        if most > 0 && kind != Kind::OnFailure {
            return Err(invalid(format!("maximum retry count cannot be used with restart policy '{name}'")));
        }
        Ok(Some(v1::RestartPolicy { kind: kind.into(), most }))
    }
}

fn set<T: Default + PartialEq>(value: T) -> Option<T> {
    Some(value).filter(|value| *value != T::default())
}

/// The body of an update as a request for `container`, and warnings about what has no effect.
///
/// # Errors
/// When it is malformed, or asks for what is not supported.
pub fn update(container: String, body: Value) -> Result<(v1::UpdateContainerRequest, Vec<String>), Failure> {
    let (resources, fixed): (Resources, HostConfig) = (read(body.clone())?, read(body)?);
    let (mut limits, mut warnings) = (resources.limits(), fixed.check()?);
    if limits.memory_swappiness.take().is_some() || !fixed.block_io().is_empty() {
        warnings
            .push("MemorySwappiness and the limits of block devices are unchanged: they are set when a container is created".to_owned());
    }
    warnings.extend(fixed.unchanged_by_update());
    Ok((v1::UpdateContainerRequest { container, restart: resources.restart()?, resources: Some(limits) }, warnings))
}
