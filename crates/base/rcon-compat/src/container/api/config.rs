//! `Config`: the part of a container's specification that does not depend on the host.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_types::Failure;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use super::is_zero;
use crate::invalid;

const NANOS_PER_MS: i64 = 1_000_000;

/// Only the fields that a container's view does not have as they were sent are serialised.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Config {
    #[serde(skip_serializing)]
    pub hostname: String,
    #[serde(skip_serializing)]
    pub domainname: String,
    #[serde(skip_serializing)]
    pub user: String,
    #[serde(skip_serializing)]
    pub exposed_ports: BTreeMap<String, IgnoredAny>,
    #[serde(skip_serializing)]
    pub tty: bool,
    #[serde(skip_serializing)]
    pub open_stdin: bool,
    #[serde(skip_serializing)]
    pub env: Vec<String>,
    #[serde(skip_serializing)]
    pub cmd: Vec<String>,
    #[serde(skip_serializing)]
    pub entrypoint: Option<Vec<String>>,
    #[serde(skip_serializing)]
    pub image: String,
    #[serde(skip_serializing)]
    pub labels: BTreeMap<String, String>,
    #[serde(skip_serializing)]
    pub volumes: BTreeMap<String, IgnoredAny>,
    pub attach_stdin: bool,
    pub attach_stdout: bool,
    pub attach_stderr: bool,
    pub stdin_once: bool,
    pub healthcheck: Option<HealthConfig>,
    pub args_escaped: bool,
    pub working_dir: String,
    pub network_disabled: bool,
    pub mac_address: String,
    pub on_build: Option<Vec<String>>,
    pub stop_signal: String,
    pub stop_timeout: Option<i64>,
    pub shell: Vec<String>,
}

/// A health check. Times are in nanoseconds; zero inherits from the image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HealthConfig {
    #[serde(skip_serializing_if = "is_zero")]
    test: Vec<String>,
    #[serde(skip_serializing_if = "is_zero")]
    interval: i64,
    #[serde(skip_serializing_if = "is_zero")]
    timeout: i64,
    #[serde(skip_serializing_if = "is_zero")]
    start_period: i64,
    #[serde(skip_serializing_if = "is_zero")]
    start_interval: i64,
    #[serde(skip_serializing_if = "is_zero")]
    retries: i64,
}

impl HealthConfig {
    /// The check, with `/bin/sh -c` as the shell.
    ///
    /// # Errors
    /// When a time is below a millisecond, a number is negative, or the type of the test is unknown.
    pub fn to_wire(&self) -> Result<v1::HealthCheck, Failure> {
        self.with_shell(&[])
    }

    /// The check of a container. As in Docker, a test of an unknown type switches it off.
    pub(super) fn for_container(&self, shell: &[String], warnings: &mut Vec<String>) -> Result<v1::HealthCheck, Failure> {
        match self.test.first().filter(|kind| !["", "NONE", "CMD", "CMD-SHELL"].contains(&kind.as_str())) {
            Some(kind) => {
                warnings.push(format!("Healthcheck has no effect: Test starts with `{kind}`, not with CMD or CMD-SHELL"));
                Self { test: vec!["NONE".to_owned()], ..self.clone() }.with_shell(shell)
            }
            None => self.with_shell(shell),
        }
    }

    pub(super) fn with_shell(&self, shell: &[String]) -> Result<v1::HealthCheck, Failure> {
        let time = |name: &str, nanos: i64| match nanos {
            0 => Ok(None),
            NANOS_PER_MS.. => Ok(Some((nanos / NANOS_PER_MS).unsigned_abs())),
            _ => Err(invalid(format!("{name} in Healthcheck cannot be less than 1ms"))),
        };
        let default_shell = ["/bin/sh".to_owned(), "-c".to_owned()];
        let (kind, arguments) = self.test.split_first().map_or(("", &[][..]), |(kind, arguments)| (kind.as_str(), arguments));
        let command = match kind {
            "" | "NONE" => Vec::new(),
            "CMD" => arguments.to_vec(),
            "CMD-SHELL" => [if shell.is_empty() { &default_shell[..] } else { shell }, arguments].concat(),
            _ => return Err(invalid(format!("unknown type `{kind}` of Test in Healthcheck; valid values: NONE, CMD and CMD-SHELL"))),
        };
        let retries = u32::try_from(self.retries).map_err(|_| invalid("Retries in Healthcheck cannot be negative"))?;
        Ok(v1::HealthCheck {
            disabled: kind == "NONE",
            command,
            interval_ms: time("Interval", self.interval)?,
            timeout_ms: time("Timeout", self.timeout)?,
            retries: Some(retries).filter(|retries| *retries > 0),
            start_period_ms: time("StartPeriod", self.start_period)?,
            start_interval_ms: time("StartInterval", self.start_interval)?,
        })
    }
}
