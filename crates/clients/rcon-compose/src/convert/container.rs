//! The keys of a service that describe its containers alone.

use std::net::IpAddr;

use rcon_proto::{
    convert::ip_bytes,
    v1::{self, block_io_limit::Kind},
};
use rcon_rules::{container::names::stored_host, task_template};

use super::{field::Field, logging, security};
use crate::Host;

pub fn task(service: Field<'_>, host: &dyn Host) -> v1::TaskSpec {
    let mut entrypoint = service.get("entrypoint").strings().into_iter();
    let hostname = service.get("hostname");
    check_templates(hostname, &v1::CreateContainerRequest { hostname: hostname.string(), ..Default::default() });
    let stop_grace_ms = service.get("stop_grace_period").milliseconds();
    let container = v1::CreateContainerRequest {
        image: image(service),
        // An empty entrypoint clears the image's.
        entrypoint: service.get("entrypoint").is_present().then(|| entrypoint.next().unwrap_or_default()),
        command: command(service),
        env: environment(service.get("environment")),
        hostname: hostname.string(),
        domainname: service.get("domainname").string(),
        user: service.get("user").string(),
        workdir: working_directory(service.get("working_dir")),
        tty: service.get("tty").is_true(),
        open_stdin: service.get("stdin_open").is_true(),
        init: service.get("init").is_true(),
        stop_signal: service.get("stop_signal").string(),
        stop_timeout_s: stop_grace_ms.map(|ms| u32::try_from(ms.div_ceil(1_000)).unwrap_or(u32::MAX)),
        health: Some(health_check(service.get("healthcheck"))),
        log: Some(logging::settings(service.get("logging"))),
        resources: Some(limits(service)),
        security: Some(security::settings(service, host)),
        names: Some(names(service)),
        storage_bytes: service.get("storage_opt").get("size").bytes().filter(|bytes| *bytes > 0),
        ..Default::default()
    };
    let [post_start, pre_stop] = ["post_start", "pre_stop"].map(|key| service.get(key).items().map(hook).collect::<Vec<_>>());
    v1::TaskSpec { container: Some(container), entrypoint_args: entrypoint.collect(), post_start, pre_stop, ..Default::default() }
}

fn hook(hook: Field<'_>) -> v1::Hook {
    let command = hook.get("command").strings();
    if command.is_empty() {
        hook.error("`command` is missing", "add `command`");
    }
    v1::Hook {
        command,
        user: hook.get("user").string(),
        workdir: working_directory(hook.get("working_dir")),
        env: hook.get("environment").pairs().iter().map(|(name, value)| format!("{name}={value}")).collect(),
        privileged: hook.get("privileged").is_true(),
    }
}

/// Refuses placeholders such as `{{.Task.Slot}}` that no node could expand, at the value that has them.
pub fn check_templates(field: Field<'_>, part: &v1::CreateContainerRequest) {
    if let Err(failure) = task_template::check(part) {
        let message = [failure.message].into_iter().chain(failure.causes).collect::<Vec<_>>().join(": ");
        field.error(message, failure.hint.unwrap_or_else(|| "`{{` starts a placeholder; write {{\"{{\"}} for the two braces".to_owned()));
    }
}

fn image(service: Field<'_>) -> String {
    let image = service.get("image").string();
    if image.is_empty() && service.peek("build").is_none() {
        service
            .error("the service has no image", "add `image` or `build`; if this file overrides another, give both: `-c BASE -c OVERRIDE`");
    }
    image
}

fn command(service: Field<'_>) -> Vec<String> {
    for field in ["entrypoint", "command"].map(|key| service.get(key)) {
        if field.strings().iter().any(|word| word.contains('\u{a0}')) {
            field
                .warn("a no-break space (U+00A0) does not separate arguments", "if it was copied from a web page, replace it with a space");
        }
    }
    let command = service.get("command").strings();
    if command.is_empty() && service.peek("entrypoint").is_none() {
        service.get("command").ignore("an empty command clears the image's only together with `entrypoint`");
    }
    command
}

/// A variable that has no value anywhere is left out.
fn environment(variables: Field<'_>) -> Vec<String> {
    let variable = |(name, value): (&str, Field<'_>)| {
        let variable = format!("{name}={}", value.text()?);
        if name.contains('=') {
            value.error("the name of a variable has `=`", "write NAME: VALUE, or - NAME=VALUE");
        } else if variable.contains("{{") {
            check_templates(value, &v1::CreateContainerRequest { env: vec![variable.clone()], ..Default::default() });
        }
        Some(variable)
    };
    variables.entries().filter_map(variable).collect()
}

fn working_directory(field: Field<'_>) -> String {
    field.parse("an absolute path", |path| (path.is_empty() || path.starts_with('/')).then(|| path.to_owned())).unwrap_or_default()
}

fn health_check(check: Field<'_>) -> v1::HealthCheck {
    let test = check.get("test").strings();
    let (kind, words) = test.split_first().map_or(("", &[][..]), |(kind, words)| (kind.as_str(), words));
    if check.get("disable").is_true() || kind == "NONE" {
        return v1::HealthCheck { disabled: true, ..Default::default() };
    }
    let command = match (kind, words) {
        ("", []) | ("CMD", [_, ..]) => words.to_vec(),
        ("CMD-SHELL", [_, ..]) => ["/bin/sh", "-c"].map(str::to_owned).into_iter().chain(words.iter().cloned()).collect(),
        _ => {
            check
                .get("test")
                .error("the list is not CMD or CMD-SHELL and a command", "write [CMD, PROGRAM, ARGUMENT…], or one line for a shell");
            Vec::new()
        }
    };
    // As in Docker, 0 means the image's value.
    let time = |key: &str| check.get(key).milliseconds().filter(|ms| *ms > 0);
    v1::HealthCheck {
        disabled: false,
        command,
        interval_ms: time("interval"),
        timeout_ms: time("timeout"),
        retries: check.get("retries").count().filter(|retries| *retries > 0),
        start_period_ms: time("start_period"),
        start_interval_ms: time("start_interval"),
    }
}

fn limits(service: Field<'_>) -> v1::ResourceLimits {
    let limits = service.get("deploy").get("resources").get("limits");
    let signed = |field: Field<'_>| field.parse("a smaller number", |text| text.parse::<i64>().ok()).filter(|limit| *limit != 0);
    let unsigned = |key: &str| service.get(key).count::<u64>().filter(|value| *value > 0);
    v1::ResourceLimits {
        nano_cpus: limits.get("cpus").or(service.get("cpus")).nano_cpus().filter(|cpus| *cpus > 0),
        memory_bytes: signed(limits.get("memory").or(service.get("mem_limit"))),
        pids: signed(limits.get("pids").or(service.get("pids_limit"))),
        memory_swap_bytes: signed(service.get("memswap_limit")),
        memory_reservation_bytes: unsigned("mem_reservation"),
        cpu_shares: unsigned("cpu_shares"),
        cpu_period_us: unsigned("cpu_period"),
        cpu_quota_us: signed(service.get("cpu_quota")),
        cpuset_cpus: service.get("cpuset").text().map(str::to_owned),
        blkio_weight: service.get("blkio_config").get("weight").count().filter(|weight| *weight > 0),
        oom_kill_disable: service.get("oom_kill_disable").is_true(),
        // -1 means the default.
        memory_swappiness: Some(service.get("mem_swappiness")).filter(|field| field.text() != Some("-1")).and_then(Field::count),
        block_io: block_io(service.get("blkio_config")),
        ..Default::default()
    }
}

fn block_io(config: Field<'_>) -> Vec<v1::BlockIoLimit> {
    let lists = [
        ("weight_device", "weight", Kind::Weight),
        ("device_read_bps", "rate", Kind::ReadBps),
        ("device_write_bps", "rate", Kind::WriteBps),
        ("device_read_iops", "rate", Kind::ReadIops),
        ("device_write_iops", "rate", Kind::WriteIops),
    ];
    let limit = |item: Field<'_>, key: &str, kind: Kind| {
        item.require(key)?;
        Some(v1::BlockIoLimit { kind: kind.into(), path: item.require("path")?.to_owned(), value: item.get(key).count()? })
    };
    lists.into_iter().flat_map(|(list, key, kind)| config.get(list).items().filter_map(move |item| limit(item, key, kind))).collect()
}

fn names(service: Field<'_>) -> v1::NameSettings {
    let server = |item: Field<'_>| item.parse("an IP address", |text| text.parse::<IpAddr>().ok()).map(ip_bytes);
    // `dns: ${DNS:-}` means none.
    let given = |key: &str| service.get(key).items().filter(|item| item.text() != Some(""));
    v1::NameSettings {
        servers: given("dns").filter_map(server).collect(),
        search: given("dns_search").map(Field::string).collect(),
        options: given("dns_opt").map(Field::string).collect(),
        extra_hosts: service
            .get("extra_hosts")
            .items()
            .filter_map(|item| item.parse("NAME=ADDRESS, such as db=10.0.0.5", stored_host))
            .collect(),
        ..Default::default()
    }
}
