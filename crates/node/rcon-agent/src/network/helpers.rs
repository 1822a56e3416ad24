//! The supervisor of the six helper processes: it starts them when they are needed, finds them again, and replaces them.
//!
//! They outlive the agent. Each serves a unix socket in the run directory; whoever answers there is the running one. A helper is
//! started in a session of its own with its output appended to a file, so that nothing of the agent is held by it.
//!
//! One that runs another program than the agent is from before an upgrade. It gets a successor, which takes its sockets over. If that
//! fails, the old one goes on, and the handover is retried with backoff.

mod watchdog;

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use rcon_helper::{handover, predecessor};
use rcon_netplan::{dns::SNAPSHOT_FILE, names::OVERLAY_NAMESPACE};
use rcon_types::{Backoff, Failure, FailureKind, MutexExt};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};
use tokio::{
    io::{Interest, unix::AsyncFd},
    net::UnixStream,
    sync::{Mutex, oneshot, watch},
    time::{self, Instant},
};
use tracing::{info, warn};

use self::watchdog::Watchdog;
use crate::limits;

/// The running program, also after an upgrade has replaced its file.
const PROGRAM: &str = "/proc/self/exe";
/// How long a helper may take until it answers at its socket. One that ends before is not waited for.
const STARTING: Duration = Duration::from_secs(20);
/// How often its socket is tried at first.
const TRY: Duration = Duration::from_millis(5);
/// How often one is looked at that cannot be waited for.
const LOOK: Duration = Duration::from_millis(250);
/// A helper's log is begun anew when it has this size at the helper's start.
const LOG_BYTES: u64 = 4 * 1024 * 1024;
/// The pauses between attempts at a handover. Each attempt holds up the changes for that helper.
const HANDOVER_RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));

/// All helpers of a host.
pub struct Supervisor {
    pub(crate) tunnel: Arc<Helper>,
    pub(crate) dns: Arc<Helper>,
    pub(crate) relay: Arc<Helper>,
    pub(crate) ingress: Arc<Helper>,
    pub(crate) peer_relay: Arc<Helper>,
    pub(crate) peer_paths: Arc<Helper>,
}

impl Supervisor {
    /// Nothing is started yet.
    #[must_use]
    pub fn new(data_dir: &Path, run_dir: &Path, batch_cipher: bool, access_log: bool) -> Self {
        let flag = |name: &str, path: &Path| format!("--{name}={}", path.display());
        let helper = |role, mut arguments: Vec<String>, anchors| {
            let socket = run_dir.join(format!("{role}.sock"));
            arguments.insert(0, flag("socket", &socket));
            Arc::new(Helper { anchors, ..Helper::new(role, arguments, socket, run_dir) })
        };
        let (keys, snapshot) = (data_dir.join("identity"), data_dir.join(SNAPSHOT_FILE));
        let overlay = run_dir.join("netns").join(OVERLAY_NAMESPACE);
        let mut tunnel = vec![flag("state", &tunnel_state(data_dir)), flag("namespace", &overlay), flag("keys", &keys)];
        tunnel.extend((!batch_cipher).then(|| "--no-batch-cipher".to_owned()));
        let mut ingress = vec![flag("namespace", &overlay)];
        ingress.extend(access_log.then(|| flag("access-log", &data_dir.join("ingress"))));
        Self {
            tunnel: helper("tunnel", tunnel, vec![keys, data_dir.join("disk-reserve")]),
            dns: helper("dns", vec![flag("snapshot", &snapshot)], vec![snapshot.with_file_name(".")]),
            relay: helper("relay", Vec::new(), Vec::new()),
            ingress: helper("ingress", ingress, vec![overlay]),
            peer_relay: helper("peer-relay", Vec::new(), Vec::new()),
            peer_paths: helper("peer-paths", Vec::new(), Vec::new()),
        }
    }

    /// Probes all helpers for hangs. Never returns.
    pub async fn watch(self: Arc<Self>) {
        futures::future::join_all(self.all().map(Helper::watch)).await;
    }

    /// A warning for each process that hangs, and for each outdated one that still runs because its successor failed.
    pub async fn warnings(&self) -> Vec<Failure> {
        let mut failures = Vec::new();
        for helper in self.all() {
            failures.extend(helper.warnings().await);
        }
        failures
    }

    fn all(&self) -> [&Helper; 6] {
        [&self.tunnel, &self.dns, &self.relay, &self.ingress, &self.peer_relay, &self.peer_paths]
    }
}

/// One kind of helper process. Its owner calls [`Helper::connect`] and sends the configuration, and does so again after [`Helper::outdated`].
pub struct Helper {
    /// The role's name, which is also the first argument.
    role: &'static str,
    arguments: Vec<String>,
    /// The namespace or the directories that the process is confined to. Creating or replacing one replaces the process.
    anchors: Vec<PathBuf>,
    socket: PathBuf,
    log: PathBuf,
    /// Held by [`Helper::connect`]; says whether that has run before.
    starting: Mutex<bool>,
    handover: std::sync::Mutex<Option<FailedHandover>>,
    problem: watch::Sender<Option<Failure>>,
    watchdog: Watchdog,
}

#[derive(Clone)]
struct FailedHandover {
    /// The outdated process.
    process: i32,
    attempts: u32,
    retry_at: Instant,
    failure: Failure,
}

impl Helper {
    /// A helper that serves `socket`; nothing is started yet.
    #[must_use]
    pub fn new(role: &'static str, arguments: Vec<String>, socket: PathBuf, run_dir: &Path) -> Self {
        let (anchors, starting, handover, problem, watchdog) = Default::default();
        Self { role, arguments, anchors, socket, log: run_dir.join(format!("{role}.log")), starting, handover, problem, watchdog }
    }

    /// Where it is spoken to.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Whether it runs.
    pub async fn answers(&self) -> bool {
        self.running().await.is_some()
    }

    /// A connection to the process that runs, whatever its version. Starts none.
    pub async fn running(&self) -> Option<UnixStream> {
        UnixStream::connect(&self.socket).await.ok()
    }

    /// The inode of the first path that a new process would be confined to; `None` while that does not exist.
    #[must_use]
    pub fn anchor(&self) -> Option<u64> {
        Some(fs::metadata(self.anchors.first()?).ok()?.ino())
    }

    /// What [`Helper::report`] was told last.
    #[must_use]
    pub fn problem(&self) -> watch::Receiver<Option<Failure>> {
        self.problem.subscribe()
    }

    /// Notes why the process does not serve all that it should, and returns the time until it is to be configured again.
    pub fn report(&self, problem: Option<Failure>, backoff: &mut Backoff) -> Duration {
        backoff.record(problem.is_none());
        let wait = if problem.is_none() { limits::RESYNC } else { backoff.current() };
        if *self.problem.borrow() != problem {
            match &problem {
                Some(failure) => warn!(role = self.role, %failure, "a helper process does not serve; retrying"),
                None => info!(role = self.role, "a helper process has no problem any more"),
            }
            self.problem.send_replace(problem);
        }
        wait
    }

    /// Whether [`Helper::connect`] would retry a handover now.
    #[must_use]
    pub fn is_retry_due(&self) -> bool {
        self.failed_handover().is_some_and(|failed| failed.retry_at <= Instant::now())
    }

    /// Waits until the process has ended, or a handover is to be retried. Never returns at once, so that a failing owner does not spin.
    pub async fn outdated(&self) {
        time::sleep(limits::HELPER_LOOK).await;
        match self.failed_handover() {
            Some(failed) => drop(time::timeout_at(failed.retry_at.max(Instant::now() + HANDOVER_RETRY.delay(0)), self.ended()).await),
            None => self.ended().await,
        }
    }

    /// Waits until it does not run: at once where it does not now. One that a successor has replaced runs on.
    #[allow(unsafe_code)]
    pub async fn ended(&self) {
        while let Some(number) = self.process().await {
            let process = Pid::from_raw(number).and_then(|number| pidfd_open(number, PidfdFlags::empty()).ok());
            // SAFETY: an `OwnedFd` gives the same descriptor each time, open until it is dropped, and nobody else has it.
            let process = process.and_then(|process| unsafe { AsyncFd::register_with_interest(process, Interest::READABLE) }.ok());
            // Where it still answers, the number was not another one's already.
            let is_it = self.process().await == Some(number);
            match process {
                Some(process) if is_it => drop(process.readable().await),
                Some(_) => {}
                // A kernel without such descriptors, or a process that cannot be seen from here.
                None => time::sleep(LOOK).await,
            }
        }
    }

    pub(super) async fn watch(&self) {
        loop {
            time::sleep(watchdog::INTERVAL).await;
            if let Some(stream) = self.running().await {
                self.watchdog.probe(self.role, process_of(&stream).unwrap_or_default(), stream, watchdog::INTERVAL).await;
            }
        }
    }

    pub(super) async fn warnings(&self) -> Vec<Failure> {
        let mut failures = Vec::from_iter(self.watchdog.warning());
        if let Some(failed) = self.failed_handover()
            && self.process().await == Some(failed.process)
        {
            failures.push(failed.failure);
        }
        failures
    }

    /// The number of the process that answers.
    async fn process(&self) -> Option<i32> {
        Some(process_of(&self.running().await?).unwrap_or_default())
    }

    /// A connection to the running helper, which is started where it does not run, and replaced where it is outdated.
    ///
    /// # Errors
    /// When it does not answer in time; its log says why.
    pub async fn connect(&self) -> Result<UnixStream, Failure> {
        let mut has_connected = self.starting.lock().await;
        if !std::mem::replace(&mut *has_connected, true) {
            // The previous daemon may have ended in the middle of a handover.
            self.settle().await;
        }
        let arguments = self.command_line();
        let outcome = match self.running().await {
            Some(stream) if is_as_wanted(&stream, &arguments) => Ok(stream),
            Some(stream) if self.failed_handover().is_some_and(|failed| Instant::now() < failed.retry_at) => return Ok(stream),
            _ => Box::pin(self.launch(&arguments)).await,
        };
        let before = self.handover.locked().take();
        let failure = match outcome {
            Ok(stream) => return Ok(stream),
            Err(why) => self.failed(why),
        };
        let Some(stream) = self.running().await else { return Err(failure) };
        let (process, attempts) = (process_of(&stream).unwrap_or_default(), before.map_or(0, |failed| failed.attempts) + 1);
        let failure = failure.during(format!("the outdated `rcond {}` keeps running: handover attempt {attempts} failed", self.role));
        warn!(%failure, "could not replace a helper process; retrying");
        let retry_at = Instant::now() + HANDOVER_RETRY.delay(attempts - 1);
        *self.handover.locked() = Some(FailedHandover { process, attempts, retry_at, failure });
        Ok(stream)
    }

    /// The arguments after the role. They identify the program too, because a helper's `/proc/PID/exe` needs `CAP_SYS_PTRACE`.
    fn command_line(&self) -> Vec<String> {
        let id = |path| fs::metadata(path).map(|file| format!("{}:{}", file.dev(), file.ino())).unwrap_or_default();
        let ids: Vec<String> = self.anchors.iter().map(PathBuf::as_path).chain([Path::new(PROGRAM)]).map(id).collect();
        self.arguments.iter().cloned().chain([format!("--file-ids={}", ids.join(","))]).collect()
    }

    fn failed_handover(&self) -> Option<FailedHandover> {
        self.handover.locked().clone()
    }

    /// Starts a process and connects to it, or says why not.
    async fn launch(&self, arguments: &[String]) -> Result<UnixStream, String> {
        let is_successor = self.answers().await;
        if is_successor && let Err(error) = predecessor::keep_reachable(&self.socket) {
            warn!(role = self.role, %error, "could not link the control socket of an outdated helper process");
        }
        let started = self.start_and_wait(arguments, is_successor).await;
        self.settle().await;
        started?;
        self.running().await.filter(|stream| is_as_wanted(stream, arguments)).ok_or_else(|| "it exited during its start".to_owned())
    }

    async fn settle(&self) {
        if let Err(error) = predecessor::settle(&self.socket).await {
            warn!(role = self.role, %error, "an outdated helper process may still run beside its successor");
        }
    }

    async fn start_and_wait(&self, arguments: &[String], is_successor: bool) -> Result<(), String> {
        let (started, mut end) = self.start(arguments).map_err(|error| error.to_string())?;
        info!(role = self.role, pid = started, "started a helper process");
        let began = Instant::now();
        while !self.running().await.is_some_and(|stream| is_as_wanted(&stream, arguments)) {
            if began.elapsed() >= STARTING {
                // It would compete with the next attempt. Where no other process serves, a slow start is better than none.
                if is_successor
                    && self.answers().await
                    && end.is_empty()
                    && let Some(pid) = Pid::from_raw(started.cast_signed())
                {
                    let _ = kill_process(pid, Signal::KILL);
                    let _ = time::timeout(handover::STEP, end).await;
                }
                return Err("it does not answer on its socket".to_owned());
            }
            // Ever less often, because each try stays in the backlog of a predecessor that hangs.
            if let Ok(status) = time::timeout(TRY.max(began.elapsed() / 20), &mut end).await {
                return Err(status.map_or_else(|_| "it exited".to_owned(), |status| format!("it exited with {status}")));
            }
        }
        Ok(())
    }

    /// Gives its number, and later what it ended with.
    fn start(&self, arguments: &[String]) -> io::Result<(u32, oneshot::Receiver<ExitStatus>)> {
        let fresh = fs::metadata(&self.log).is_ok_and(|metadata| metadata.len() > LOG_BYTES);
        let log = OpenOptions::new().create(true).append(!fresh).write(true).truncate(fresh).open(&self.log)?;
        let mut command = Command::new(PROGRAM);
        command.arg0("rcond").arg(self.role).args(arguments);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let mut child = command.spawn()?;
        let pid = child.id();
        // Reaps it when it ends before the agent; when the agent ends first, the host's init does.
        let (tell, end) = oneshot::channel();
        let reap = move || child.wait().map(|status| tell.send(status));
        std::thread::Builder::new().name(format!("{}-reaper", self.role)).spawn(reap)?;
        Ok((pid, end))
    }

    fn failed(&self, why: String) -> Failure {
        Failure::new(FailureKind::Internal, why)
            .during(format!("could not start `rcond {}`", self.role))
            .hint(format!("its log is `{}`", self.log.display()))
    }
}

/// Where the tunnel keeps the tables in force.
pub(crate) fn tunnel_state(data_dir: &std::path::Path) -> PathBuf {
    data_dir.join("tunnel/tables.json")
}

/// The process at the other end.
pub(crate) fn process_of(stream: &UnixStream) -> Option<i32> {
    stream.peer_cred().ok()?.pid()
}

/// Whether the process at the other end runs the same program as this one, with today's settings. One that nobody can tell is taken for such.
fn is_as_wanted(stream: &UnixStream, arguments: &[String]) -> bool {
    let Some(pid) = process_of(stream) else { return true };
    let has_arguments = |line: String| line.split_terminator('\0').skip(2).eq(arguments);
    fs::read_to_string(format!("/proc/{pid}/cmdline")).ok().is_none_or(has_arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tunnel_is_outdated_when_the_disk_reserve_is_created_after_its_start() {
        let data = tempfile::tempdir().unwrap();
        let tunnel = Supervisor::new(data.path(), data.path(), true, false).tunnel;
        let replenished = || rcon_disk::Reserve::of(data.path()).replenish().map(|()| tunnel.command_line()).unwrap();
        let (without, with) = (tunnel.command_line(), replenished());
        assert_ne!(without, with);
        assert_eq!(replenished(), with);
    }

    #[test]
    fn the_sockets_have_the_names_that_the_protocols_state() {
        let helpers = Supervisor::new(Path::new("data"), Path::new("run"), true, false);
        assert_eq!(helpers.dns.socket(), Path::new("run").join(rcon_netplan::dns::SOCKET_FILE));
        assert_eq!(helpers.relay.socket(), Path::new("run").join(rcon_netplan::relay::SOCKET_FILE));
    }
}
