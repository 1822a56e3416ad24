//! Docker's `ContainerSpec`. `Privileged`, `SecurityOpt`, `ShmSize`, `Devices`, the namespaces and the like are additions, named as for a
//! container.

use rcon_proto::v1::{self, mount::Source};
use rcon_rules::{container::names::split_host, text::ip_text};
use rcon_types::duration::DEFAULT_STOP_TIMEOUT_S;
use serde_json::{Value, json};

use super::spec::nanos;
use crate::container::{check_object, host_config::security_options};

pub fn object(container: &v1::CreateContainerRequest, entrypoint_args: &[String]) -> Value {
    let security = container.security.clone().unwrap_or_default();
    let names = container.names.clone().unwrap_or_default();
    let ulimit = |limit: &v1::Ulimit| json!({"Name": limit.name, "Soft": limit.soft, "Hard": limit.hard});
    let device = |one: &v1::DeviceMapping| json!({"PathOnHost": one.host, "PathInContainer": one.inside, "CgroupPermissions": one.access});
    let mut object = json!({
        "Image": container.image,
        "Labels": container.labels,
        "Command": container.entrypoint.iter().chain(entrypoint_args).collect::<Vec<_>>(),
        "Args": container.command,
        "Hostname": container.hostname,
        "Env": container.env,
        "Dir": container.workdir,
        "User": container.user,
        "Groups": security.group_add,
        "Init": container.init,
        "StopSignal": container.stop_signal,
        "StopGracePeriod": nanos(u64::from(container.stop_timeout_s.unwrap_or(DEFAULT_STOP_TIMEOUT_S)) * 1000),
        "TTY": container.tty,
        "OpenStdin": container.open_stdin,
        "ReadOnly": security.read_only,
        "Mounts": container.mounts.iter().map(mount).collect::<Value>(),
        "Hosts": names.extra_hosts.iter().map(|host| hosts_line(host)).collect::<Value>(),
        "DNSConfig": {
            "Nameservers": names.servers.iter().map(|server| ip_text(server)).collect::<Value>(),
            "Search": names.search,
            "Options": names.options,
        },
        "Isolation": "default",
        "Sysctls": security.sysctls,
        "CapabilityAdd": security.cap_add,
        "CapabilityDrop": security.cap_drop,
        "Ulimits": security.ulimits.iter().map(ulimit).collect::<Value>(),
        "OomScoreAdj": security.oom_score_adj(),
    });
    object["Privileged"] = security.privileged.into();
    object["SecurityOpt"] = security_options(&security).into();
    object["ShmSize"] = security.shm_size_bytes().into();
    object["Devices"] = security.devices.iter().map(device).collect();
    let umask = security.umask.map(|umask| format!("{umask:04o}")).unwrap_or_default();
    let texts = [
        ("Domainname", &container.domainname),
        ("PidMode", &security.pid),
        ("IpcMode", &security.ipc),
        ("UTSMode", &security.uts),
        ("UsernsMode", &security.userns),
        ("CgroupnsMode", &security.cgroupns),
        ("CgroupParent", &security.cgroup_parent),
        ("Runtime", &security.runtime),
        ("Umask", &umask),
    ];
    texts.into_iter().filter(|(_, text)| !text.is_empty()).for_each(|(key, text)| object[key] = text.as_str().into());
    if !container.volumes_from.is_empty() {
        object["VolumesFrom"] = json!(container.volumes_from);
    }
    if !security.device_requests.is_empty() {
        object["DeviceRequests"] = crate::container::device_requests::objects(&security.device_requests);
    }
    if let Some(check) = container.health.as_ref().filter(|check| **check != v1::HealthCheck::default()) {
        object["Healthcheck"] = check_object(check);
        if check.command.is_empty() {
            // An empty test means the image's.
            object["Healthcheck"]["Test"] = check.disabled.then_some("NONE").into_iter().collect();
        }
    }
    object
}

/// `NAME:ADDRESS` as Swarm stores it: `ADDRESS NAME`.
fn hosts_line(host: &str) -> String {
    split_host(host).map_or_else(|| host.to_owned(), |(name, address)| format!("{address} {name}"))
}

fn mount(mount: &v1::Mount) -> Value {
    let mut object = match &mount.source {
        Some(Source::Volume(volume)) => json!({
            "Type": "volume",
            "Source": volume.name,
            "VolumeOptions": {
                "NoCopy": volume.no_copy,
                "Labels": volume.labels,
                "Subpath": volume.subpath,
                "DriverConfig": {"Name": volume.driver, "Options": volume.options},
            },
        }),
        Some(Source::Bind(bind)) => json!({
            "Type": "bind",
            "Source": bind.source,
            "BindOptions": {
                "Propagation": bind.propagation,
                "CreateMountpoint": bind.make_missing,
                "NonRecursive": bind.recursion == "disabled",
                "ReadOnlyNonRecursive": bind.recursion == "writable",
                "ReadOnlyForceRecursive": bind.recursion == "readonly",
            },
        }),
        Some(Source::Tmpfs(tmpfs)) => {
            let number =
                |key: &str, radix| tmpfs.options.iter().find_map(|option| u64::from_str_radix(option.strip_prefix(key)?, radix).ok());
            let options = json!({"SizeBytes": number("size=", 10).unwrap_or(0), "Mode": number("mode=", 8).unwrap_or(0)});
            json!({"Type": "tmpfs", "Source": "", "TmpfsOptions": options})
        }
        None => json!({}),
    };
    object["Target"] = mount.target.as_str().into();
    object["ReadOnly"] = mount.read_only.into();
    object
}
