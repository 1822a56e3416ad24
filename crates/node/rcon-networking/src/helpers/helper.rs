//! One helper as its owner sees it: when to start or replace the process, when to configure it again, and what is wrong with it.

use std::{fs, os::unix::fs::MetadataExt, path::Path, time::Duration};

use rcon_types::{Backoff, Failure, MutexExt};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::{
    io::{Interest, unix::AsyncFd},
    net::UnixStream,
    sync::{Mutex, OnceCell, watch},
    time::{self, Instant},
};
use tracing::{info, warn};

use super::{
    launcher::{Launcher, is_as_wanted, process_of},
    watchdog::{self, Watchdog},
};
use crate::limits;

/// How often one is looked at that cannot be waited for.
const LOOK: Duration = Duration::from_millis(250);
/// The pauses between attempts at a handover. Each attempt holds up the changes for that helper.
const HANDOVER_RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));

/// One kind of helper process. Its owner calls [`Helper::connect`] and sends the configuration, and does so again after [`Helper::outdated`].
pub struct Helper {
    pub(super) launcher: Launcher,
    /// Held by [`Helper::connect`], so that one process starts at a time.
    connecting: Mutex<()>,
    /// Set once a handover that the previous daemon may have left unfinished is settled.
    inherited_handover: OnceCell<()>,
    handover: std::sync::Mutex<Option<FailedHandover>>,
    problem: watch::Sender<Option<Failure>>,
    pub(super) watchdog: Watchdog,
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
    pub(super) fn new(launcher: Launcher) -> Self {
        let (connecting, inherited_handover, handover, problem, watchdog) = Default::default();
        Self { launcher, connecting, inherited_handover, handover, problem, watchdog }
    }

    /// Where it is spoken to.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.launcher.socket
    }

    /// Whether it runs.
    pub(crate) async fn answers(&self) -> bool {
        self.running().await.is_some()
    }

    /// A connection to the process that runs, whatever its version. Starts none.
    pub async fn running(&self) -> Option<UnixStream> {
        self.launcher.running().await
    }

    /// The inode of the first path that a new process would be confined to; `None` while that does not exist.
    #[must_use]
    pub(crate) fn anchor(&self) -> Option<u64> {
        Some(fs::metadata(self.launcher.anchors.first()?).ok()?.ino())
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
                Some(failure) => warn!(role = self.launcher.role, %failure, "a helper process does not serve; retrying"),
                None => info!(role = self.launcher.role, "a helper process has no problem any more"),
            }
            self.problem.send_replace(problem);
        }
        wait
    }

    /// Whether [`Helper::connect`] would retry a handover now.
    #[must_use]
    pub(crate) fn is_retry_due(&self) -> bool {
        self.failed_handover().is_some_and(|failed| failed.retry_at <= Instant::now())
    }

    /// Waits until the process has ended, or a handover is to be retried. Never returns at once, so that a failing owner does not spin.
    pub(crate) async fn outdated(&self) {
        time::sleep(limits::HELPER_LOOK).await;
        match self.failed_handover() {
            Some(failed) => drop(time::timeout_at(failed.retry_at.max(Instant::now() + HANDOVER_RETRY.delay(0)), self.ended()).await),
            None => self.ended().await,
        }
    }

    /// Waits until it does not run: at once where it does not now. One that a successor has replaced runs on.
    #[allow(unsafe_code)]
    pub(crate) async fn ended(&self) {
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
                self.watchdog.probe(self.launcher.role, process_of(&stream).unwrap_or_default(), stream, watchdog::INTERVAL).await;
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
        let _connecting = self.connecting.lock().await;
        self.inherited_handover.get_or_init(|| self.launcher.settle()).await;
        let arguments = self.launcher.command_line();
        let outcome = match self.running().await {
            Some(stream) if is_as_wanted(&stream, &arguments) => Ok(stream),
            Some(stream) if self.failed_handover().is_some_and(|failed| Instant::now() < failed.retry_at) => return Ok(stream),
            _ => Box::pin(self.launcher.launch(&arguments)).await,
        };
        let before = self.handover.locked().take();
        let failure = match outcome {
            Ok(stream) => return Ok(stream),
            Err(why) => self.launcher.failed(why),
        };
        let Some(stream) = self.running().await else { return Err(failure) };
        let (process, attempts) = (process_of(&stream).unwrap_or_default(), before.map_or(0, |failed| failed.attempts) + 1);
        let failure =
            failure.during(format!("the outdated `rcond {}` keeps running: handover attempt {attempts} failed", self.launcher.role));
        warn!(%failure, "could not replace a helper process; retrying");
        let retry_at = Instant::now() + HANDOVER_RETRY.delay(attempts - 1);
        *self.handover.locked() = Some(FailedHandover { process, attempts, retry_at, failure });
        Ok(stream)
    }

    fn failed_handover(&self) -> Option<FailedHandover> {
        self.handover.locked().clone()
    }
}
