//! Refuses settings of a task's process that no node could accept. What depends on a node's kernel is left to the node.

use rcon_proto::v1;
use rcon_types::Failure;

use super::{check, refusal};

/// The names in `capability.h`, without `CAP_`.
const CAPABILITIES: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE \
    NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN \
    SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG \
    WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";
/// The resources of getrlimit(2).
const ULIMITS: &str = "as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack";
/// The names in signal(7), without `SIG`.
const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT IOT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CLD CONT STOP TSTP TTIN TTOU \
    URG XCPU XFSZ VTALRM PROF WINCH IO POLL PWR SYS RTMIN RTMAX";

pub(super) fn validate(container: &v1::CreateContainerRequest) -> Result<(), Failure> {
    let (signal, workdir) = (&container.stop_signal, &container.workdir);
    check(signal.is_empty() || is_signal(signal), "--stop-signal", format!("unknown signal `{}`", signal.escape_debug()))?;
    check(workdir.is_empty() || is_absolute(workdir), "--workdir", "it must be an absolute path without `..`")?;
    let Some(security) = &container.security else { return Ok(()) };
    for (flag, names) in [("--cap-add", &security.cap_add), ("--cap-drop", &security.cap_drop)] {
        if let Some(name) = names.iter().find(|name| !is_capability(name)) {
            let failure = refusal(flag, format!("unknown capability `{}`", name.escape_debug()));
            return Err(failure.hint("give ALL, or a name from capabilities(7) such as NET_ADMIN"));
        }
    }
    for limit in &security.ulimits {
        let name = limit.name.escape_debug();
        check(is_in(ULIMITS, &limit.name), "--ulimit", format!("unknown ulimit `{name}`; valid ulimits: {}", ULIMITS.replace(' ', ", ")))?;
        // As unsigned numbers, -1 for "unlimited" is the largest.
        check(limit.soft as u64 <= limit.hard as u64, "--ulimit", format!("the soft limit of `{name}` is above the hard limit"))?;
    }
    for device in &security.devices {
        let has_paths = is_absolute(&device.host) && (device.inside.is_empty() || is_absolute(&device.inside));
        check(has_paths, "--device", "its paths must be absolute and without `..`")?;
        check(
            device.access.chars().all(|letter| "rwm".contains(letter)),
            "--device",
            "its permissions must be a combination of r, w and m",
        )?;
    }
    check((-1000..=1000).contains(&security.oom_score_adj()), "--oom-score-adj", "it must be from -1000 to 1000")
}

fn is_in(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

fn is_capability(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    name == "ALL" || is_in(CAPABILITIES, name.strip_prefix("CAP_").unwrap_or(&name))
}

fn is_signal(text: &str) -> bool {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    match name.strip_prefix("RTMIN+").or_else(|| name.strip_prefix("RTMAX-")) {
        Some(offset) => matches!(offset.parse::<u8>(), Ok(0..=30)),
        None => is_in(SIGNALS, name) || matches!(name.parse::<u8>(), Ok(1..=31 | 34..=64)),
    }
}

fn is_absolute(path: &str) -> bool {
    path.starts_with('/') && path.split('/').all(|part| part != "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    type Change = fn(&mut v1::CreateContainerRequest, &mut v1::Security);

    fn validated(change: Change) -> Result<(), Failure> {
        let (mut container, mut security) = Default::default();
        change(&mut container, &mut security);
        validate(&v1::CreateContainerRequest { security: Some(security), ..container })
    }

    fn ulimit(name: &str, soft: i64, hard: i64) -> v1::Ulimit {
        v1::Ulimit { name: name.to_owned(), soft, hard }
    }

    #[test]
    fn what_every_node_would_reject_is_refused_with_its_flag() {
        let cases: [(&str, Change); 8] = [
            ("--cap-add", |_, security| security.cap_add.push("CAP_NONSENSE".into())),
            ("--cap-drop", |_, security| security.cap_drop.push(String::new())),
            ("--ulimit", |_, security| security.ulimits.push(ulimit("files", 1, 1))),
            ("--ulimit", |_, security| security.ulimits.push(ulimit("nofile", -1, 5))),
            ("--device", |_, security| security.devices.push(v1::DeviceMapping { host: "fuse".into(), ..Default::default() })),
            ("--oom-score-adj", |_, security| security.oom_score_adj = Some(1001)),
            ("--stop-signal", |container, _| container.stop_signal = "SIGNONE".into()),
            ("--workdir", |container, _| container.workdir = "app".into()),
        ];
        for (flag, change) in cases {
            assert!(validated(change).unwrap_err().message.starts_with(flag), "{flag}");
        }
    }

    #[test]
    fn names_are_accepted_in_each_spelling_that_nodes_accept() {
        let accepted = validated(|container, security| {
            security.cap_add = ["all", "net_admin", "CAP_CHECKPOINT_RESTORE"].map(String::from).into();
            security.ulimits.push(ulimit("nofile", 5, -1));
            container.stop_signal = "SIGRTMIN+3".into();
        });
        assert_eq!((accepted, CAPABILITIES.split(' ').count()), (Ok(()), 41));
    }
}
