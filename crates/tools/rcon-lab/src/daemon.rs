//! Running programs on a host: its daemon, and whatever a person or a test wants there.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::command;
use crate::error::LabError;
use crate::lab::{Lab, Locked};
use crate::limits;
use crate::options::{Daemon, Machine};
use crate::process::{self, Running};
use crate::record::FABRIC;
use crate::role::EnterPlan;
use crate::{registry_guard, vm, wait};

/// Where every host's `rcond` keeps its sockets; `/run` is the host's own.
pub const RUN_DIRECTORY: &str = "/run/rcond";
/// The parent of the containers' cgroups, as the host sees it: its own root is the lab's.
const CGROUP_PARENT: &str = "/rcon";
/// Where programs are on a Debian.
const USUAL_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// What of the caller's environment a daemon gets: the rest would make runs differ.
const DAEMON_ENVIRONMENT: [&str; 4] = ["RCON_LOG", "RUST_BACKTRACE", "HOME", "TMPDIR"];
/// How often a daemon that does not answer yet is checked for an early exit. Each check reads all of `/proc`.
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Lab {
    /// A command that runs `program` on the host (or on the fabric, or a router): in all its namespaces and cgroups, with `rconctl` on the PATH
    /// and talking to that host's agent. Arguments may be added; input, output and exit status are the program's.
    pub fn command(&self, host: &str, program: &str) -> Result<Command, LabError> {
        let locked = self.lock()?;
        let mut command = entering(&locked, host, false)?;
        let is_installed = locked.host(host).is_ok_and(|host| matches!(host.options.daemon, Daemon::Package { .. }));
        let path = if is_installed { USUAL_PATH.into() } else { search_path(&locked, host) };
        command.arg(program).env("PATH", path).env("RCON_HOST", socket_of_host()).envs(registry_guard::RCOND);
        Ok(command)
    }

    /// Starts a host's daemon, after it was killed, and waits until it answers.
    pub fn start(&self, host: &str) -> Result<(), LabError> {
        let locked = self.lock()?;
        let position = locked.position(host)?;
        if let Daemon::Package { .. } = locked.record.hosts[position].options.daemon {
            // Its init may have done so already.
            command::run(entering(&locked, host, false)?.args(["systemctl", "start", "rcond"]).env("PATH", USUAL_PATH))?;
            return wait_until_ready(&locked, position);
        }
        if let Some(running) = find_daemon(&locked, position)? {
            return Err(LabError::HostState {
                name: host.to_owned(),
                state: "running its daemon already",
                hint: format!("it is process {running}; `./dev lab kill {host}` kills it"),
            });
        }
        spawn(&locked, position)?;
        wait_until_ready(&locked, position)
    }

    /// Kills (SIGKILL) the host's daemon and nothing else, or the processes that `name` names: a program (`iperf3`), or a program
    /// and its role (`rcond tunnel`). Returns their numbers once they are gone.
    pub fn kill(&self, host: &str, name: Option<&str>) -> Result<Vec<i32>, LabError> {
        let locked = self.lock()?;
        let position = locked.position(host)?;
        let name = name.map_or_else(|| daemon_name(&locked.record.hosts[position].options.daemon), str::to_owned);
        let running = running(&locked, host)?;
        let meant: Vec<i32> = running.iter().filter(|one| one.is_called(&name)).map(|one| one.pid).collect();
        if meant.is_empty() {
            let mut titles: Vec<String> = running.iter().map(|one| one.title()).collect();
            titles.sort();
            titles.dedup();
            return Err(LabError::NoSuchProcess { host: host.to_owned(), process: name, running: titles.join(", ") });
        }
        match is_virtual(&locked, host)? {
            true => vm::inside::kill(&locked, host, &meant)?,
            false => meant.iter().try_for_each(|pid| process::kill_pid(*pid, limits::KILL_DEADLINE))?,
        }
        Ok(meant)
    }

    /// Where what the host's daemon has printed is, from its first start on; where it comes from a package, with the rest of this boot's journal.
    pub fn daemon_log(&self, host: &str) -> PathBuf {
        let directory = self.directory().join(host);
        let console = directory.join("console.log");
        let log = directory.join("rcond.log");
        if fs::metadata(&log).is_ok_and(|log| log.len() > 0) || !console.exists() { log } else { console }
    }
}

/// What `rconctl` on a host is told to talk to.
fn socket_of_host() -> String {
    format!("{RUN_DIRECTORY}/rcond.sock")
}

/// The same socket as a path of the machine.
pub(crate) fn socket_seen_from_outside(init: i32) -> PathBuf {
    PathBuf::from(format!("/proc/{init}/root{RUN_DIRECTORY}/rcond.sock"))
}

/// Starts the host's daemon as a child of the host's first process.
pub(crate) fn spawn(locked: &Locked, position: usize) -> Result<(), LabError> {
    let host = &locked.record.hosts[position];
    let words: Vec<OsString> = match &host.options.daemon {
        // Init starts the one of a package.
        Daemon::Nothing | Daemon::Package { .. } => return Ok(()),
        Daemon::Command(words) => words.iter().map(OsString::from).collect(),
        Daemon::Rcond { arguments } => {
            let programs = host.options.programs.as_ref().unwrap_or(&locked.record.binaries);
            let mut words = vec![programs.join("rcond").into_os_string()];
            words.extend(["--data-dir".into(), locked.data_directory(host).into_os_string()]);
            words.extend(["--run-dir", RUN_DIRECTORY, "--cgroup-parent", CGROUP_PARENT].map(OsString::from));
            words.extend(arguments.iter().map(OsString::from));
            words
        }
    };
    let path = log_path(locked, &host.name);
    let log = OpenOptions::new().create(true).append(true).open(&path).map_err(|error| LabError::file("open", &path, error))?;
    let again = log.try_clone().map_err(|error| LabError::file("open", &path, error))?;
    let mut command = entering(locked, &host.name, true)?;
    command.args(words).current_dir("/").env_clear().env("PATH", search_path(locked, &host.name));
    command.envs(DAEMON_ENVIRONMENT.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    command.envs(registry_guard::RCOND);
    // Programs of its own may be an older release.
    if host.options.programs.is_some() {
        command.envs(registry_guard::OTHER_DAEMONS);
    }
    command.envs(host.options.environment.iter().map(|(name, value)| (name, value)));
    command.stdin(std::process::Stdio::null()).stdout(log).stderr(again);
    let status = command.status().map_err(|source| LabError::Spawn { command: daemon_name(&host.options.daemon), source })?;
    if status.success() { Ok(()) } else { Err(ended(locked, position)) }
}

/// Waits until `rcond` takes a connection; another daemon is only looked at, whether it runs.
pub(crate) fn wait_until_ready(locked: &Locked, position: usize) -> Result<(), LabError> {
    let host = &locked.record.hosts[position];
    if host.options.daemon == Daemon::Nothing {
        return Ok(());
    }
    let socket = socket_seen_from_outside(locked.running(&host.name)?.pid);
    let (is_virtual, is_rcond) = (is_virtual(locked, &host.name)?, !matches!(host.options.daemon, Daemon::Command(_)));
    let is_restarted = matches!(host.options.daemon, Daemon::Package { .. });
    let answers = || match is_virtual {
        _ if !is_rcond => Ok(true),
        true => vm::inside::knock(locked, &host.name, Path::new(&socket_of_host())),
        false => Ok(UnixStream::connect(&socket).is_ok()),
    };
    let deadline = if is_virtual { limits::MACHINE_DAEMON_DEADLINE } else { limits::DAEMON_DEADLINE };
    let mut checked = Instant::now();
    wait::until(&format!("`{}` answers on `{}`", daemon_name(&host.options.daemon), host.name), deadline, || {
        let is_ready = answers()?;
        if !is_restarted && (is_ready || checked.elapsed() >= EXIT_CHECK_INTERVAL) {
            find_daemon(locked, position)?.ok_or_else(|| ended(locked, position))?;
            checked = Instant::now();
        }
        Ok(is_ready.then_some(()))
    })
}

fn find_daemon(locked: &Locked, position: usize) -> Result<Option<i32>, LabError> {
    let host = &locked.record.hosts[position];
    let name = daemon_name(&host.options.daemon);
    Ok(running(locked, &host.name)?.iter().find(|one| one.is_called(&name)).map(|one| one.pid))
}

/// All processes of the host but its first one and those of containers.
fn running(locked: &Locked, host: &str) -> Result<Vec<Running>, LabError> {
    let outside = locked.running(host)?.pid;
    let (init, found) = match is_virtual(locked, host)? {
        true => (1, vm::inside::processes(locked, host)?),
        false => (outside, process::in_pid_namespace_of(outside)?),
    };
    Ok(found.into_iter().filter(|one| one.pid != init).collect())
}

pub(crate) fn is_virtual(locked: &Locked, host: &str) -> Result<bool, LabError> {
    Ok(host != FABRIC && locked.record.router(host).is_none() && matches!(locked.host(host)?.options.machine, Machine::Virtual(_)))
}

fn daemon_name(daemon: &Daemon) -> String {
    match daemon {
        Daemon::Command(words) => words[0].rsplit('/').next().unwrap_or(&words[0]).to_owned(),
        Daemon::Rcond { .. } | Daemon::Package { .. } | Daemon::Nothing => "rcond".to_owned(),
    }
}

pub(crate) fn entering(locked: &Locked, host: &str, detach: bool) -> Result<Command, LabError> {
    let init = locked.running(host)?.pid;
    if locked.record.hosts.iter().any(|one| one.name == host && one.frozen) {
        return Err(LabError::HostState { name: host.to_owned(), state: "frozen", hint: format!("`./dev lab thaw {host}` lets it go on") });
    }
    if is_virtual(locked, host)? {
        return vm::reaching(locked, host, detach);
    }
    entering_as(locked, init, locked.record.cgroups.child(host).seats(), detach)
}

/// Enters the namespaces of a host by its first process, and whichever cgroups.
pub(crate) fn entering_as(locked: &Locked, init: i32, seats: Vec<PathBuf>, detach: bool) -> Result<Command, LabError> {
    let plan = EnterPlan { init, seats, detach };
    let text = serde_json::to_string(&plan).map_err(|error| LabError::Invalid(format!("the plan cannot be written: {error}")))?;
    let mut command = Command::new(locked.record.binaries.join("rcon-lab-host"));
    // Cargo sets the variable for tests. Every program on the host would search its directories for each library.
    command.args(["enter", &text]).env_remove("LD_LIBRARY_PATH");
    if !detach {
        // Whoever gives up on the command ends it with all that it runs on the host.
        command::die_with_caller(&mut command);
    }
    Ok(command)
}

/// A host's own programs come first, because a daemon serves only the `rconctl` of its version.
fn search_path(locked: &Locked, host: &str) -> OsString {
    let own = locked.host(host).ok().and_then(|host| host.options.programs.as_ref());
    let mut path = OsString::new();
    for directory in own.into_iter().chain([&locked.record.binaries]) {
        path.push(directory);
        path.push(":");
    }
    path.push(std::env::var_os("PATH").unwrap_or_else(|| USUAL_PATH.into()));
    path
}

fn log_path(locked: &Locked, host: &str) -> PathBuf {
    locked.host_directory(host).join("rcond.log")
}

fn ended(locked: &Locked, position: usize) -> LabError {
    let host = &locked.record.hosts[position];
    let path = log_path(locked, &host.name);
    LabError::Command {
        command: format!("{} on {}", daemon_name(&host.options.daemon), host.name),
        status: "an early end".into(),
        output: last_lines(&path),
    }
}

pub(crate) fn last_lines(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(limits::QUOTED_LOG_LINES)..].join("\n")
}
