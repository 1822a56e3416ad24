//! The supervisor's part of a handover: it leaves one process with the sockets, however the successor fares.
//!
//! A successor takes the control socket's path before it confirms. If it then dies, or confirms too late, the predecessor would go on serving
//! where nobody can reach it. A hard link keeps it reachable. That needs no new message, so it works with every release.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::de::IgnoredAny;
use tokio::{
    net::UnixStream,
    task::spawn_blocking,
    time::{Instant, sleep},
};

use crate::{handover, requests::inode};

/// How often both control sockets are tried.
const POLL: Duration = Duration::from_millis(20);

/// Gives the control socket a second name, until [`settle`]. Call it before a successor starts.
///
/// # Errors
/// When the link cannot be created.
pub fn keep_reachable(socket: &Path) -> io::Result<()> {
    fs::hard_link(socket, link_of(socket))
}

/// Waits until a predecessor that has lost the path `socket` stops listening. It gets the path back if its successor has died, and is told
/// to drain if it has missed the confirmation. Does nothing without [`keep_reachable`].
///
/// # Errors
/// When the predecessor does not respond, or the link cannot be changed. It can then be called again.
pub async fn settle(socket: &Path) -> io::Result<()> {
    let (link, deadline) = (link_of(socket), Instant::now() + handover::STEP);
    let Some(previous) = inode(&link) else { return Ok(()) };
    while inode(socket) != Some(previous) && UnixStream::connect(&link).await.is_ok() {
        if UnixStream::connect(socket).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            return fs::rename(&link, socket);
        }
        if Instant::now() >= deadline {
            let link = link.clone();
            spawn_blocking(move || dismiss(&link)).await??;
            break;
        }
        sleep(POLL).await;
    }
    fs::remove_file(&link)
}

/// Confirms a handover of its own, and closes the copies of the sockets that it gets.
fn dismiss(link: &Path) -> io::Result<()> {
    handover::take::<IgnoredAny, 0>(link, &"hand_over")?.map_or(Ok(()), |(taking, _)| taking.confirm())
}

fn link_of(socket: &Path) -> PathBuf {
    socket.with_extension("old")
}
