//! A container's health check and its results.

use rcon_proto::v1;
use rcon_rules::text::time_text;
use serde_json::{Value, json};

/// `starting`, `healthy`, `unhealthy`, or `none` for a container that is not probed.
pub fn health_text(container: &v1::ContainerView) -> &str {
    container.life.as_ref().and_then(|life| life.health.as_ref()).map_or("none", |health| &health.status)
}

/// The verdict and the last probes as `inspect` has them.
pub fn object(health: &v1::Health) -> Value {
    let probe = |probe: &v1::HealthProbe| {
        json!({
            "Start": time_text(probe.started_ms),
            "End": time_text(probe.finished_ms),
            "ExitCode": probe.exit_code,
            "Output": probe.output,
        })
    };
    json!({"Status": health.status, "FailingStreak": health.failures, "Log": health.probes.iter().map(probe).collect::<Vec<_>>()})
}

/// The check as `inspect` has it: times in nanoseconds.
pub fn check_object(check: &v1::HealthCheck) -> Value {
    let nanos = |ms: u64| ms.saturating_mul(1_000_000);
    let test: Vec<&str> = match &check.command[..] {
        [shell, option, line] if shell == "/bin/sh" && option == "-c" => vec!["CMD-SHELL", line],
        words => std::iter::once("CMD").chain(words.iter().map(String::as_str)).collect(),
    };
    json!({
        "Test": test,
        "Interval": nanos(check.interval_ms()),
        "Timeout": nanos(check.timeout_ms()),
        "StartPeriod": nanos(check.start_period_ms()),
        "StartInterval": nanos(check.start_interval_ms()),
        "Retries": check.retries(),
    })
}
