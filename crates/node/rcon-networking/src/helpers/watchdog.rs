//! Detects a helper process that hangs, and kills it if it does no work at all. Its owner then starts another, as after a crash.
//!
//! The probe is a connection without a request, which a helper closes.

use std::{fs, sync::Mutex, time::Duration};

use rcon_types::{Failure, FailureKind, MutexExt};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    time::{Instant, timeout},
};
use tracing::warn;

/// The pause between probes, and between checks of a process that has not answered one.
pub const INTERVAL: Duration = rcon_helper::control::DEADLINE;
/// A process is killed after this many intervals in which it has not run. They are counted, so a suspend of any length is at most one.
const STALLED_INTERVALS: u32 = 3;
/// How long a kill is reported. Together with the hang, that outlasts the default delay of alerts.
const KILL_REPORTED: Duration = Duration::from_secs(60);

/// The outcome of the probes of one helper.
#[derive(Default)]
pub struct Watchdog {
    warning: Mutex<Option<Failure>>,
    kill: Mutex<Option<(Instant, Failure)>>,
}

impl Watchdog {
    /// Set while a probe is overdue.
    pub fn warning(&self) -> Option<Failure> {
        self.warning.locked().clone()
    }

    /// Set for a while after a process was killed.
    pub fn recent_kill(&self) -> Option<Failure> {
        self.kill.locked().clone().filter(|(time, _)| time.elapsed() < KILL_REPORTED).map(|(_, failure)| failure)
    }

    /// Waits until the process `pid` closes `stream`, or has been killed.
    pub async fn probe(&self, role: &str, pid: i32, mut stream: UnixStream, interval: Duration) {
        let Ok(()) = stream.shutdown().await else { return };
        let (mut before, mut stalled) = (None, 0);
        while timeout(interval, stream.read_u8()).await.is_err() {
            let failure = Failure::new(FailureKind::Unavailable, format!("`rcond {role}` (process {pid}) runs, but does not respond"));
            let hint = "if this lasts over a minute and the host is not overloaded, end that process with SIGKILL; rcond starts a new one";
            *self.warning.locked() = Some(failure.hint(hint));
            let switches = idle_switches(pid);
            stalled = if switches.is_some() && switches == before { stalled + 1 } else { 0 };
            before = switches;
            if stalled == STALLED_INTERVALS {
                // The connection is still open, so the pid has not been reused.
                let outcome = Pid::from_raw(pid).map(|pid| kill_process(pid, Signal::KILL));
                warn!(role, pid, ?outcome, "killing a helper process that neither responds nor runs");
                let failure = Failure::new(FailureKind::Unavailable, format!("`rcond {role}` (process {pid}) hung, and was replaced"));
                *self.kill.locked() = Some((Instant::now(), failure.hint("see `journalctl -u rcond` on that node")));
            }
        }
        *self.warning.locked() = None;
    }
}

/// How often each thread has gone to sleep; `None` unless all are idle.
fn idle_switches(pid: i32) -> Option<Vec<u64>> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?;
    threads.map(|thread| switches_if_idle(&fs::read_to_string(thread.ok()?.path().join("status")).ok()?)).collect()
}

/// Reads `proc_pid_status(5)`. A thread is idle if it sleeps or is stopped, and not if it waits for a CPU, a disk or a debugger.
fn switches_if_idle(status: &str) -> Option<u64> {
    let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    field("State:").filter(|state| state.starts_with(['S', 'T']))?;
    field("voluntary_ctxt_switches:")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::os::{fd::OwnedFd, unix::process::ExitStatusExt};

    use super::*;

    const SHORT: Duration = Duration::from_millis(200);

    /// Probes a script that has the connection as its input. Returns whether there was a warning, and the signal that ended it.
    async fn probe(script: &str, interval: Duration) -> (bool, Option<i32>) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let input = OwnedFd::from(theirs.into_std().unwrap());
        let mut child = tokio::process::Command::new("bash").args(["-c", script]).stdin(input).kill_on_drop(true).spawn().unwrap();
        let (watchdog, mut has_warned) = (Watchdog::default(), false);
        let mut probing = Box::pin(timeout(INTERVAL * 6, watchdog.probe("dns", child.id().unwrap().cast_signed(), ours, interval)));
        while timeout(SHORT / 10, &mut probing).await.is_err() {
            has_warned |= watchdog.warning().is_some();
        }
        assert_eq!(watchdog.warning(), None);
        let signal = child.wait().await.unwrap().signal();
        assert_eq!(watchdog.recent_kill().is_some(), signal.is_some());
        (has_warned, signal)
    }

    #[tokio::test]
    async fn a_process_that_is_stopped_or_blocked_is_killed() {
        for script in ["kill -STOP $$", "exec sleep 100"] {
            assert_eq!(probe(script, SHORT).await, (true, Some(9)), "{script}");
        }
    }

    #[tokio::test]
    async fn a_process_that_is_busy_or_still_wakes_up_only_gets_a_warning() {
        for script in ["while ((SECONDS < 3)); do :; done", "exec 3<> <(:); for _ in {1..100}; do read -t 0.02 -u 3; done"] {
            assert_eq!(probe(script, SHORT).await, (true, None), "{script}");
        }
    }

    #[tokio::test]
    async fn a_process_that_responds_gets_no_warning() {
        assert_eq!(probe("exit", INTERVAL).await, (false, None));
    }

    #[test]
    fn a_thread_that_waits_for_a_cpu_a_disk_or_a_debugger_is_not_idle() {
        let states = ["S (sleeping)", "T (stopped)", "R (running)", "D (disk sleep)", "t (tracing stop)"];
        let found = states.map(|state| switches_if_idle(&format!("State:\t{state}\nvoluntary_ctxt_switches:\t7\n")));
        assert_eq!(found, [Some(7), Some(7), None, None, None]);
    }
}
