//! Why the daemon is asked to end: for its own sake, which containers outlive, or because the host goes down.

use std::{pin::pin, process::Stdio, time::Duration};

use anyhow::Context;
use sd_notify::NotifyState;
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
    time::{interval, timeout},
};

use crate::supervisor;

/// How long systemd may take to say what state it is in.
const STATE_DEADLINE: Duration = Duration::from_secs(20);
/// Between two requests for more time to stop.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(5);
/// The time that each asks for, in microseconds.
const EXTENSION_US: u32 = 60_000_000;

/// What ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The daemon alone.
    Daemon,
    /// The whole host.
    Host,
}

/// Waits for SIGTERM or SIGINT, or for SIGPWR, by which any init system can announce the host's shutdown.
///
/// # Errors
/// When the signals cannot be watched.
pub async fn requested() -> anyhow::Result<Ending> {
    let mut terminate = signal(SignalKind::terminate()).context("could not watch for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("could not watch for SIGINT")?;
    let mut power = signal(SignalKind::from_raw(nix::libc::SIGPWR)).context("could not watch for SIGPWR")?;
    Ok(tokio::select! {
        _ = terminate.recv() => if is_systemd_stopping().await { Ending::Host } else { Ending::Daemon },
        _ = interrupt.recv() => Ending::Daemon,
        _ = power.recv() => Ending::Host,
    })
}

/// Does a step of the host's shutdown, and asks systemd for more time until it is done.
pub async fn keeping_systemd_waiting<T>(status: &str, work: impl Future<Output = T>) -> T {
    let (mut work, mut ticks) = (pin!(work), interval(EXTENSION_INTERVAL));
    loop {
        tokio::select! {
            result = &mut work => return result,
            _ = ticks.tick() => supervisor::tell(&[NotifyState::ExtendTimeoutUsec(EXTENSION_US), NotifyState::Status(status)]),
        }
    }
}

/// Whether systemd runs this daemon and is on its way to a reboot or power-off.
async fn is_systemd_stopping() -> bool {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return false;
    }
    let mut command = Command::new("systemctl");
    // With the variable, systemctl would report its own exit status to systemd.
    command.arg("is-system-running").env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    matches!(timeout(STATE_DEADLINE, command.output()).await, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}
