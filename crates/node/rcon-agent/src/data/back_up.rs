//! Stages the backups of a task from their source, and commits them only if that was complete and of one moment.

use std::{future::ready, io, path::PathBuf};

use futures::{StreamExt, TryStreamExt, stream};
use rcon_clock::now_ms;
use rcon_engine::{ExecRequest, InputFrame, IoSession, OutputFrame, VolumeContent};
use rcon_proto::{
    v1::{self, back_up_task::Source},
    volumes::local_name,
};
use rcon_repository::Client;
use rcon_types::{ContainerId, Failure, FailureKind, TaskId};
use rustix::process::Signal;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::StreamReader;

use super::{Job, invalid, restore::volume_name};
use crate::limits::{DUMP_ERROR_BYTES, DUMP_KILL};

impl Job {
    pub(super) async fn back_up(&self, task: v1::BackUpTask) -> Result<Vec<v1::StoredBackup>, Failure> {
        let (mut client, backups) = (self.open().await?, task.backups);
        match (task.source, &backups[..]) {
            (Some(Source::Snapshot(snapshot)), _) => self.stage_snapshot(&mut client, &backups, snapshot).await?,
            (Some(Source::Paused(_)), _) => Box::pin(self.stage_paused(&mut client, &backups)).await?,
            (Some(Source::Dump(dump)), [backup]) => Box::pin(self.stage_dump(&mut client, &taken_at(backup, now_ms()), dump)).await?,
            (Some(Source::Image(_)), [backup]) => {
                let pieces = ReceiverStream::new(self.node.engine.save_images(vec![backup.name.clone()])).map_err(io::Error::other);
                self.step(client.stage_stream(&taken_at(backup, now_ms()), &mut StreamReader::new(pieces))).await?;
            }
            (Some(Source::State(state)), [backup]) => self.step(client.stage_stream(&taken_at(backup, now_ms()), &mut &state[..])).await?,
            _ => return Err(invalid("the task has no source, or not one backup for its stream")),
        }
        self.step(client.commit()).await
    }

    async fn stage_snapshot(&self, client: &mut Client, backups: &[v1::StoredBackup], from: v1::SnapshotReference) -> Result<(), Failure> {
        let root = self.node.engine.history_path(from.image_id, from.snapshot_id)?;
        for backup in backups {
            self.step(client.stage_directory(backup, &root.join(volume_name(&backup.name)?.as_str()))).await?;
        }
        // One that was deleted for space may have looked empty.
        Ok(self.node.engine.history_path(from.image_id, from.snapshot_id).map(drop)?)
    }

    async fn stage_paused(&self, client: &mut Client, backups: &[v1::StoredBackup]) -> Result<(), Failure> {
        let (engine, names) = (&self.node.engine, &Vec::from_iter(backups.iter().map(|backup| backup.name.clone())));
        let read = move |directories: Vec<PathBuf>| async move {
            // Uploads most of the data before the pause. Files change meanwhile, so errors do not count.
            let _ = self.stage_directories(client, backups, &directories).await;
            self.step(client.discard()).await?;
            engine.while_paused(names, directories.clone(), self.stage_directories(client, backups, &directories)).await
        };
        engine.with_directories(names, read).await?;
        for name in names {
            let content = engine.volume_summary(&local_name(name)).await?.map(|found| found.content);
            if matches!(content, Some(VolumeContent::Lost | VolumeContent::Filling)) {
                let failure = Failure::new(FailureKind::NotFound, format!("`{name}` has lost its files, or its disk is not mounted"));
                return Err(
                    failure.hint("mount the disk, restore it, or give it the label `rcon.may-be-empty=true` if its service empties it")
                );
            }
        }
        Ok(())
    }

    async fn stage_directories(&self, client: &mut Client, backups: &[v1::StoredBackup], directories: &[PathBuf]) -> Result<(), Failure> {
        let (taken_ms, mut outcome) = (now_ms(), Ok(()));
        for (backup, directory) in backups.iter().zip(directories) {
            // Also after a failure: the first pass must reach every directory.
            outcome = outcome.and(self.step(client.stage_directory(&taken_at(backup, taken_ms), directory)).await);
        }
        outcome
    }

    async fn stage_dump(&self, client: &mut Client, backup: &v1::StoredBackup, dump: v1::DumpCommand) -> Result<(), Failure> {
        let task = TaskId::from_slice(&dump.task_id).map_err(|_| invalid("the task's id is malformed"))?;
        let request = ExecRequest { command: dump.command, ..ExecRequest::default() };
        let IoSession { input, mut output, .. } = self.node.engine.exec(ContainerId::of_task(task), request).await?;
        let mut ending = DumpEnding::default();
        let pieces = stream::poll_fn(|context| output.poll_recv(context)).filter_map(|frame| ready(ending.observe(frame)));
        let staged = self.step(client.stage_stream(backup, &mut StreamReader::new(pieces.map(io::Result::Ok)))).await;
        if ending.exit_code.is_none() {
            // Dropping the session earlier could lose the signal.
            let _ = input.send(InputFrame::Signal(Signal::KILL.as_raw())).await;
            let _ = timeout(DUMP_KILL, ReceiverStream::new(output).count()).await;
        }
        staged.and_then(|()| ending.check())
    }
}

/// What decides whether a command has written a complete dump.
#[derive(Default)]
struct DumpEnding {
    exit_code: Option<i32>,
    has_output: bool,
    /// The end of its standard error.
    errors: Vec<u8>,
}

impl DumpEnding {
    /// Returns the frame's part of the dump.
    fn observe(&mut self, frame: OutputFrame) -> Option<rcon_proto::Bytes> {
        match frame {
            OutputFrame::Stdout(data) => {
                self.has_output |= !data.is_empty();
                return Some(data);
            }
            OutputFrame::Stderr(data) => self.errors.extend_from_slice(&data),
            OutputFrame::Exit(code) => self.exit_code = Some(code),
            OutputFrame::Detached => {}
        }
        self.errors.drain(..self.errors.len().saturating_sub(DUMP_ERROR_BYTES));
        None
    }

    fn check(&self) -> Result<(), Failure> {
        let message = match self.exit_code {
            Some(0) if self.has_output => return Ok(()),
            Some(0) => "the backup command wrote nothing".to_owned(),
            Some(code) => format!("the backup command failed with exit code {code}"),
            None => "the container ended before the backup command".to_owned(),
        };
        let causes = Vec::from_iter(Some(String::from_utf8_lossy(&self.errors).trim().to_owned()).filter(|text| !text.is_empty()));
        let failure = Failure { causes, ..Failure::new(FailureKind::FailedPrecondition, message) };
        Err(failure.hint("it must write the dump to its standard output, and exit with 0; try it with `rconctl exec`"))
    }
}

fn taken_at(backup: &v1::StoredBackup, taken_ms: u64) -> v1::StoredBackup {
    v1::StoredBackup { taken_ms, ..backup.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(frames: Vec<OutputFrame>) -> Result<(), Failure> {
        let mut ending = DumpEnding::default();
        frames.into_iter().for_each(|frame| drop(ending.observe(frame)));
        ending.check()
    }

    #[test]
    fn a_dump_needs_output_and_exit_code_0() {
        let (rows, notice) = (OutputFrame::Stdout("rows".into()), OutputFrame::Stderr("notice".into()));
        assert!(check(vec![rows.clone(), notice.clone(), OutputFrame::Exit(0)]).is_ok());
        assert!(check(vec![notice, OutputFrame::Exit(0)]).unwrap_err().message.contains("wrote nothing"));
        assert!(check(vec![rows]).unwrap_err().message.contains("container ended"));
    }

    #[test]
    fn a_failed_dump_quotes_the_end_of_its_standard_error() {
        let errors = OutputFrame::Stderr(format!("{}no such table\n", "x".repeat(10_000)).into());
        let failure = check(vec![OutputFrame::Stdout("half".into()), errors, OutputFrame::Exit(3)]).unwrap_err();
        assert!(failure.message.ends_with("exit code 3"));
        assert!(failure.causes[0].ends_with("no such table") && failure.causes[0].len() <= DUMP_ERROR_BYTES);
    }
}
