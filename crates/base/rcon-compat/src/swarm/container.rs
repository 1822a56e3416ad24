//! From Docker's `ContainerSpec`, and the parts of a `TaskSpec` that belong to the container, to rcon's.

use std::net::IpAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcon_proto::{
    convert,
    secrets::SecretId,
    v1::{self, SecretKind, mount::Source},
};
use rcon_rules::{container::options::log_settings, text::quoted};
use rcon_types::{Failure, go_json};

use super::{
    choose, omit_empty,
    spec::{ContainerSpec, CredentialSpec, Driver, FileReference, Limits, Privileges, TaskSpec},
};
use crate::{
    container::api::{HealthConfig, MountSpec},
    invalid,
};

/// A task with its container, entrypoint, secrets and configs.
pub(super) fn task(task: &mut TaskSpec, warnings: &mut Vec<String>) -> Result<v1::TaskSpec, Failure> {
    let spec = task
        .container_spec
        .as_mut()
        .ok_or_else(|| invalid("mismatched Runtime and *Spec fields").hint("set TaskTemplate.ContainerSpec"))?;
    if spec.image.is_empty() {
        return Err(invalid("ContainerSpec: image reference must be provided"));
    }
    match spec.isolation.as_str() {
        "" | "default" => "default".clone_into(&mut spec.isolation),
        _ => warnings.push("Isolation is ignored: it is for Windows containers".to_owned()),
    }
    if task.networks.iter().any(|network| !network.driver_opts.is_empty()) {
        warnings.push("DriverOpts of a network are ignored: rcon's overlays have no options for endpoints".to_owned());
    }
    let networks = task.networks.iter();
    let container = v1::CreateContainerRequest {
        image: spec.image.clone(),
        labels: spec.labels.clone(),
        entrypoint: spec.command.first().cloned(),
        command: spec.args.clone(),
        hostname: spec.hostname.clone(),
        env: spec.env.clone(),
        workdir: spec.dir.clone(),
        user: spec.user.clone(),
        init: spec.init.unwrap_or(false),
        tty: spec.tty,
        open_stdin: spec.open_stdin,
        stop_signal: spec.stop_signal.clone(),
        stop_timeout_s: spec.stop_grace_period.map(|nanoseconds| u32::try_from(nanoseconds.div_ceil(1_000_000_000)).unwrap_or(u32::MAX)),
        mounts: spec.mounts.iter().map(mount).collect::<Result<_, _>>()?,
        health: spec.healthcheck.as_ref().map(HealthConfig::to_wire).transpose()?,
        log: task.log_driver.as_ref().map(log).transpose()?,
        resources: Some(limits(task.resources.as_ref().and_then(|resources| resources.limits).unwrap_or_default())?),
        security: Some(security(spec, warnings)?),
        names: Some(names(spec)?),
        networks: networks
            .map(|network| v1::NetworkAttachment {
                network: network.target.clone(),
                aliases: network.aliases.clone(),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    };
    let secrets = spec.secrets.iter().map(|used| file(SecretKind::Secret, used));
    // A config with the target `Runtime` is a credential specification, of which `security` has warned.
    let configs = spec.configs.iter().filter(|used| used.runtime.is_none()).map(|used| file(SecretKind::Config, used));
    Ok(v1::TaskSpec {
        container: Some(container),
        entrypoint_args: spec.command.iter().skip(1).cloned().collect(),
        secrets: secrets.chain(configs).collect::<Result<_, _>>()?,
        ..Default::default()
    })
}

/// A source or target with a placeholder such as `{{.Task.Slot}}` is checked by the node, after it has expanded it.
fn mount(spec: &MountSpec) -> Result<v1::Mount, Failure> {
    let mut masked = omit_empty::to_json(spec);
    if masked["Type"].is_null() {
        masked["Type"] = "bind".into();
    }
    let source_mask = if masked["Type"] == "volume" { "placeholder" } else { "/placeholder" };
    let [source, target] = [("Source", source_mask), ("Target", "/placeholder")].map(|(field, mask)| {
        let template = masked[field].as_str().filter(|text| text.contains("{{"))?.to_owned();
        masked[field] = mask.into();
        Some(template)
    });
    let mut mount = go_json::from_value::<MountSpec>(masked).map_err(|error| invalid(format!("invalid mount: {error}")))?.to_wire()?;
    if let Some(target) = target {
        mount.target = target;
    }
    match (&mut mount.source, source) {
        (Some(Source::Volume(volume)), Some(name)) => volume.name = name,
        (Some(Source::Bind(bind)), Some(path)) => bind.source = path,
        _ => {}
    }
    Ok(mount)
}

fn log(driver: &Driver) -> Result<v1::LogSettings, Failure> {
    if driver.name.is_empty() && driver.options.is_empty() {
        return Ok(v1::LogSettings::default());
    }
    let name = if driver.name.is_empty() { "json-file" } else { &driver.name };
    log_settings(name, driver.options.iter().map(|(key, value)| (key.as_str(), value.as_str())))
}

fn limits(limits: Limits) -> Result<v1::ResourceLimits, Failure> {
    if limits.memory_bytes < 0 {
        return Err(invalid("Limits.MemoryBytes must not be negative"));
    }
    Ok(v1::ResourceLimits {
        nano_cpus: Some(limits.nano_cpus).filter(|limit| *limit > 0),
        memory_bytes: Some(limits.memory_bytes).filter(|limit| *limit > 0),
        pids: Some(limits.pids).filter(|limit| *limit > 0),
        ..Default::default()
    })
}

fn security(spec: &ContainerSpec, warnings: &mut Vec<String>) -> Result<v1::Security, Failure> {
    Ok(v1::Security {
        read_only: spec.read_only,
        group_add: spec.groups.clone(),
        sysctls: spec.sysctls.clone(),
        cap_add: spec.capability_add.clone(),
        cap_drop: spec.capability_drop.clone(),
        ulimits: spec.ulimits.iter().map(|limit| v1::Ulimit { name: limit.name.clone(), soft: limit.soft, hard: limit.hard }).collect(),
        oom_score_adj: Some(spec.oom_score_adj).filter(|score| *score != 0),
        ..spec.privileges.as_ref().map(|spec| privileges(spec, warnings)).transpose()?.unwrap_or_default()
    })
}

fn privileges(spec: &Privileges, warnings: &mut Vec<String>) -> Result<v1::Security, Failure> {
    if spec.credential_spec.as_ref().is_some_and(|credentials| *credentials != CredentialSpec::default()) {
        warnings.push("CredentialSpec is ignored: it is for Windows containers".to_owned());
    }
    let labels = spec.selinux_context.iter().flat_map(|context| [&context.user, &context.role, &context.r#type, &context.level]);
    if labels.into_iter().any(|label| !label.is_empty()) {
        warnings.push("SELinuxContext is ignored: rcon does not label containers".to_owned());
    }
    let (seccomp, apparmor) = (spec.seccomp.clone().unwrap_or_default(), spec.app_armor.clone().unwrap_or_default());
    let seccomp = match choose("seccomp mode", &seccomp.mode, &["default", "unconfined", "custom"], |name| name)? {
        "default" => String::new(),
        "custom" => {
            let profile = STANDARD.decode(&seccomp.profile).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let is_json = |profile: &String| serde_json::from_str::<serde_json::Value>(profile).is_ok_and(|json| json.is_object());
            profile.filter(is_json).ok_or_else(|| invalid("the seccomp mode `custom` needs a Profile: a JSON object in base64"))?
        }
        mode => mode.to_owned(),
    };
    let is_unconfined = choose("AppArmor mode", &apparmor.mode, &["default", "disabled"], |name| name)? == "disabled";
    let apparmor = if is_unconfined { "unconfined".to_owned() } else { String::new() };
    Ok(v1::Security { no_new_privileges: spec.no_new_privileges, seccomp, apparmor, ..Default::default() })
}

fn names(spec: &ContainerSpec) -> Result<v1::NameSettings, Failure> {
    let dns = spec.dns_config.clone().unwrap_or_default();
    let server = |text: &String| {
        text.parse::<IpAddr>().map(convert::ip_bytes).map_err(|_| invalid(format!("DNSConfig: {} is not an IP address", quoted(text))))
    };
    let mut extra_hosts = Vec::new();
    for line in &spec.hosts {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let Some((address, names)) = fields.split_first().filter(|(_, names)| !names.is_empty()) else {
            return Err(invalid(format!("Hosts: {} is not an address followed by names", quoted(line))));
        };
        extra_hosts.extend(names.iter().map(|name| format!("{name}:{address}")));
    }
    let servers = dns.nameservers.iter().map(server).collect::<Result<_, _>>()?;
    Ok(v1::NameSettings { servers, search: dns.search, options: dns.options, extra_hosts, links: Vec::new() })
}

fn file(kind: SecretKind, used: &FileReference) -> Result<v1::SecretReference, Failure> {
    let (id, name) = match kind {
        SecretKind::Secret => (&used.secret_id, &used.secret_name),
        SecretKind::Config => (&used.config_id, &used.config_name),
    };
    let refuse = |why: &str| invalid(format!("malformed {} reference {}: {why}", kind.noun(), quoted(name)));
    let target = used.file.as_ref().ok_or_else(|| refuse("it has no File"))?;
    let number = |text: &str| if text.is_empty() { Ok(0) } else { text.parse().map_err(|_| refuse("UID and GID must be numbers")) };
    let secret_id = id.parse::<SecretId>().map(convert::id_bytes);
    Ok(v1::SecretReference {
        kind: kind.into(),
        name: if secret_id.is_ok() || id.is_empty() { name.clone() } else { id.clone() },
        secret_id: secret_id.unwrap_or_default(),
        data_version: 0,
        target: target.name.clone(),
        uid: number(&target.uid)?,
        gid: number(&target.gid)?,
        mode: Some(target.mode),
    })
}
