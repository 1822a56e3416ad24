//! How a container is looked after, between the wire and the engine.

use std::time::Duration;

use rcon_engine::{ContainerRecord, Health, HealthCheck, HealthRequest, LogDriver, LogSettings, Probe, RestartPolicy, Rotation};
use rcon_proto::v1::{self, restart_policy::Kind};
use rcon_rules::container::options::check_log_settings;
use rcon_types::Failure;

/// What was asked for; nothing is Docker's `no`.
pub fn restart_policy(wire: Option<v1::RestartPolicy>) -> RestartPolicy {
    let wire = wire.unwrap_or_default();
    match wire.kind() {
        Kind::No => RestartPolicy::No,
        Kind::OnFailure => RestartPolicy::OnFailure { most: wire.most },
        Kind::Always => RestartPolicy::Always,
        Kind::UnlessStopped => RestartPolicy::UnlessStopped,
    }
}

/// How its health is to be probed.
pub fn health_request(wire: Option<v1::HealthCheck>) -> HealthRequest {
    let wire = wire.unwrap_or_default();
    HealthRequest {
        disabled: wire.disabled,
        command: wire.command,
        interval_ms: wire.interval_ms,
        timeout_ms: wire.timeout_ms,
        retries: wire.retries,
        start_period_ms: wire.start_period_ms,
        start_interval_ms: wire.start_interval_ms,
    }
}

fn health_check_view(check: &HealthCheck) -> v1::HealthCheck {
    let ms = |time: Duration| Some(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    v1::HealthCheck {
        disabled: false,
        command: check.command.clone(),
        interval_ms: ms(check.interval),
        timeout_ms: ms(check.timeout),
        retries: Some(check.retries),
        start_period_ms: ms(check.start_period),
        start_interval_ms: ms(check.start_interval),
    }
}

fn health_view(health: &Health) -> v1::Health {
    let probe = |probe: &Probe| v1::HealthProbe {
        started_ms: probe.started_ms,
        finished_ms: probe.finished_ms,
        exit_code: probe.exit_code,
        output: probe.output.clone(),
    };
    v1::Health { status: health.status.to_string(), failures: health.failures, probes: health.probes.iter().map(probe).collect() }
}

/// What is to be kept of its output.
///
/// # Errors
/// When there is no such log driver, an option is wrong, or a TLS file cannot be used.
pub async fn log_settings(wire: Option<v1::LogSettings>) -> Result<LogSettings, Failure> {
    let mut wire = wire.unwrap_or_default();
    if let Some(forwarding) = check_log_settings(&wire)? {
        rcon_logdriver::check_tls_files(&forwarding.address).await?;
        wire.max_bytes = forwarding.cache_max_bytes.or(wire.max_bytes);
        wire.max_files = forwarding.cache_max_files.unwrap_or(wire.max_files);
        wire.buffer_bytes = forwarding.buffer_bytes.max(wire.buffer_bytes);
    }
    let driver = match wire.driver.as_str() {
        "journald" => LogDriver::Journald,
        "none" => LogDriver::None,
        "syslog" => LogDriver::Syslog,
        "gelf" => LogDriver::Gelf,
        "fluentd" => LogDriver::Fluentd,
        // Docker's `local` is what ours does anyway: files that are rotated.
        _ => LogDriver::JsonFile,
    };
    let usual = Rotation::default();
    let rotation = Rotation {
        max_bytes: wire.max_bytes.unwrap_or(usual.max_bytes),
        max_files: if wire.max_files == 0 { usual.max_files } else { wire.max_files },
    };
    Ok(LogSettings {
        driver,
        rotation,
        buffer_bytes: wire.buffer_bytes,
        labels: wire.labels,
        env: wire.env,
        tag: wire.tag,
        options: wire.options,
    })
}

/// What `logs --details` says of each line.
pub fn log_details(record: &ContainerRecord) -> String {
    let details = record.log.details(record);
    details.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

fn log_view(settings: &LogSettings) -> v1::LogSettings {
    v1::LogSettings {
        driver: settings.driver.name().to_owned(),
        max_bytes: Some(settings.rotation.max_bytes),
        max_files: settings.rotation.max_files,
        buffer_bytes: settings.buffer_bytes,
        labels: settings.labels.clone(),
        env: settings.env.clone(),
        tag: settings.tag.clone(),
        options: settings.options.clone(),
    }
}

/// What a container was asked to do when it is left alone, and what has come of it.
pub fn view(record: &ContainerRecord) -> v1::ContainerLife {
    let (kind, most) = match record.restarts.policy {
        RestartPolicy::No => (Kind::No, 0),
        RestartPolicy::OnFailure { most } => (Kind::OnFailure, most),
        RestartPolicy::Always => (Kind::Always, 0),
        RestartPolicy::UnlessStopped => (Kind::UnlessStopped, 0),
    };
    v1::ContainerLife {
        open_stdin: record.open_stdin,
        restart: Some(v1::RestartPolicy { kind: kind.into(), most }),
        restarts: record.restarts.count,
        stop_signal: rcon_engine::signal_name(record.stop_signal),
        stop_timeout_s: record.stop_timeout_s,
        log: Some(log_view(&record.log)),
        init: record.init,
        health_check: record.health_check.as_ref().map(health_check_view),
        health: record.health_check.as_ref().map(|_| health_view(&record.health)),
    }
}
