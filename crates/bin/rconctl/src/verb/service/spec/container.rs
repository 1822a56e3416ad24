//! The flags of `create` and `update` that give one value to each task's container.

use clap::Args;
use rcon_proto::v1;
use rcon_types::ByteSize;

use super::{edit, set, values};
use crate::{
    report::{Report, invalid},
    verb::container::{health_flags::HealthFlags, log_flags::LogFlags, resource_flags::nano_cpus},
};

/// Settings of the containers. Switches take `=false`, with which `update` turns them off.
#[derive(Debug, Args)]
#[command(next_help_heading = "Containers")]
pub struct ContainerSettings {
    /// Override the image's entrypoint; words are quoted as in a shell
    #[arg(long, value_name = "WORDS", value_parser = values::words, allow_hyphen_values = true)]
    entrypoint: Option<values::Words>,
    /// Hostname of the containers; may contain placeholders such as {{.Task.Slot}}
    #[arg(long)]
    hostname: Option<String>,
    /// User[:group], by name or number
    #[arg(short, long)]
    user: Option<String>,
    /// Working directory in the containers
    #[arg(short, long)]
    workdir: Option<String>,
    /// Allocate a pseudo-terminal
    #[arg(short, long, value_name = "BOOL", hide_possible_values = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tty: Option<bool>,
    /// Run an init process as PID 1, which reaps zombies and forwards signals
    #[arg(long, value_name = "BOOL", hide_possible_values = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    init: Option<bool>,
    /// Mount the root file system read-only
    #[arg(long, value_name = "BOOL", hide_possible_values = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    read_only: Option<bool>,
    /// Give the containers all capabilities and devices
    #[arg(long, value_name = "BOOL", hide_possible_values = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    privileged: Option<bool>,
    /// Size of /dev/shm
    #[arg(long, value_name = "SIZE")]
    shm_size: Option<ByteSize>,
    /// OOM score adjustment: -1000 (never killed) to 1000
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1000..=1000))]
    oom_score_adj: Option<i32>,
    /// CPU limit of a task, e.g. 1.5; 0 for no limit
    #[arg(long, value_name = "NUMBER", value_parser = nano_cpus)]
    limit_cpu: Option<u64>,
    /// Memory limit of a task, e.g. 512m; 0 for no limit
    #[arg(long, value_name = "SIZE")]
    limit_memory: Option<ByteSize>,
    /// Limit of a task's processes and threads; 0 for no limit
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    limit_pids: Option<i64>,
    /// Longest wait for all open connections to close before the stop signal (default: 30s, for requests in progress only)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    stop_drain: Option<u64>,
    /// Signal that stops a container
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time between the stop signal and SIGKILL, rounded up to seconds (default 10s)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    stop_grace_period: Option<u64>,
    /// Log driver: json-file (default), journald, syslog, gelf, fluentd or none
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Option of the log driver, as for `run` (repeatable); these replace all earlier options
    #[arg(long, value_name = "KEY=VALUE")]
    log_opt: Vec<String>,
    #[command(flatten)]
    health: HealthFlags,
    /// Not supported: it is for Windows containers
    #[arg(long, hide = true)]
    isolation: Option<String>,
    /// Not supported: it is for Windows containers
    #[arg(long, hide = true)]
    credential_spec: Option<String>,
}

impl ContainerSettings {
    /// Writes the values that were given into a task's specification.
    pub fn apply(&self, task: &mut v1::TaskSpec) -> Result<(), Report> {
        let is_isolated = self.isolation.as_ref().is_some_and(|isolation| isolation != "default");
        if is_isolated || self.credential_spec.is_some() {
            let flag = if is_isolated { "--isolation" } else { "--credential-spec" };
            return Err(invalid(format!("{flag} is for Windows containers, which rcon does not run; leave it out")));
        }
        set(&mut task.stop_drain_ms, &self.stop_drain);
        task.drains_requests &= self.stop_drain.is_none();
        let container = task.container.get_or_insert_default();
        if let Some(words) = &self.entrypoint {
            // No words restore the image's entrypoint.
            container.entrypoint = words.first().cloned();
            task.entrypoint_args = words.iter().skip(1).cloned().collect();
        }
        set(&mut container.hostname, &self.hostname);
        set(&mut container.user, &self.user);
        set(&mut container.workdir, &self.workdir);
        set(&mut container.tty, &self.tty);
        set(&mut container.init, &self.init);
        set(&mut container.stop_signal, &self.stop_signal);
        set(&mut container.stop_timeout_s, &self.stop_grace_period.map(|ms| Some(u32::try_from(ms.div_ceil(1000)).unwrap_or(u32::MAX))));
        edit(&mut container.security, |security| {
            set(&mut security.read_only, &self.read_only);
            set(&mut security.privileged, &self.privileged);
            set_unless_zero(&mut security.shm_size_bytes, self.shm_size.map(|size| size.0));
            set_unless_zero(&mut security.oom_score_adj, self.oom_score_adj);
        });
        edit(&mut container.resources, |limits| {
            set_unless_zero(&mut limits.nano_cpus, self.limit_cpu);
            set_unless_zero(&mut limits.memory_bytes, self.limit_memory.map(|size| i64::try_from(size.0).unwrap_or(i64::MAX)));
            set_unless_zero(&mut limits.pids, self.limit_pids.map(|pids| pids.max(0)));
        });
        if self.log_driver.is_some() || !self.log_opt.is_empty() {
            let stored = container.log.take().map(|log| log.driver).filter(|driver| !driver.is_empty());
            let log_driver = self.log_driver.clone().or(stored).unwrap_or_else(|| "json-file".to_owned());
            container.log = Some(LogFlags { log_driver, log_opt: self.log_opt.clone() }.settings()?);
        }
        let health = self.health.clone().check()?;
        if health != v1::HealthCheck::default() {
            container.health = Some(merge_health_checks(container.health.take().unwrap_or_default(), health));
        }
        Ok(())
    }
}

/// Overwrites an optional field if its flag was given; zero clears it.
fn set_unless_zero<T: Default + PartialEq>(field: &mut Option<T>, flag: Option<T>) {
    if let Some(value) = flag {
        *field = (value != T::default()).then_some(value);
    }
}

fn merge_health_checks(stored: v1::HealthCheck, given: v1::HealthCheck) -> v1::HealthCheck {
    if given.disabled {
        return given;
    }
    v1::HealthCheck {
        disabled: false,
        command: match given.command.last() {
            None => stored.command,
            // `--health-cmd ''` restores the image's command.
            Some(line) if line.is_empty() => Vec::new(),
            Some(_) => given.command,
        },
        interval_ms: given.interval_ms.or(stored.interval_ms),
        timeout_ms: given.timeout_ms.or(stored.timeout_ms),
        retries: given.retries.or(stored.retries),
        start_period_ms: given.start_period_ms.or(stored.start_period_ms),
        start_interval_ms: given.start_interval_ms.or(stored.start_interval_ms),
    }
}
