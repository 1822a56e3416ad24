//! What [`super::judge`] judges: looked up, tried and measured on this host within a second or two. Leaves nothing behind.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    net::{TcpListener, UdpSocket},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use nix::{
    fcntl::OFlag,
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::{statfs, statvfs::statvfs},
};
use rcon_engine::{SetAside, read_set_aside};
use rcon_netplan::{
    foreign::{Assessment, Doubt, Dropped, Flow, Obstacle, Site},
    names::{self, DEFAULT_BRIDGE, HOST_LINK},
};
use rcon_proto::{convert, v1};
use rcon_types::{Failure, FailureKind, NetworkId, Protocol};

use super::daemon::Daemon;
use crate::config::Config;

/// How often the disk is measured.
const WRITES: usize = 25;
/// The ports that other hosts reach this one at, if nobody chooses others.
const PORTS: [(Protocol, u16); 3] = [(Protocol::Tcp, 2377), (Protocol::Udp, 4789), (Protocol::Udp, 2377)];
/// Where a Raspberry Pi's firmware reads the kernel's command line. The newest layout comes first, as an older path may remain unused.
const CMDLINE_FILES: [&str; 3] = ["/boot/firmware/current/cmdline.txt", "/boot/firmware/cmdline.txt", "/boot/cmdline.txt"];

/// A host as it is.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// Its name.
    pub hostname: String,
    /// The kernel's version.
    pub kernel: String,
    /// Whether the modules of that kernel are on the disk; `None` where it has none to load.
    pub modules: Option<bool>,
    /// What the kernel or its tools cannot do for containers and networks: the word, and what was tried, with the remedy.
    pub missing: Vec<(&'static str, Failure)>,
    /// Whether the kernel has WireGuard.
    pub wireguard: bool,
    /// Why `br_netfilter` cannot be loaded, if network policy lacks nothing else.
    pub br_netfilter_error: Option<Failure>,
    /// On a Raspberry Pi, the file with the kernel's command line.
    pub cmdline_file: Option<&'static str>,
    /// What control groups can limit.
    pub controllers: BTreeSet<String>,
    /// Whether an agent has run on this host, whose devices outlive it.
    pub agent: bool,
    /// Who has the cluster's ports.
    pub ports: Vec<Port>,
    /// What of other firewalls is in the way.
    pub obstacles: Vec<Obstacle>,
    /// What of them may be.
    pub doubts: Vec<Doubt>,
    /// Why their rules could not be read.
    pub firewall_error: Option<String>,
    /// Whether the clock is kept right; `None` where nobody can say.
    pub clock: Option<bool>,
    /// Neighbours that the kernel remembers.
    pub neighbours: Option<u64>,
    /// Where containers and the cluster's state are kept.
    pub disk: Disk,
    /// Containers, volumes and images that are on disk without a record.
    pub set_aside: Vec<SetAside>,
}

/// One of the cluster's ports.
#[derive(Debug, Clone)]
pub struct Port {
    /// Its protocol.
    pub protocol: Protocol,
    /// Its number.
    pub number: u16,
    /// Who has it.
    pub holder: Holder,
}

/// Who has a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Holder {
    /// Nobody.
    Nobody,
    /// A process, in words.
    Process(String),
    /// The kernel, for a device such as VXLAN's.
    Kernel,
}

/// The file system of the data directory.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    /// The data directory.
    pub path: PathBuf,
    /// `overlayfs`, `nfs`, `tmpfs`, or nothing special.
    pub special: Option<&'static str>,
    /// Room that is left.
    pub free_bytes: u64,
    /// The same for `volumes` in it, which may be on another file system. `None` before the first start.
    pub volumes_free_bytes: Option<u64>,
    /// How long it takes until a small write has reached the disk, in the middle of some.
    pub sync: Option<Duration>,
    /// Why nothing could be written.
    pub error: Option<String>,
}

impl Facts {
    /// Looks at this host with the eyes of an agent with that configuration. `future_ports` replace those that the daemon uses.
    pub fn gather(config: &Config, daemon: &Daemon, future_ports: &[u16]) -> Self {
        let mut ports = ports(daemon.check());
        ports.iter_mut().zip(future_ports).for_each(|((_, port), future)| *port = *future);
        let firewall = foreign_firewall(ports.map(|(_, port)| port), daemon);
        let firewall_error = firewall.as_ref().err().cloned();
        let Assessment { obstacles, doubts } = firewall.unwrap_or_default();
        let capabilities = rcon_net::probe();
        let policy = rcon_net::policy_support();
        let kernel = nix::sys::utsname::uname().map(|name| text(name.release())).unwrap_or_default();
        Self {
            hostname: nix::unistd::gethostname().map(|name| text(&name)).unwrap_or_default(),
            modules: Path::new("/proc/modules").exists().then(|| Path::new("/lib/modules").join(&kernel).is_dir()),
            kernel,
            missing: layers().into_iter().chain(capabilities.missing.into_iter().map(|missing| (missing.what, missing.failure))).collect(),
            wireguard: capabilities.backend == rcon_netplan::EncryptedBackend::Kernel,
            br_netfilter_error: policy.allow_to.ok().and(policy.allow_from.err()),
            cmdline_file: CMDLINE_FILES.into_iter().find(|path| Path::new(path).is_file()),
            controllers: controllers(),
            agent: !matches!(daemon, Daemon::NeverStarted),
            ports: ports.map(|(protocol, number)| Port { protocol, number, holder: holder(protocol, number) }).into(),
            obstacles,
            doubts,
            firewall_error,
            clock: clock(),
            neighbours: number("/proc/sys/net/ipv4/neigh/default/gc_thresh3"),
            disk: disk(&config.data_dir),
            set_aside: read_set_aside(&config.run_dir),
        }
    }
}

fn text(name: &OsStr) -> String {
    name.to_string_lossy().into_owned()
}

/// The number in a file of /proc.
pub fn number(path: &str) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// What is in the way of files in layers, as images and containers have them. Tried in memory, and in a mount namespace that goes with its thread.
fn layers() -> Option<(&'static str, Failure)> {
    let attempt = || -> io::Result<()> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        let nothing = None::<&str>;
        mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing)?;
        mount(Some("tmpfs"), "/run", Some("tmpfs"), MsFlags::empty(), nothing)?;
        ["/run/lower", "/run/upper", "/run/work"].iter().try_for_each(fs::create_dir)?;
        let options = "lowerdir=/run/lower,upperdir=/run/upper,workdir=/run/work";
        Ok(mount(Some("overlay"), "/run/lower", Some("overlay"), MsFlags::empty(), Some(options))?)
    };
    let error = thread::spawn(attempt).join().ok()?.err()?;
    let failure = Failure::new(FailureKind::Unimplemented, error.to_string());
    Some(("overlayfs", failure.during("this host has no usable overlayfs").hint("load it with `modprobe overlay`")))
}

/// Of version 2 where that has any, else of version 1.
fn controllers() -> BTreeSet<String> {
    let unified = fs::read_to_string("/sys/fs/cgroup/cgroup.controllers").unwrap_or_default();
    let words = |text: &str| text.split([' ', ',', '\n']).filter(|word| !word.is_empty()).map(str::to_owned).collect::<BTreeSet<_>>();
    if !unified.trim().is_empty() {
        return words(&unified);
    }
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    own.lines().filter_map(|line| line.split(':').nth(1)).flat_map(words).collect()
}

fn holder(protocol: Protocol, port: u16) -> Holder {
    let bound = match protocol {
        Protocol::Tcp => TcpListener::bind(("0.0.0.0", port)).map(drop),
        _ => UdpSocket::bind(("0.0.0.0", port)).map(drop),
    };
    match bound {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            rcon_networking::ports::holder_of_port(protocol, port).map_or(Holder::Kernel, Holder::Process)
        }
        _ => Holder::Nobody,
    }
}

/// The ports that the daemon uses, or the default ones.
fn ports(check: Option<&v1::HostCheck>) -> [(Protocol, u16); 3] {
    let used = check.map_or([0; 3], |check| [check.control_port, check.data_path_port, check.encrypted_port]);
    std::array::from_fn(|at| (PORTS[at].0, u16::try_from(used[at]).ok().filter(|port| *port != 0).unwrap_or(PORTS[at].1)))
}

/// Checks the cluster's ports, and forwarding for the networks that exist and for those that may be created.
fn foreign_firewall([control, plain, encrypted]: [u16; 3], daemon: &Daemon) -> Result<Assessment, String> {
    let check = daemon.check().cloned().unwrap_or_default();
    let ip = |bytes: &[u8]| convert::ip("address", bytes).ok().flatten();
    let peers = check.peer_addresses.iter().filter_map(|bytes| ip(bytes)).collect();
    let site = Site { address: ip(&check.data_address), peers, ..Site::default() };
    let ipv6 = site.address.is_some_and(|address| address.is_ipv6());

    // A connection that was made says more than any rule.
    let control = (!daemon.is_reached()).then_some(Dropped::Control { port: control });
    let udp = [plain, encrypted].into_iter().flat_map(|port| [Dropped::Incoming { port }, Dropped::Outgoing { port }]);
    let relay = u16::try_from(check.relay_port).ok().filter(|port| *port != 0);
    let relay = relay.into_iter().flat_map(|port| [Dropped::Incoming { port }, Dropped::Control { port }]);
    let routes = rcon_proto::routes::INGRESS_PORTS.into_iter().filter(|_| check.is_ingress).map(|port| Dropped::Routes { port });
    let mut flows: Vec<Flow> = control.into_iter().chain(udp).chain(relay).chain(routes).map(|traffic| Flow { traffic, ipv6 }).collect();
    let future_bridge = names::host_bridge(NetworkId::from_bytes([0; 16]));
    for link in [DEFAULT_BRIDGE.to_owned(), HOST_LINK.to_owned()].into_iter().chain(check.bridges).chain([future_bridge]) {
        let forwarded = [Dropped::Forwarded { link: link.clone() }, Dropped::Published { link }];
        flows.extend(forwarded.map(|traffic| Flow { traffic, ipv6: false }));
    }
    rcon_net::assess_firewall(&flows, site).map_err(|error| error.failure().causes.pop().unwrap_or_else(|| error.to_string()))
}

fn clock() -> Option<bool> {
    let output = Command::new("timedatectl").args(["show", "--property=NTPSynchronized", "--value"]).stdin(Stdio::null()).output().ok()?;
    match String::from_utf8_lossy(&output.stdout).trim() {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    }
}

fn disk(path: &Path) -> Disk {
    // Before the first start it is not there, but the file system is.
    let there = path.ancestors().find(|ancestor| ancestor.is_dir()).unwrap_or(Path::new("/"));
    let special = match statfs::statfs(there).map(|found| found.filesystem_type()) {
        Ok(statfs::OVERLAYFS_SUPER_MAGIC) => Some("overlayfs"),
        Ok(statfs::NFS_SUPER_MAGIC) => Some("nfs"),
        Ok(statfs::TMPFS_MAGIC) => Some("tmpfs"),
        _ => None,
    };
    let free_bytes = statvfs(there).map_or(0, |found| found.blocks_available() * found.fragment_size());
    let volumes_free_bytes = rcon_disk::available_bytes(&path.join("volumes")).ok();
    let (sync, error) = match time_to_sync(there) {
        Ok(time) => (Some(time), None),
        Err(error) => (None, Some(error.to_string())),
    };
    Disk { path: path.to_owned(), special, free_bytes, volumes_free_bytes, sync, error }
}

/// What a manager waits for with each change of the cluster's state, in the middle of some.
fn time_to_sync(directory: &Path) -> io::Result<Duration> {
    // It has no name, and is gone when it is closed.
    let mut file: File = OpenOptions::new().write(true).custom_flags(OFlag::O_TMPFILE.bits()).mode(0o600).open(directory)?;
    let mut times = Vec::with_capacity(WRITES);
    for _ in 0..WRITES {
        let begin = Instant::now();
        file.write_all(&[0; 512])?;
        file.sync_data()?;
        times.push(begin.elapsed());
    }
    times.sort_unstable();
    Ok(times[WRITES / 2])
}
