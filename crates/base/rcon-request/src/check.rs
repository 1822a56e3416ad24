//! Finds what every node would reject. What depends on a node's kernel, files, volumes or images is left to the node.

use std::collections::{BTreeMap, BTreeSet};

use rcon_oci::{Architecture, CgroupVersion, HostFacts, KernelVersion, rules, signal};
use rcon_proto::{mounts, v1};
use rcon_rules::container::{
    names,
    options::{check_log_driver, check_log_settings},
};
use rcon_types::{ContainerId, Failure, FailureKind};

use crate::convert;

/// Checks the container of a task, whose placeholders are expanded.
///
/// # Errors
/// When no node could create it. The message starts with the flag of `rconctl service create`, where one flag is the cause.
pub fn check(container: &v1::CreateContainerRequest) -> Result<(), Failure> {
    let kernel = KernelVersion { major: u32::MAX, minor: 0 };
    let host = HostFacts { apparmor: true, ..HostFacts::capable(Architecture::X86_64, kernel, CgroupVersion::V1) };
    process(container)?;
    of_flag("--mount", mount_list(&container.mounts))?;
    of_flag("--log-driver", container.log.iter().try_for_each(|log| check_log_driver(&log.driver)))?;
    container.log.iter().try_for_each(|log| check_log_settings(log).map(drop)).map_err(|failure| failure.field("--log-opt"))?;
    container.names.iter().try_for_each(names::check)?;
    container.resources.iter().try_for_each(|limits| resources(limits, &host))?;
    let Some(wanted) = &container.security else { return Ok(()) };
    if container.networks.iter().any(|attachment| attachment.network == "host") {
        of_flag("--sysctl", check_shared_network(&wanted.sysctls, "the host's"))?;
    }
    security(wanted, &host)
}

/// Checks the sysctls of a container that uses the network of `whose`, such as "the host's".
///
/// # Errors
/// When one would change that network.
pub fn check_shared_network(sysctls: &BTreeMap<String, String>, whose: &str) -> Result<(), Failure> {
    match sysctls.keys().find(|key| key.starts_with("net.") || key.starts_with("net/")) {
        Some(key) => Err(Failure::new(FailureKind::InvalidArgument, format!("`{key}` would change {whose} network"))),
        None => Ok(()),
    }
}

fn process(container: &v1::CreateContainerRequest) -> Result<(), Failure> {
    of_flag("--hostname", rules::check_hostname(&container.hostname))?;
    rules::check_domainname(&container.domainname)?;
    if !container.workdir.is_empty() {
        of_flag("--workdir", rules::check_workdir(&container.workdir))?;
    }
    if !container.stop_signal.is_empty() {
        of_flag("--stop-signal", signal::parse(&container.stop_signal))?;
    }
    if let Some(health) = container.health.as_ref().filter(|health| !health.disabled) {
        of_flag("--health-cmd", rules::check_words("health check", &health.command))?;
    }
    let args: Vec<String> = container.entrypoint.iter().chain(&container.command).cloned().collect();
    rules::check_words("command", &args)?;
    of_flag("--env", container.env.iter().try_for_each(|variable| rules::check_variable(variable)))?;
    // Of several variables with one name, only the last reaches the process.
    let mut seen = BTreeSet::new();
    let env: Vec<String> = container.env.iter().rev().filter(|text| seen.insert(text.split('=').next())).cloned().collect();
    Ok(rules::check_command_size(&args, &env)?)
}

fn mount_list(wire: &[v1::Mount]) -> Result<(), Failure> {
    rules::check_mount_count(wire.len())?;
    let parsed = wire.iter().cloned().map(mounts::from_wire).collect::<Result<Vec<_>, _>>();
    let parsed = parsed.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
    Ok(rules::check_mount_targets(parsed.iter().map(|mount| mount.target.as_str()))?)
}

/// Checks the limits of single flags first, to name the flag.
fn resources(wanted: &v1::ResourceLimits, host: &HostFacts) -> Result<(), Failure> {
    let check = |limits| Ok::<_, Failure>(convert::resources(Some(limits))?.checked(host)?);
    of_flag("--limit-memory", check(v1::ResourceLimits { memory_bytes: wanted.memory_bytes, ..Default::default() }))?;
    of_flag("--limit-cpu", check(v1::ResourceLimits { nano_cpus: wanted.nano_cpus, ..Default::default() }))?;
    of_flag("--limit-pids", check(v1::ResourceLimits { pids: wanted.pids, ..Default::default() }))?;
    check(wanted.clone()).map(drop)
}

/// Checks the settings of single flags first, to name the flag.
fn security(wanted: &v1::Security, host: &HostFacts) -> Result<(), Failure> {
    let no_container = |_: &str| -> Result<ContainerId, Failure> {
        Err(Failure::new(FailureKind::InvalidArgument, "a task cannot share the namespaces of another container"))
    };
    let check = |security| Ok::<_, Failure>(convert::security(Some(security), no_container)?.check(host)?);
    let none = v1::Security::default;
    let parts = [
        ("--cap-add", v1::Security { cap_add: wanted.cap_add.clone(), ..none() }),
        ("--cap-drop", v1::Security { cap_drop: wanted.cap_drop.clone(), ..none() }),
        ("--ulimit", v1::Security { ulimits: wanted.ulimits.clone(), ..none() }),
        ("--device", v1::Security { devices: wanted.devices.clone(), ..none() }),
        ("--sysctl", v1::Security { sysctls: wanted.sysctls.clone(), ..none() }),
        ("--group", v1::Security { group_add: wanted.group_add.clone(), ..none() }),
        ("--oom-score-adj", v1::Security { oom_score_adj: wanted.oom_score_adj, ..none() }),
        ("--security-opt", v1::Security { seccomp: wanted.seccomp.clone(), ..none() }),
    ];
    parts.into_iter().try_for_each(|(flag, part)| of_flag(flag, check(part)))?;
    check(wanted.clone())
}

fn of_flag<T>(flag: &str, result: Result<T, impl Into<Failure>>) -> Result<(), Failure> {
    result.map(drop).map_err(|error| error.into().in_field(flag))
}
