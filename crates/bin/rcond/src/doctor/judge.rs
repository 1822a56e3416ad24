//! What the facts of a host mean for an agent: pure.

use std::{fmt, time::Duration};

use rcon_types::Failure;

use super::facts::{Disk, Facts, Holder, Port};

/// Neighbours for some hundred containers that talk to each other.
const NEIGHBOURS: u64 = 4096;
/// An image or two, and the cluster's log.
const FREE_BYTES: u64 = 2 << 30;
/// Two elections are not to come from a slow disk: a heartbeat is 100 ms.
const SLOW_SYNC: Duration = Duration::from_millis(20);
/// What containers are limited with.
const CONTROLLERS: [&str; 4] = ["cpu", "cpuset", "memory", "pids"];

/// How bad it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Fine.
    Ok,
    /// It could not be checked.
    Unknown,
    /// Something will not work, or not well.
    Warning,
    /// An agent cannot do its work here.
    Error,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ok => "ok",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Error => "error",
        })
    }
}

/// What was found out about one thing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What was looked at, in one word.
    pub subject: &'static str,
    /// How bad it is.
    pub verdict: Verdict,
    /// What is so.
    pub message: String,
    /// How to mend it.
    pub fix: Option<String>,
}

impl Finding {
    /// Something that was checked and is fine.
    pub fn ok(subject: &'static str, message: impl Into<String>) -> Self {
        Self { subject, verdict: Verdict::Ok, message: message.into(), fix: None }
    }

    /// Something that could not be checked.
    pub fn unknown(subject: &'static str, message: impl Into<String>) -> Self {
        Self { subject, verdict: Verdict::Unknown, message: message.into(), fix: None }
    }

    /// Something to be mended.
    pub fn bad(subject: &'static str, verdict: Verdict, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { subject, verdict, message: message.into(), fix: Some(fix.into()) }
    }
}

/// All findings, in the order in which they are best mended.
pub fn judge(facts: &Facts) -> Vec<Finding> {
    let mut findings = kernel(facts);
    findings.push(control_groups(facts));
    findings.extend(ports(facts));
    findings.extend(firewall(facts));
    findings.push(disk(&facts.disk));
    findings.extend(facts.set_aside.iter().map(|item| Finding::bad("records", Verdict::Warning, item.message(), item.remedy())));
    findings.push(clock(facts));
    findings.push(neighbours(facts));
    findings.extend(hostname(facts));
    findings
}

fn kernel(facts: &Facts) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    if facts.modules == Some(false) {
        let message = format!("the modules of the running kernel, {}, are not installed", facts.kernel);
        findings.push(Finding::bad("kernel", Verdict::Warning, message, "reboot into the installed kernel"));
    }
    for (what, failure) in &facts.missing {
        // Without IPv6, limits on connections or copies of packets there are networks still.
        let verdict = if matches!(*what, "ipv6" | "connlimit" | "dup") { Verdict::Warning } else { Verdict::Error };
        findings.push(Finding { subject: "kernel", verdict, message: with_causes(failure), fix: failure.hint.clone() });
    }
    findings.extend(br_netfilter(facts));
    if findings.is_empty() {
        let cipher = if facts.wireguard { "kernel WireGuard" } else { "userspace WireGuard (the kernel has none)" };
        findings.push(Finding::ok("kernel", format!("Linux {} has all required features, and encrypts with {cipher}", facts.kernel)));
    }
    findings
}

fn with_causes(failure: &Failure) -> String {
    std::iter::once(&failure.message).chain(&failure.causes).map(|text| text.trim()).collect::<Vec<_>>().join(": ")
}

fn br_netfilter(facts: &Facts) -> Option<Finding> {
    let failure = facts.br_netfilter_error.as_ref()?;
    let message = format!("`allow_from` and networks with `policy=deny` do not work on this host: {}", with_causes(failure));
    // Without the version, dnf installs the modules of the newest kernel instead of the running one.
    let package = facts.kernel.contains(".el10").then(|| format!("`dnf install kernel-modules-extra-{}`, and restart rcond", facts.kernel));
    Some(Finding { subject: "kernel", verdict: Verdict::Warning, message, fix: package.or_else(|| failure.hint.clone()) })
}

fn control_groups(facts: &Facts) -> Finding {
    let missing: Vec<&str> = CONTROLLERS.into_iter().filter(|name| !facts.controllers.contains(*name)).collect();
    if missing.is_empty() {
        return Finding::ok("cgroups", format!("cgroups can limit {}", CONTROLLERS.join(", ")));
    }
    let message = format!("this host has no cgroup controller to limit {}", missing.join(", "));
    let fix = match (&missing[..], facts.cmdline_file) {
        (["memory"], Some(file)) => format!("add `cgroup_enable=memory` to the end of the line in {file}, not as a new line, and reboot"),
        (["memory"], None) => "boot with `cgroup_enable=memory` on the kernel's command line".to_owned(),
        _ => "mount the cgroups as systemd does, or boot without `cgroup_disable`".to_owned(),
    };
    Finding::bad("cgroups", Verdict::Warning, message, fix)
}

fn ports(facts: &Facts) -> Vec<Finding> {
    let taken = |port: &Port| match &port.holder {
        Holder::Nobody => None,
        Holder::Process(who) if who.starts_with("`rcond`") || who.starts_with("`rcond-tunnel`") => None,
        Holder::Process(who) => Some(who.clone()),
        Holder::Kernel if facts.agent => None,
        Holder::Kernel => Some("a kernel device that another program created".to_owned()),
    };
    let bad = facts.ports.iter().enumerate().filter_map(|(position, port)| {
        let message = format!("port {}/{} is in use by {}", port.number, port.protocol, taken(port)?);
        let fix = match position {
            0 => "stop that, or give `swarm init` and `swarm join` another port with --listen-addr and --advertise-addr",
            1 => "stop that, or give `swarm init` another port with --data-path-port",
            _ => "stop that, or give `swarm init` another port with --encrypted-port",
        };
        Some(Finding::bad("ports", Verdict::Error, message, fix))
    });
    let bad: Vec<Finding> = bad.collect();
    if bad.is_empty() {
        let all: Vec<String> = facts.ports.iter().map(|port| format!("{}/{}", port.number, port.protocol)).collect();
        return vec![Finding::ok("ports", format!("no other program uses {}", all.join(", ")))];
    }
    bad
}

fn firewall(facts: &Facts) -> Vec<Finding> {
    if let Some(error) = &facts.firewall_error {
        return vec![Finding::unknown("firewall", format!("the firewall rules could not be read: {error}"))];
    }
    let obstacles = facts.obstacles.iter().map(|obstacle| Finding::bad("firewall", Verdict::Warning, obstacle.message(), &obstacle.hint));
    let doubts = facts.doubts.iter().map(|doubt| {
        let fix = format!("probe it with `rconctl network doctor`; if it is blocked, {}", doubt.obstacle.hint);
        Finding::bad("firewall", Verdict::Unknown, doubt.message(), fix)
    });
    let mut findings: Vec<Finding> = Vec::new();
    for finding in obstacles.chain(doubts) {
        // One chain usually treats all networks alike.
        if findings.iter().all(|known| known.message != finding.message) {
            findings.push(finding);
        }
    }
    if findings.is_empty() {
        findings.push(Finding::ok("firewall", "no firewall rule of this host blocks the cluster's ports or container traffic"));
    }
    findings
}

fn disk(disk: &Disk) -> Finding {
    let path = disk.path.display();
    if let Some(error) = &disk.error {
        return Finding::bad(
            "disk",
            Verdict::Error,
            format!("the file system of `{path}` is not writable: {error}"),
            "run this as root, and mount that file system read-write",
        );
    }
    match disk.special {
        Some("tmpfs") => {
            return Finding::bad(
                "disk",
                Verdict::Error,
                format!("`{path}` is in memory, and is lost on reboot"),
                "set data_dir to a directory on a disk",
            );
        }
        Some(kind) => {
            let message = format!("`{path}` is on {kind}, which cannot hold container layers");
            return Finding::bad(
                "disk",
                Verdict::Error,
                message,
                "set data_dir to a directory on ext4, XFS or btrfs; in a container, mount a volume there",
            );
        }
        None => {}
    }
    let gibibytes = |bytes: u64| format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30));
    let free = gibibytes(disk.free_bytes);
    if disk.free_bytes < FREE_BYTES {
        return Finding::bad(
            "disk",
            Verdict::Warning,
            format!("`{path}` has only {free} left"),
            "free some space, or set data_dir to a larger disk",
        );
    }
    if let Some(bytes) = disk.volumes_free_bytes.filter(|bytes| *bytes < FREE_BYTES) {
        let message = format!("`{path}/volumes` has only {} left", gibibytes(bytes));
        return Finding::bad("disk", Verdict::Warning, message, "free some space there, or move the volumes to a larger disk");
    }
    let sync = disk.sync.unwrap_or_default();
    let time = format!("{:.1} ms", sync.as_secs_f64() * 1000.0);
    if sync > SLOW_SYNC {
        let message = format!("an fsync in `{path}` takes {time}, and managers wait for one with each change");
        return Finding::bad("disk", Verdict::Warning, message, "keep managers off this host, or set data_dir to a faster disk");
    }
    Finding::ok("disk", format!("`{path}` has {free} free, and an fsync takes {time}"))
}

fn clock(facts: &Facts) -> Finding {
    let message = "the clock is not synchronised: certificates of other nodes may appear expired or not yet valid";
    match facts.clock {
        None => Finding::unknown("clock", "`timedatectl` does not say whether the clock is synchronised"),
        Some(true) => Finding::ok("clock", "the clock is synchronised"),
        Some(false) => Finding::bad("clock", Verdict::Warning, message, "install systemd-timesyncd or chrony: `timedatectl set-ntp true`"),
    }
}

fn neighbours(facts: &Facts) -> Finding {
    let Some(remembered) = facts.neighbours else {
        return Finding::unknown("neighbours", "the size of the kernel's neighbour table cannot be read here");
    };
    if remembered >= NEIGHBOURS {
        return Finding::ok("neighbours", format!("the neighbour table holds {remembered} entries"));
    }
    let message = format!(
        "the neighbour table holds {remembered} entries for all containers together: a few hundred communicating containers fill it"
    );
    Finding::bad(
        "neighbours",
        Verdict::Warning,
        message,
        "`sysctl -w net.ipv4.neigh.default.gc_thresh3=65536`, and persist it in /etc/sysctl.d",
    )
}

fn hostname(facts: &Facts) -> Option<Finding> {
    let message = format!("the hostname is `{}`, which does not distinguish this node from others", facts.hostname);
    matches!(facts.hostname.as_str(), "" | "localhost" | "localhost.localdomain" | "debian")
        .then(|| Finding::bad("hostname", Verdict::Warning, message, "`hostnamectl set-hostname NAME`"))
}

#[cfg(test)]
mod tests {
    use rcon_netplan::foreign::{Dropped, Obstacle};
    use rcon_types::{FailureKind, Protocol};

    use super::*;

    fn sound() -> Facts {
        let port = |protocol, number, holder| Port { protocol, number, holder };
        Facts {
            hostname: "h1".into(),
            kernel: "6.1.0-37-amd64".into(),
            modules: Some(true),
            wireguard: true,
            controllers: ["cpu", "cpuset", "memory", "pids", "io"].map(String::from).into(),
            ports: vec![
                port(Protocol::Tcp, 2377, Holder::Process("`rcond` (process 7)".into())),
                port(Protocol::Udp, 4789, Holder::Kernel),
                port(Protocol::Udp, 2377, Holder::Nobody),
            ],
            agent: true,
            clock: Some(true),
            neighbours: Some(65536),
            disk: Disk { path: "/var/lib/rcond".into(), free_bytes: 50 << 30, sync: Some(Duration::from_micros(400)), ..Disk::default() },
            ..Facts::default()
        }
    }

    /// The subjects and verdicts of what is not fine, and the fixes in one text.
    fn troubles(change: impl FnOnce(&mut Facts)) -> (Vec<(&'static str, Verdict)>, String) {
        let mut facts = sound();
        change(&mut facts);
        let bad: Vec<Finding> = judge(&facts).into_iter().filter(|finding| finding.verdict != Verdict::Ok).collect();
        let fixes: Vec<String> = bad.iter().map(|finding| format!("{}; {}", finding.message, finding.fix.clone().unwrap())).collect();
        (bad.iter().map(|finding| (finding.subject, finding.verdict)).collect(), fixes.join("\n"))
    }

    #[test]
    fn a_sound_host_with_an_agent_in_a_cluster_has_no_troubles() {
        assert_eq!(troubles(|_| {}).0, []);
        assert_eq!(judge(&sound()).len(), 7);
    }

    #[test]
    fn each_trouble_is_told_with_its_fix() {
        type Case = (&'static str, Verdict, &'static str, fn(&mut Facts));
        let cases: [Case; 15] = [
            ("kernel", Verdict::Warning, "reboot", |facts| facts.modules = Some(false)),
            ("kernel", Verdict::Error, "modprobe vxlan", |facts| {
                let failure =
                    Failure::new(FailureKind::Unimplemented, "operation not supported").during("no vxlan").hint("`modprobe vxlan`");
                facts.missing = vec![("vxlan", failure)];
            }),
            ("cgroups", Verdict::Warning, "cgroup_enable=memory", |facts| _ = facts.controllers.remove("memory")),
            ("ports", Verdict::Error, "2377/tcp is in use by `dockerd`", |facts| {
                facts.ports[0].holder = Holder::Process("`dockerd` (process 8)".into())
            }),
            ("ports", Verdict::Error, "--data-path-port", |facts| facts.agent = false),
            ("firewall", Verdict::Warning, "accept TCP port 2377", |facts| {
                let hint = "accept TCP port 2377 of the other nodes in that chain".to_owned();
                let (table, chain) = ("inet filter".to_owned(), "input".to_owned());
                facts.obstacles = vec![Obstacle { table, chain, dropped: Dropped::Control { port: 2377 }, hint }];
            }),
            ("disk", Verdict::Error, "read-only", |facts| facts.disk.error = Some("read-only file system".into())),
            ("disk", Verdict::Error, "mount a volume", |facts| facts.disk.special = Some("overlayfs")),
            ("disk", Verdict::Error, "in memory", |facts| facts.disk.special = Some("tmpfs")),
            ("disk", Verdict::Warning, "0.5 GiB", |facts| facts.disk.free_bytes = 1 << 29),
            ("disk", Verdict::Warning, "volumes` has only 0.0 GiB", |facts| facts.disk.volumes_free_bytes = Some(0)),
            ("disk", Verdict::Warning, "takes 30.0 ms", |facts| facts.disk.sync = Some(Duration::from_millis(30))),
            ("clock", Verdict::Warning, "set-ntp", |facts| facts.clock = Some(false)),
            ("neighbours", Verdict::Warning, "gc_thresh3", |facts| facts.neighbours = Some(1024)),
            ("hostname", Verdict::Warning, "set-hostname", |facts| facts.hostname = "localhost".into()),
        ];
        for (subject, verdict, words, change) in cases {
            let (found, text) = troubles(change);
            assert_eq!(found, [(subject, verdict)], "{text}");
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn a_raspberry_pi_is_told_which_file_enables_the_memory_cgroup() {
        let (found, text) = troubles(|facts| {
            facts.controllers.remove("memory");
            facts.cmdline_file = Some("/boot/firmware/cmdline.txt");
        });
        assert_eq!(found, [("cgroups", Verdict::Warning)]);
        assert!(text.contains("`cgroup_enable=memory` to the end of the line in /boot/firmware/cmdline.txt"), "{text}");
    }

    #[test]
    fn a_missing_br_netfilter_is_a_warning_that_names_the_package_of_rhel_10() {
        for (kernel, fix) in [("6.12.0-55.el10_0.x86_64", "kernel-modules-extra-6.12.0-55.el10_0.x86_64`"), ("6.1.0-37-amd64", "its hint")]
        {
            let (found, text) = troubles(|facts| {
                facts.kernel = kernel.into();
                facts.br_netfilter_error = Some(Failure::new(FailureKind::Unimplemented, "no br_netfilter").hint("its hint"));
            });
            assert_eq!(found, [("kernel", Verdict::Warning)]);
            assert!(text.contains("no br_netfilter") && text.contains(fix), "{text}");
        }
    }
}
