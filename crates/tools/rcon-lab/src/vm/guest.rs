//! A virtual machine's first process: makes of a bare kernel what a fresh Debian is to containers, then reaps, or becomes the init of
//! the Debian that the machine has of its own. A second process takes commands ([`super::session`]).

#![allow(unsafe_code)]

use std::fs::{self, File, OpenOptions};
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::resource::{Resource, setrlimit};
use nix::unistd::{ForkResult, fork, sethostname};
use serde::{Deserialize, Serialize};

use super::{DATA_DIRECTORY, qemu, session, wire};
use crate::command;
use crate::error::LabError;
use crate::role::reap;

/// The first argument of `rcon-lab-host` for it.
pub const ROLE: &str = "guest";

/// What the machine is told about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GuestPlan {
    /// Its hostname.
    pub hostname: String,
    /// What it has as `/lib/modules`.
    pub modules: PathBuf,
    /// Lines for `ip -batch` that set up its interface.
    pub network: String,
    /// Files below `/proc/sys` and what to write to them.
    pub sysctls: Vec<(String, String)>,
    /// Where it takes commands.
    pub commands: Ipv4Addr,
    /// What goes on as the first process, for a system with services of its own.
    pub init: Option<PathBuf>,
}

/// What systemd mounts early (systemd's `mount-setup.c`): type, where, options. `/dev` is there already.
const MOUNTS: [(&str, &str, &str); 9] = [
    ("proc", "/proc", ""),
    ("sysfs", "/sys", ""),
    ("securityfs", "/sys/kernel/security", ""),
    ("cgroup2", "/sys/fs/cgroup", "nsdelegate,memory_recursiveprot"),
    ("bpf", "/sys/fs/bpf", "mode=700"),
    ("devpts", "/dev/pts", "gid=5,mode=620,ptmxmode=000"),
    ("tmpfs", "/dev/shm", "mode=1777"),
    ("tmpfs", "/run", "mode=755"),
    ("tmpfs", "/tmp", "mode=1777"),
];

/// The cgroup that systemd would start `rcond` in. Memory and processes are all that it controls there by default.
pub const SERVICE: &str = "/sys/fs/cgroup/system.slice/rcond.service";

/// Devices of the machine's modules that nobody asks for by a name that the kernel could load them by.
const MODULES: [&str; 2] = ["loop", "tun"];

/// `LimitNOFILE=` of `deploy/rcond.service`.
const FILES: u64 = 1 << 20;

/// What the console says when the machine takes commands.
pub(crate) fn up_line(name: &str) -> String {
    format!("rcon-lab: {name} is up")
}

/// Is the first process from now on.
pub(crate) fn begin(plan: &GuestPlan) -> Result<ExitCode, LabError> {
    set_up(plan)?;
    let listener = listen_apart(plan.commands)?;
    // SAFETY: this program has one thread.
    match unsafe { fork() }.map_err(|error| LabError::system("fork", error))? {
        ForkResult::Child => {
            println!("{}", up_line(&plan.hostname));
            session::serve(&listener, &log_port()?)
        }
        ForkResult::Parent { .. } => {
            drop(listener);
            if let Some(init) = &plan.init {
                return Err(LabError::file("run", init, Command::new(init).exec()));
            }
            reap()?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn set_up(plan: &GuestPlan) -> Result<(), LabError> {
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_SHARED | MsFlags::MS_REC, None::<&str>)
        .map_err(|error| LabError::file("share the mounts of", "/", error))?;
    for (kind, point, options) in MOUNTS {
        make(point)?;
        mount(Some(kind), point, Some(kind), MsFlags::MS_NOSUID, Some(options))
            .map_err(|error| LabError::file("mount over", point, error))?;
    }
    for (name, target) in [("fd", "/proc/self/fd"), ("stdin", "fd/0"), ("stdout", "fd/1"), ("stderr", "fd/2")] {
        symlink(target, Path::new("/dev").join(name)).map_err(|error| LabError::file("link", name, error))?;
    }
    make("/lib/modules")?;
    bind(&plan.modules, "/lib/modules")?;
    for module in MODULES {
        command::run(Command::new("/sbin/modprobe").arg(module))?;
    }
    setrlimit(Resource::RLIMIT_NOFILE, FILES, FILES).map_err(|error| LabError::system("raise the limit of open files", error))?;
    sethostname(&plan.hostname).map_err(|error| LabError::system("set the hostname", error))?;
    write("/etc/hostname".into(), &plan.hostname)?;
    for (key, value) in &plan.sysctls {
        write(Path::new("/proc/sys").join(key), value)?;
    }
    if plan.init.is_none() {
        make_service()?;
    }
    make(DATA_DIRECTORY)?;
    command::run(Command::new("mount").args(["/dev/vda", DATA_DIRECTORY]))?;
    command::run_with_input(Command::new("ip").args(["-batch", "-"]), &plan.network).map(drop)
}

/// What systemd makes for each service.
fn make_service() -> Result<(), LabError> {
    for controlled in ["/sys/fs/cgroup", "/sys/fs/cgroup/system.slice"] {
        make(controlled)?;
        write(Path::new(controlled).join("cgroup.subtree_control"), "+memory +pids")?;
    }
    make(SERVICE)
}

/// Listens in a network namespace that holds nothing but the interface for commands: neither the host's firewall nor its daemon meet it.
fn listen_apart(address: Ipv4Addr) -> Result<TcpListener, LabError> {
    let own = File::open("/proc/self/ns/net").map_err(|error| LabError::file("open", "/proc/self/ns/net", error))?;
    let own_path = PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), own.as_raw_fd()));
    unshare(CloneFlags::CLONE_NEWNET).map_err(|error| LabError::system("make a network namespace", error))?;
    let mut give = Command::new("ip");
    give.args(["link", "set", "eth1", "netns", &std::process::id().to_string()]);
    command::in_network_namespace(&mut give, &own_path)?;
    command::run(&mut give)?;
    command::run_with_input(Command::new("ip").args(["-batch", "-"]), &format!("addr add {address}/30 dev eth1\nlink set eth1 up\n"))?;
    let listener = TcpListener::bind((address, wire::PORT)).map_err(|error| LabError::system("listen for commands", error))?;
    setns(own.as_fd(), CloneFlags::CLONE_NEWNET).map_err(|error| LabError::system("return to the network namespace", error))?;
    Ok(listener)
}

/// The port that ends in the daemon's log on the machine outside. Only one process may open it, so this one keeps it for all daemons.
fn log_port() -> Result<File, LabError> {
    let ports = fs::read_dir("/sys/class/virtio-ports").into_iter().flatten().flatten();
    let port =
        ports.map(|port| port.path()).find(|port| fs::read_to_string(port.join("name")).is_ok_and(|name| name.trim() == qemu::LOG_PORT));
    let port = port.ok_or_else(|| LabError::Invalid("the machine has no port for its log".into()))?;
    let device = Path::new("/dev").join(port.file_name().unwrap_or_default());
    OpenOptions::new().write(true).open(&device).map_err(|error| LabError::file("open", &device, error))
}

fn bind(from: &Path, to: &str) -> Result<(), LabError> {
    mount(Some(from), to, None::<&str>, MsFlags::MS_BIND, None::<&str>).map_err(|error| LabError::file("mount over", to, error))
}

fn make(path: impl AsRef<Path>) -> Result<(), LabError> {
    fs::create_dir_all(&path).map_err(|error| LabError::file("make", &path, error))
}

fn write(path: PathBuf, text: &str) -> Result<(), LabError> {
    fs::write(&path, text).map_err(|error| LabError::file("write", path, error))
}
