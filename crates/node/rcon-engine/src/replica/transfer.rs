//! Runs `btrfs send` and `btrfs receive`.
//!
//! An empty piece ends a stream, and is sent only when `btrfs send` has succeeded. The exit code of `btrfs receive` is not relied on
//! to tell that a stream was cut.

use std::{io, path::PathBuf, process::Stdio, sync::atomic::Ordering};

use bytes::Bytes;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader},
    process::{Child, Command},
    sync::mpsc,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    contents::Contents,
    modes::{self, COMMAND_HEADER_BYTES, END, OwnerChanges, STREAM_HEADER_BYTES},
    programs,
    retention::{HistoryEntry, SnapshotReason},
    space::Space,
    state::ReplicaSnapshot,
    table::Replica,
};
use crate::{
    archive::ArchiveInput,
    error::EngineError,
    limits::{REPLICA_CHECK_BYTES, REPLICA_STALL, REPLICA_STEP_BYTES},
};

/// The capacity of a pipe.
const PIECE_BYTES: usize = 64 << 10;
/// How much of a program's messages is kept.
const MESSAGE_BYTES: u64 = 4096;

/// What to send, and what the standby has.
pub(crate) enum Outgoing {
    Snapshot(ReplicaSnapshot, Vec<ReplicaSnapshot>),
    Entry(HistoryEntry, Vec<ReplicaSnapshot>, Vec<u32>),
}

impl Outgoing {
    /// Its path, and the path and time of its parent. That of an entry is the nearest in time, so that the two share most blocks.
    fn locate(&self, contents: &Contents) -> (PathBuf, Option<(PathBuf, u64)>) {
        let (Self::Snapshot(_, at_standby) | Self::Entry(_, at_standby, _)) = self;
        let info = contents.replica.info();
        let shared = info.snapshots.iter().rfind(|own| at_standby.contains(own)).map(|own| (contents.snapshot(own), own.taken_ms));
        match self {
            Self::Snapshot(snapshot, _) => (contents.snapshot(snapshot), shared),
            Self::Entry(entry, _, ids) => {
                let related = info.history.iter().filter(|own| ids.contains(&own.id) && own.reason != SnapshotReason::Restore);
                let parents = shared.into_iter().chain(related.map(|own| (contents.replica.entry_path(own.id), own.taken_ms)));
                (contents.replica.entry_path(entry.id), parents.min_by_key(|(_, taken_ms)| taken_ms.abs_diff(entry.taken_ms)))
            }
        }
    }
}

/// Sends a snapshot, or its difference from a parent, without the final piece.
///
/// An increment can have the holes of a sparse file as zeros, which would fill the standby's disk; a full stream omits them. So an
/// increment fails once it is longer than the image's contents, and the next call sends everything.
pub(crate) async fn send(
    contents: &Contents,
    outgoing: &Outgoing,
    pieces: &mpsc::Sender<Result<Bytes, EngineError>>,
    stopping: &CancellationToken,
) -> Result<(), EngineError> {
    let ((path, parent), replica) = (outgoing.locate(contents), &contents.replica);
    contents.share_lock();
    let mut command = btrfs("send")?;
    let needs_full_send = if matches!(outgoing, Outgoing::Entry(..)) { &replica.history.needs_full_send } else { &replica.needs_full_send };
    let (mut owners, mut limit) = (OwnerChanges::default(), u64::MAX);
    if !needs_full_send.swap(false, Ordering::Relaxed)
        && let Some((parent, taken_ms)) = parent
    {
        command.arg("-p").arg(parent);
        // An earlier version may have sent the parent without those bits.
        owners.may_clear_bits = taken_ms < contents.replica.opened_ms;
        let replica = contents.replica.clone();
        let measured = rcon_spawn::blocking(move || replica.image.space()).await;
        let used = measured.map_err(|error| EngineError::replica(error.to_string()))??.used;
        // The stream's own commands take some room too.
        limit = used + used / 8 + REPLICA_STEP_BYTES;
    }
    let mut child = command.arg(&path).stdout(Stdio::piped()).spawn().map_err(EngineError::io("run", "btrfs"))?;
    let output = child.stdout.take();
    let copy = async move {
        let (mut output, mut length) = (BufReader::with_capacity(PIECE_BYTES, output?), 0);
        let (mut waiting, mut header) = (vec![0_u8; STREAM_HEADER_BYTES], [0_u8; COMMAND_HEADER_BYTES]);
        // If the output ends early, the program says why.
        let _ = output.read_exact(&mut waiting).await;
        while output.read_exact(&mut header).await.is_ok() {
            let bytes = u64::from(u32::from_le_bytes([header[0], header[1], header[2], header[3]]));
            let kind = u16::from_le_bytes([header[4], header[5]]);
            owners.follow(kind);
            length += bytes + COMMAND_HEADER_BYTES as u64;
            let mut inserted = Some(Vec::new());
            if kind == END && owners.may_clear_bits {
                let path = path.clone();
                inserted = rcon_spawn::blocking(move || modes::restoring_commands(&path).ok()).await.ok()?;
            }
            let Some(inserted) = inserted.filter(|_| length <= limit) else {
                needs_full_send.store(true, Ordering::Relaxed);
                return None;
            };
            waiting.extend_from_slice(&inserted);
            waiting.extend_from_slice(&header);
            (&mut output).take(bytes).read_to_end(&mut waiting).await.ok()?;
            while waiting.len() >= PIECE_BYTES || (kind == END && !waiting.is_empty()) {
                let end = waiting.len().min(PIECE_BYTES);
                let piece = Bytes::copy_from_slice(&waiting[..end]);
                waiting.drain(..end);
                timeout(REPLICA_STALL, pieces.send(Ok(piece))).await.ok()?.ok()?;
            }
        }
        Some(())
    };
    supervise(child, copy, contents, stopping).await
}

/// Writes a stream into a directory, and calls `check_room` meanwhile. The program can reach no other directory.
pub(crate) async fn receive(
    contents: &Contents,
    directory: PathBuf,
    check_room: fn(&Replica) -> Result<(), EngineError>,
    mut pieces: ArchiveInput,
    stopping: &CancellationToken,
) -> Result<(), EngineError> {
    let mut command = btrfs("receive")?;
    command.args(["-e", "--chroot"]).arg(directory).stdin(Stdio::piped());
    let mut child = command.spawn().map_err(EngineError::io("run", "btrfs"))?;
    let (input, mut room) = (child.stdin.take(), Ok(()));
    let copy = async {
        let (mut input, mut unchecked) = (input?, 0);
        loop {
            let piece = timeout(REPLICA_STALL, pieces.recv()).await.ok()??.ok()?;
            if piece.is_empty() {
                return Some(());
            }
            if timeout(REPLICA_STALL, input.write_all(&piece)).await.ok()?.is_err() {
                // The program has ended: with an error, or at the end command of a whole snapshot.
                return Some(());
            }
            unchecked += piece.len();
            if unchecked >= REPLICA_CHECK_BYTES {
                let replica = contents.replica.clone();
                room = rcon_spawn::blocking(move || check_room(&replica)).await.ok()?;
                room.as_ref().ok()?;
                unchecked = 0;
            }
        }
    };
    let received = supervise(child, copy, contents, stopping).await;
    room.and(received)
}

/// Grows the image if that is due. Blocks.
pub(crate) fn room_for_snapshot(replica: &Replica) -> Result<(), EngineError> {
    replica.image.make_room(Space::allows_receiving)
}

pub(super) fn btrfs(verb: &str) -> Result<Command, EngineError> {
    let mut command = Command::from(programs::command("btrfs").map_err(EngineError::io("run", "btrfs"))?);
    command.args(["--quiet", verb]).kill_on_drop(true);
    Ok(command)
}

/// Returns when the program has ended. It is killed if `copy` returns nothing, or another operation needs the replica.
async fn supervise(
    mut child: Child,
    copy: impl Future<Output = Option<()>>,
    contents: &Contents,
    stopping: &CancellationToken,
) -> Result<(), EngineError> {
    let (stderr, mut messages) = (child.stderr.take(), Vec::new());
    let read = async {
        let mut limited = stderr.ok_or(io::ErrorKind::BrokenPipe)?.take(MESSAGE_BYTES);
        limited.read_to_end(&mut messages).await?;
        tokio::io::copy(limited.get_mut(), &mut tokio::io::sink()).await
    };
    let wait = async {
        let status = tokio::select! {
            status = async { copy.await?; child.wait().await.ok() } => status,
            () = contents.replica.contended() => None,
            () = stopping.cancelled() => None,
        };
        if status.is_none() {
            let _ = child.kill().await;
        }
        status
    };
    let (_, status) = tokio::join!(read, wait);
    let status = status.ok_or_else(|| EngineError::replica("the stream of a snapshot was interrupted"))?;
    programs::outcome(status, &messages).map_err(EngineError::SnapshotStream)
}
