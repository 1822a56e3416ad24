//! The flags for what a container may do and see, shared by `create` and `run`; Docker's names.

use std::fs;

use clap::Args;
use rcon_compat::container::device_requests;
use rcon_proto::v1;
use rcon_rules::container::options;
use rcon_types::{
    ByteSize,
    text::{FILE_LIMIT_BYTES, read_text},
};

use crate::{
    reference::parse_pairs,
    report::{Report, invalid, local},
};

/// Rights, namespaces and devices.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Rights")]
pub struct SecurityFlags {
    /// Give the container all capabilities and devices, and turn off seccomp and AppArmor
    #[arg(long)]
    privileged: bool,
    /// Add a Linux capability, or ALL (repeatable)
    #[arg(long, value_name = "CAP")]
    cap_add: Vec<String>,
    /// Drop a Linux capability, or ALL (repeatable)
    #[arg(long, value_name = "CAP")]
    cap_drop: Vec<String>,
    /// Security option: no-new-privileges, seccomp=unconfined|FILE, apparmor=PROFILE, systempaths=unconfined (repeatable)
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Mount the root file system read-only
    #[arg(long)]
    read_only: bool,
    /// Add a supplementary group, by name or number (repeatable)
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// PID namespace: host, or container:NAME
    #[arg(long, value_name = "MODE", default_value = "")]
    pid: String,
    /// IPC namespace: none, private, shareable, host, or container:NAME
    #[arg(long, value_name = "MODE", default_value = "")]
    ipc: String,
    /// UTS namespace: host
    #[arg(long, value_name = "MODE", default_value = "")]
    uts: String,
    /// User namespace: host turns off the daemon's userns-remap for this container
    #[arg(long, value_name = "MODE", default_value = "")]
    userns: String,
    /// Cgroup namespace: host or private; private by default with cgroup v2
    #[arg(long, value_name = "MODE", default_value = "")]
    cgroupns: String,
    /// Parent cgroup of the container
    #[arg(long, value_name = "PATH", default_value = "")]
    cgroup_parent: String,
    /// OOM score adjustment: -1000 (never killed) to 1000
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true)]
    oom_score_adj: Option<i32>,
    /// Disable the OOM killer for the container
    #[arg(long)]
    oom_kill_disable: bool,
    /// Ulimit, e.g. nofile=1024:4096 (repeatable)
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    ulimit: Vec<String>,
    /// Size of /dev/shm
    #[arg(long, value_name = "SIZE")]
    shm_size: Option<ByteSize>,
    /// Namespaced kernel parameter, e.g. net.core.somaxconn=1024 (repeatable)
    #[arg(long, value_name = "NAME=VALUE")]
    sysctl: Vec<String>,
    /// Add a host device or a CDI device, e.g. /dev/fuse, /dev/sda:/dev/xvda:r or nvidia.com/gpu=0 (repeatable)
    #[arg(long, value_name = "HOST[:INSIDE][:rwm]")]
    device: Vec<String>,
    /// Add GPUs that a CDI specification defines: all, a count, or device=ID (repeatable)
    #[arg(long, value_name = "REQUEST")]
    gpus: Vec<String>,
    /// Add a rule to the device cgroup's allow list, e.g. 'c 189:* rmw' (repeatable)
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
    /// Annotation for the OCI runtime (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    annotation: Vec<String>,
    /// OCI runtime; only the daemon's is available, and `runc` is an alias for it
    #[arg(long, value_name = "NAME", default_value = "")]
    runtime: String,
}

impl SecurityFlags {
    /// Adds what these flags ask for to a request.
    pub fn apply(self, request: &mut v1::CreateContainerRequest) -> Result<(), Report> {
        let gpus = self.gpus.iter().map(|text| device_requests::gpus(text)).collect::<Result<Vec<_>, _>>()?;
        let (named, paths) = device_requests::split_devices(&self.device);
        let mut security = v1::Security {
            cgroupns: self.cgroupns,
            annotations: parse_pairs(&self.annotation),
            runtime: self.runtime,
            privileged: self.privileged,
            cap_add: self.cap_add,
            cap_drop: self.cap_drop,
            read_only: self.read_only,
            group_add: self.group_add,
            pid: self.pid,
            ipc: self.ipc,
            uts: self.uts,
            userns: self.userns,
            cgroup_parent: self.cgroup_parent,
            oom_score_adj: self.oom_score_adj,
            ulimits: self.ulimit.iter().map(|text| ulimit(text)).collect::<Result<_, _>>()?,
            shm_size_bytes: self.shm_size.map(|size| size.0),
            sysctls: parse_pairs(&self.sysctl),
            device_requests: gpus.into_iter().chain(named).collect(),
            devices: paths.iter().map(|text| device(text)).collect::<Result<_, _>>()?,
            device_cgroup_rules: self.device_cgroup_rule,
            ..Default::default()
        };
        for option in &self.security_opt {
            security_option(option, &mut security)?;
        }
        request.security = Some(security);
        request.resources.get_or_insert_default().oom_kill_disable = self.oom_kill_disable;
        Ok(())
    }
}

/// Applies one `--security-opt`.
pub fn security_option(option: &str, security: &mut v1::Security) -> Result<(), Report> {
    options::security_option(option, security, seccomp_profile)
}

/// The text of a profile.
fn seccomp_profile(file: &str) -> Result<String, Report> {
    let text = fs::File::open(file).and_then(|opened| read_text(opened, FILE_LIMIT_BYTES));
    text.map_err(|error| local(format!("could not read the seccomp profile `{file}`"), &error))
}

/// `NAME=SOFT[:HARD]`; -1 is no limit.
pub fn ulimit(text: &str) -> Result<v1::Ulimit, Report> {
    let refuse = || invalid(format!("--ulimit: `{text}` is not a limit such as nofile=1024:4096"));
    let (name, limits) = text.split_once('=').ok_or_else(refuse)?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= -1).ok_or_else(refuse);
    Ok(v1::Ulimit { name: name.to_owned(), soft: number(soft)?, hard: number(hard)? })
}

/// `HOST[:INSIDE][:rwm]`; two parts are a path and rights where the second is made of these letters.
pub fn device(text: &str) -> Result<v1::DeviceMapping, Report> {
    Ok(options::device(text)?)
}

#[cfg(test)]
mod tests {
    use rcon_compat::container::host_config::security_options;

    use super::*;

    #[test]
    fn limits_of_processes_are_written_as_in_docker() {
        for (text, soft, hard) in [("nofile=1024", 1024, 1024), ("nofile=1:2", 1, 2), ("nofile=-1", -1, -1), ("nofile=0:-1", 0, -1)] {
            let limit = ulimit(text).unwrap();
            assert_eq!((limit.name.as_str(), limit.soft, limit.hard), ("nofile", soft, hard), "{text}");
        }
        for text in ["nofile", "nofile=", "nofile=a", "nofile=1:", "nofile=-2", "nofile=1:2:3"] {
            assert!(ulimit(text).is_err(), "{text}");
        }
    }

    #[test]
    fn devices_are_written_as_in_docker() {
        for (text, host, inside, access) in [
            ("/dev/fuse", "/dev/fuse", "", ""),
            ("/dev/fuse:r", "/dev/fuse", "", "r"),
            ("/dev/sda:/dev/xvda", "/dev/sda", "/dev/xvda", ""),
            ("/dev/sda:/dev/xvda:rm", "/dev/sda", "/dev/xvda", "rm"),
        ] {
            let device = device(text).unwrap();
            assert_eq!((device.host.as_str(), device.inside.as_str(), device.access.as_str()), (host, inside, access), "{text}");
        }
        assert!(device("vendor.com/gpu=all").is_err() && device("/a:/b:r:w").is_err());
    }

    #[test]
    fn options_of_security_are_dockers() {
        let apply = |options: &[&str]| {
            let mut security = v1::Security::default();
            options.iter().try_for_each(|option| security_option(option, &mut security)).map(|()| security)
        };
        let security = apply(&["no-new-privileges:true", "seccomp=unconfined", "apparmor=mine", "systempaths=unconfined", "label=disable"]);
        let security = security.unwrap();
        assert_eq!(security_options(&security), ["no-new-privileges", "seccomp=unconfined", "apparmor=mine", "systempaths=unconfined"]);
        assert!(!apply(&["no-new-privileges", "no-new-privileges=false"]).unwrap().no_new_privileges);
        for option in ["seccomp", "seccomp=/no/such/file", "label=type:x", "privileged", "apparmor="] {
            assert!(apply(&[option]).is_err(), "{option}");
        }
    }
}
