//! `--health-…`.

use clap::Args;
use rcon_proto::v1;
use rcon_rules::when;

use crate::report::{Report, invalid};

/// How the container's health is probed. What is not given is the image's.
#[derive(Debug, Clone, Args)]
pub struct HealthFlags {
    /// Health check command, run by the container's shell; exit code 0 means healthy
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between health checks (default 30s)
    #[arg(long, value_name = "TIME")]
    health_interval: Option<String>,
    /// Timeout of a health check (default 30s)
    #[arg(long, value_name = "TIME")]
    health_timeout: Option<String>,
    /// Consecutive failures that make the container unhealthy (default 3)
    #[arg(long, value_name = "NUMBER")]
    health_retries: Option<u32>,
    /// Start period, in which failures do not count (default 0s)
    #[arg(long, value_name = "TIME")]
    health_start_period: Option<String>,
    /// Time between health checks in the start period (default 5s)
    #[arg(long, value_name = "TIME")]
    health_start_interval: Option<String>,
    /// Disable the image's health check
    #[arg(long, conflicts_with_all = ["health_cmd", "health_interval", "health_timeout", "health_retries", "health_start_period", "health_start_interval"])]
    no_healthcheck: bool,
}

impl HealthFlags {
    /// The check that was asked for.
    pub fn check(self) -> Result<v1::HealthCheck, Report> {
        let time = |flag: &str, text: Option<String>| {
            let parse = |text: String| {
                when::setting_ms(&text).ok_or_else(|| invalid(format!("{flag}: `{text}` is not a duration such as 30s or 1m30s")))
            };
            text.map(parse).transpose()
        };
        Ok(v1::HealthCheck {
            disabled: self.no_healthcheck,
            command: self.health_cmd.map(|line| vec!["/bin/sh".to_owned(), "-c".to_owned(), line]).unwrap_or_default(),
            interval_ms: time("--health-interval", self.health_interval)?,
            timeout_ms: time("--health-timeout", self.health_timeout)?,
            retries: self.health_retries,
            start_period_ms: time("--health-start-period", self.health_start_period)?,
            start_interval_ms: time("--health-start-interval", self.health_start_interval)?,
        })
    }
}
