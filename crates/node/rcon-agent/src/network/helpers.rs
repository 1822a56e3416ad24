//! The processes beside the agent, `rcond tunnel`, `rcond dns` and `rcond relay`: started when they are needed, found again, never its children's keepers.
//!
//! They outlive the agent. Each serves a unix socket in the run directory; whoever answers there is the running one. A helper is
//! started in a session of its own with its output appended to a file, so that nothing of the agent is held by it.
//!
//! One that runs another program than the agent is from before an upgrade. It gets a successor, which takes its sockets over.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};

use rcon_types::{Failure, FailureKind};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::{
    io::{Interest, unix::AsyncFd},
    net::UnixStream,
    sync::{Mutex, oneshot},
    time,
};
use tracing::{info, warn};

/// How long a helper may take until it answers at its socket. One that ends before is not waited for.
const STARTING: Duration = Duration::from_secs(20);
/// How often its socket is tried meanwhile.
const TRY: Duration = Duration::from_millis(5);
/// How often one is looked at that cannot be waited for.
const LOOK: Duration = Duration::from_millis(250);
/// A helper's log is begun anew when it has this size at the helper's start.
const LOG_BYTES: u64 = 4 * 1024 * 1024;

/// One kind of helper process.
pub struct Helper {
    /// The role's name, which is also the first argument.
    role: &'static str,
    arguments: Vec<String>,
    socket: PathBuf,
    log: PathBuf,
    /// Whether a helper from before an upgrade could not be replaced; it then goes on.
    starting: Mutex<bool>,
}

impl Helper {
    /// A helper that serves `socket`; nothing is started yet.
    #[must_use]
    pub fn new(role: &'static str, arguments: Vec<String>, socket: PathBuf, run_dir: &Path) -> Self {
        Self { role, arguments, socket, log: run_dir.join(format!("{role}.log")), starting: Mutex::new(false) }
    }

    /// Where it is spoken to.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Whether it runs.
    pub async fn answers(&self) -> bool {
        UnixStream::connect(&self.socket).await.is_ok()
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

    /// The number of the process that answers.
    async fn process(&self) -> Option<i32> {
        let stream = UnixStream::connect(&self.socket).await.ok()?;
        Some(stream.peer_cred().ok().and_then(|peer| peer.pid()).unwrap_or_default())
    }

    /// A connection to the running helper, which is started where it does not run.
    ///
    /// # Errors
    /// When it does not answer in time; its log says why.
    pub async fn connect(&self) -> Result<UnixStream, Failure> {
        if let Ok(stream) = UnixStream::connect(&self.socket).await
            && self.is_as_wanted(&stream)
        {
            return Ok(stream);
        }
        let mut is_stuck = self.starting.lock().await;
        let old = UnixStream::connect(&self.socket).await.ok();
        if let Some(stream) = old
            && (*is_stuck || self.is_as_wanted(&stream))
        {
            return Ok(stream);
        }
        let (started, end) = self.start().map_err(|error| self.failed(error.to_string()))?;
        info!(role = self.role, pid = started, "started a helper process");
        let answer = async {
            loop {
                match UnixStream::connect(&self.socket).await {
                    Ok(stream) if self.is_as_wanted(&stream) => return stream,
                    _ => time::sleep(TRY).await,
                }
            }
        };
        let why = tokio::select! {
            stream = answer => return Ok(stream),
            Ok(status) = end => format!("it exited with {status}"),
            () = time::sleep(STARTING) => "it does not answer on its socket".to_owned(),
        };
        let stream = UnixStream::connect(&self.socket).await.map_err(|_| self.failed(why))?;
        *is_stuck = true;
        warn!(role = self.role, log = %self.log.display(), "a helper process from before the upgrade keeps running: its successor could not take over");
        Ok(stream)
    }

    /// Gives its number, and later what it ended with.
    fn start(&self) -> io::Result<(u32, oneshot::Receiver<ExitStatus>)> {
        let fresh = fs::metadata(&self.log).is_ok_and(|metadata| metadata.len() > LOG_BYTES);
        let log = OpenOptions::new().create(true).append(!fresh).write(true).truncate(fresh).open(&self.log)?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0("rcond").arg(self.role).args(&self.arguments);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let mut child = command.spawn()?;
        let pid = child.id();
        // Reaps it when it ends before the agent; when the agent ends first, the host's init does.
        let (tell, end) = oneshot::channel();
        let reap = move || child.wait().map(|status| tell.send(status));
        std::thread::Builder::new().name(format!("{}-reaper", self.role)).spawn(reap)?;
        Ok((pid, end))
    }

    /// Whether the process at the other end runs the same program as this one, with today's settings. One that nobody can tell is taken for such.
    fn is_as_wanted(&self, stream: &UnixStream) -> bool {
        let Some(pid) = stream.peer_cred().ok().and_then(|peer| peer.pid()) else { return true };
        let file = |process: &str| fs::metadata(format!("/proc/{process}/exe")).map(|metadata| (metadata.dev(), metadata.ino())).ok();
        let has_arguments = |line: String| line.split_terminator('\0').skip(2).eq(&self.arguments);
        file(&pid.to_string()).is_none_or(|theirs| Some(theirs) == file("self"))
            && fs::read_to_string(format!("/proc/{pid}/cmdline")).ok().is_none_or(has_arguments)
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

/// The process that encrypts overlays where the kernel has no WireGuard.
pub(crate) fn tunnel_helper(data_dir: &std::path::Path, run_dir: &std::path::Path, batch_cipher: bool) -> Helper {
    let socket = run_dir.join("tunnel.sock");
    let text = |path: PathBuf| path.display().to_string();
    let mut arguments = vec![
        "--socket".to_owned(),
        text(socket.clone()),
        "--state".to_owned(),
        text(tunnel_state(data_dir)),
        "--namespace".to_owned(),
        text(run_dir.join("netns").join(rcon_netplan::names::OVERLAY_NAMESPACE)),
    ];
    if !batch_cipher {
        arguments.push("--no-batch-cipher".to_owned());
    }
    Helper::new("tunnel", arguments, socket, run_dir)
}

/// A helper whose only argument is its control socket, `ROLE.sock` in the run directory.
pub(crate) fn socket_helper(role: &'static str, run_dir: &Path) -> Helper {
    let socket = run_dir.join(format!("{role}.sock"));
    Helper::new(role, vec!["--socket".to_owned(), socket.display().to_string()], socket, run_dir)
}
