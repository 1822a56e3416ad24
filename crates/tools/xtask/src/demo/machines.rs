//! The story with virtual machines in it: each a Debian that its own init has booted, with the package, version 2 of control groups and a kernel that has WireGuard.
//! One host is of the lab's other kind, so that rcon's own WireGuard and the kernel's are on one network.

use std::process::ExitCode;

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions, LabName, LabOptions, Machine, Processor, VirtualMachine};

use super::story::{IMAGE, Story};
use super::{Cast, Manner, Step};
use crate::vms::packaged;

/// What takes a second on a host takes ten in software, and more while others use the processors.
const SLOWNESS: u32 = 10;
/// Machines that are emulated are late with their heartbeats; all managers wait as long.
const RAFT_MS: [(&str, u32); 3] = [("heartbeat", 500), ("election-min", 3000), ("election-max", 6000)];

const BOTH_KINDS: &[Step] = &[
    Step {
        title: "package, systemd and cgroup v2 on h2 and h3",
        about: "These are virtual machines with a small Debian: the package was installed, and systemd has started its service.",
        run: look_at_machines,
    },
    Step {
        title: "page read by name through kernel and userspace WireGuard",
        about: "h1 has no kernel WireGuard and uses rcon's userspace tunnel; h2 and h3 use their kernels'. They share one network.",
        run: read_from_the_other_kind,
    },
];

/// Tells the story on h1, of the lab's usual kind, and on h2 and h3, which are virtual machines.
pub fn run(id: &str, manner: &Manner, processor: Processor) -> anyhow::Result<ExitCode> {
    let settings = RAFT_MS.map(|(name, value)| format!("{}_ms = {value}", name.replace('-', "_"))).join("\n");
    let arguments = RAFT_MS.iter().flat_map(|(name, value)| [format!("--{name}-ms"), value.to_string()]).collect();
    let machine = Machine::Virtual(VirtualMachine { processor, ..VirtualMachine::default() });
    let machine = HostOptions { machine, daemon: packaged(&settings, processor)?, ..HostOptions::default() };
    let namespaces = HostOptions { daemon: Daemon::Rcond { arguments }, ..HostOptions::default() };
    let hosts = LabOptions { hosts: vec![namespaces, machine.clone(), machine], ..LabOptions::new(LabName::new(id)?, 0) };
    super::tell_with(Cast { hosts, slowness: SLOWNESS, more: BOTH_KINDS, services: &[], nat: &[] }, manner)
}

fn look_at_machines(story: &mut Story<'_>) -> anyhow::Result<String> {
    for host in ["h2", "h3"] {
        let package = story.on(host, "dpkg-query --show --showformat='${Package} ${db:Status-Status}' rcon")?;
        let service = story.on(host, "systemctl show --property=SubState,ControlGroup --value rcond")?;
        let groups = story.on(host, "stat --file-system --format=%T /sys/fs/cgroup")?;
        ensure!((&*package, &*groups) == ("rcon installed", "cgroup2fs"), "{host}: {package}, {groups}");
        ensure!(service.contains("/system.slice/rcond.service") && service.contains("running"), "{host}: {service}");
        // Nothing in the story has macvlan: the package's list alone loads it.
        let neighbours = story.on(host, "test -d /sys/module/macvlan && cat /proc/sys/net/ipv4/neigh/default/gc_thresh3")?;
        ensure!(neighbours == "65536", "{host} has room for {neighbours} neighbours");
    }
    Ok("both run the package's service".into())
}

fn read_from_the_other_kind(story: &mut Story<'_>) -> anyhow::Result<String> {
    let page = story.on("h1", &format!("rconctl run --rm --network backend {IMAGE} wget -qO- http://web/"))?;
    ensure!(page.contains(&story.secret), "the page was `{page}`");
    // A host has peers only while it has a container on the network.
    story.on("h3", &format!("rconctl run -d --name witness --network backend {IMAGE} sleep 1000"))?;
    story.on("h3", "rconctl exec witness wget -qO- http://web/")?;
    for host in ["h2", "h3"] {
        let peers = story.on(host, "nsenter --net=/run/rcond/netns/rcon-overlay wg show rcw0 latest-handshakes")?;
        ensure!(peers.lines().any(|peer| !peer.ends_with("\t0")), "{host} has had no handshake: {peers}");
    }
    story.on("h3", "rconctl rm --force witness")?;
    Ok("h1 has read the page; the kernels of h2 and h3 show their sessions".into())
}
