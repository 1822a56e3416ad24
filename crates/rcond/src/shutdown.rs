//! Why the daemon is asked to end: for its own sake, which containers outlive, or because the host goes down.

use std::{process::Stdio, time::Duration};

use anyhow::Context;
use rcon_engine::Engine;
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

/// Stops all containers, and keeps systemd waiting for that.
pub async fn stop_containers(engine: &Engine) {
    let extend = async {
        let mut ticks = interval(EXTENSION_INTERVAL);
        loop {
            ticks.tick().await;
            supervisor::tell(&[NotifyState::ExtendTimeoutUsec(EXTENSION_US), NotifyState::Status("stopping containers")]);
        }
    };
    tokio::select! {
        () = rcon_agent::operations::stop_containers(engine) => {}
        () = extend => {}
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
