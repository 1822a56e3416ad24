//! Starts one helper process, and waits until it serves its socket.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};

use rcon_helper::{handover, predecessor};
use rcon_types::{Failure, FailureKind};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    net::UnixStream,
    sync::oneshot,
    time::{self, Instant},
};
use tracing::{info, warn};

/// The running program, also after an upgrade has replaced its file.
const PROGRAM: &str = "/proc/self/exe";
/// How long a helper may take until it answers at its socket. One that ends before is not waited for.
const STARTING: Duration = Duration::from_secs(20);
/// How often its socket is tried at first.
const TRY: Duration = Duration::from_millis(5);
/// A helper's log is begun anew when it has this size at the helper's start.
const LOG_BYTES: u64 = 4 * 1024 * 1024;

/// How one kind of helper is started and reached.
pub struct Launcher {
    /// The role's name, which is also the first argument.
    pub role: &'static str,
    pub arguments: Vec<String>,
    /// The namespace or the directories that the process is confined to. Creating or replacing one replaces the process.
    pub anchors: Vec<PathBuf>,
    pub socket: PathBuf,
    pub log: PathBuf,
}

impl Launcher {
    pub async fn running(&self) -> Option<UnixStream> {
        UnixStream::connect(&self.socket).await.ok()
    }

    /// The arguments after the role. They identify the program too, because a helper's `/proc/PID/exe` needs `CAP_SYS_PTRACE`.
    pub fn command_line(&self) -> Vec<String> {
        let id = |path| fs::metadata(path).map(|file| format!("{}:{}", file.dev(), file.ino())).unwrap_or_default();
        let ids: Vec<String> = self.anchors.iter().map(PathBuf::as_path).chain([Path::new(PROGRAM)]).map(id).collect();
        self.arguments.iter().cloned().chain([format!("--file-ids={}", ids.join(","))]).collect()
    }

    /// Starts a process and connects to it, or says why not.
    pub async fn launch(&self, arguments: &[String]) -> Result<UnixStream, String> {
        let is_successor = self.running().await.is_some();
        if is_successor && let Err(error) = predecessor::keep_reachable(&self.socket) {
            warn!(role = self.role, %error, "could not link the control socket of an outdated helper process");
        }
        let started = self.start_and_wait(arguments, is_successor).await;
        self.settle().await;
        started?;
        self.running().await.filter(|stream| is_as_wanted(stream, arguments)).ok_or_else(|| "it exited during its start".to_owned())
    }

    pub async fn settle(&self) {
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
                    && self.running().await.is_some()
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

    pub fn failed(&self, why: String) -> Failure {
        Failure::new(FailureKind::Internal, why)
            .during(format!("could not start `rcond {}`", self.role))
            .hint(format!("its log is `{}`", self.log.display()))
    }
}

/// The process at the other end.
pub fn process_of(stream: &UnixStream) -> Option<i32> {
    stream.peer_cred().ok()?.pid()
}

/// Whether the process at the other end runs the same program as this one, with today's settings. One that nobody can tell is taken for such.
pub fn is_as_wanted(stream: &UnixStream, arguments: &[String]) -> bool {
    let Some(pid) = process_of(stream) else { return true };
    let has_arguments = |line: String| line.split_terminator('\0').skip(2).eq(arguments);
    fs::read_to_string(format!("/proc/{pid}/cmdline")).ok().is_none_or(has_arguments)
}
