//! Restores the backups of a task into volumes, bound directories, the history of an image, or the store of container images.

use std::path::PathBuf;

use rcon_engine::{PathContent, PathReader, VolumeContent, VolumeRequest};
use rcon_image::{OtherPlatforms, Platform};
use rcon_proto::{binds::is_path, v1, volumes::local_name};
use rcon_spawn::BoxFuture;
use rcon_types::{Failure, FailureKind, VolumeName};

use super::{Job, invalid};
use crate::{limits::RESTORE_BUFFER_BYTES, standby};

/// A volume or a bound directory, and the volume that keeps its present files.
type Target = (String, Option<VolumeName>);

impl Job {
    pub(super) async fn restore(&self, task: v1::RestoreTask) -> Result<v1::DataOutcome, Failure> {
        let mut outcome = v1::DataOutcome::default();
        if task.backups.iter().all(|backup| backup.kind() == v1::BackupKind::Image) {
            for backup in &task.backups {
                Box::pin(self.load_image(backup)).await?;
            }
        } else if task.image_id != 0 {
            let volumes = task.backups.iter().map(|backup| volume_name(&backup.name)).collect::<Result<Vec<_>, _>>()?;
            let (bytes, note): (u64, String) =
                (task.backups.iter().map(|backup| backup.size_bytes).sum(), task.backups[0].id.chars().take(8).collect());
            let (job, names) = (self.clone(), volumes.iter().cloned().collect());
            let fill =
                move |root: PathBuf| job.fill(task.backups, Vec::new(), volumes.iter().map(|name| root.join(name.as_str())).collect());
            let entry = Box::pin(self.node.engine.restore_into_history(task.image_id, names, bytes, note, Box::new(fill))).await?;
            outcome.snapshots.push(standby::history_entry(&entry));
        } else if task.targets.len() == task.backups.len() {
            let (mut targets, seconds) = (Vec::new(), rcon_clock::now_ms() / 1000);
            for name in task.targets {
                let content = self.node.engine.volume_content(&name).await?.filter(|_| task.replaces && !is_path(&name));
                // A volume's name has at most 200 bytes.
                let kept = format!("{}-before-restore-{seconds}", &name[..name.floor_char_boundary(170)]);
                let kept = matches!(content, Some(VolumeContent::Data | VolumeContent::Unused)).then_some(kept);
                targets.push((name, kept.as_deref().map(volume_name).transpose()?));
                outcome.kept_volumes.extend(kept);
            }
            let filled = self.clone().fill(task.backups, targets, Vec::new()).await;
            self.node.inventory.publish().await;
            filled?;
        } else {
            return Err(invalid("each backup needs one target"));
        }
        Ok(outcome)
    }

    /// Gets an empty directory from each target, and then downloads all backups. The calls nest, so every target is checked before the
    /// first download, and none gets its files before the last is complete.
    fn fill(
        self,
        backups: Vec<v1::StoredBackup>,
        mut targets: Vec<Target>,
        empty: Vec<PathBuf>,
    ) -> BoxFuture<'static, Result<(), Failure>> {
        Box::pin(async move {
            let Some((name, kept)) = targets.pop() else { return self.download(&backups, &empty).await };
            let mut request = VolumeRequest { name: Some(volume_name(&local_name(&name))?), ..VolumeRequest::default() };
            let found = if is_path(&name) { Some(PathReader::default().read(&name).await.0) } else { None };
            if found == Some(PathContent::Data) {
                return Err(invalid(format!("the directory `{name}` has files")).hint("move them away, or restore a volume with --as"));
            } else if found.is_some() {
                // The volume that has the directory's marks.
                request.options = [("type", "none"), ("o", "bind"), ("device", name.as_str())]
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .into();
                tokio::fs::create_dir_all(&name).await.map_err(|error| invalid(format!("could not create `{name}`: {error}")))?;
            }
            let engine = self.node.engine.clone();
            let rest = move |own: PathBuf| self.fill(backups, targets, [vec![own], empty].concat());
            let filled = Box::pin(engine.restore_volume(request, kept, Box::new(rest))).await;
            if filled.is_err() && found == Some(PathContent::Absent) {
                let _ = tokio::fs::remove_dir(&name).await;
            }
            filled
        })
    }

    async fn download(&self, backups: &[v1::StoredBackup], directories: &[PathBuf]) -> Result<(), Failure> {
        check_space(backups, directories)?;
        let mut client = self.open().await?;
        for (backup, directory) in backups.iter().zip(directories) {
            self.step(client.restore_directory(&backup.id, directory)).await?;
        }
        Ok(())
    }

    async fn load_image(&self, backup: &v1::StoredBackup) -> Result<(), Failure> {
        check_space(std::slice::from_ref(backup), std::slice::from_ref(&self.node.launcher.data_dir))?;
        let (mut client, (mut writer, reader)) = (self.open().await?, tokio::io::duplex(RESTORE_BUFFER_BYTES));
        // It owns the writer, whose end is the end of the archive.
        let read = self.step(async move { client.read_stream(&backup.id, &mut writer).await });
        let load = Box::pin(self.node.engine.load_images(Platform::host(), OtherPlatforms::Load, reader));
        // Either failure makes the other side fail too.
        match tokio::join!(read, load) {
            (_, Err(error)) if error.is_disk_full() => Err(error.into()),
            (read, loaded) => read.and(loaded.map(drop).map_err(Failure::from)),
        }
    }
}

pub(super) fn volume_name(name: &str) -> Result<VolumeName, Failure> {
    name.parse::<VolumeName>().map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))
}

/// Refuses backups that together do not fit the disks of their directories.
fn check_space(backups: &[v1::StoredBackup], directories: &[PathBuf]) -> Result<(), Failure> {
    let mut needed = std::collections::BTreeMap::<u64, u64>::new();
    for (backup, directory) in backups.iter().zip(directories) {
        let Ok(disk) = rustix::fs::statvfs(directory) else { continue };
        let (sum, free) = (needed.entry(disk.f_fsid).or_default(), disk.f_bavail.saturating_mul(disk.f_frsize));
        *sum = sum.saturating_add(backup.size_bytes);
        if *sum > free {
            let message = format!("the restore needs {} MiB, and the disk has {} MiB free", sum.div_ceil(1 << 20), free >> 20);
            return Err(Failure::new(FailureKind::ResourceExhausted, message).hint("free space, or choose another node with --node"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_for_one_disk_must_fit_it_together() {
        let dir = tempfile::tempdir().unwrap();
        let disk = rustix::fs::statvfs(dir.path()).unwrap();
        let backups = vec![v1::StoredBackup { size_bytes: disk.f_bavail * disk.f_frsize / 2, ..Default::default() }; 4];
        let directories = vec![dir.path().to_owned(); 4];
        check_space(&backups[..1], &directories[..1]).unwrap();
        assert_eq!(check_space(&backups, &directories).unwrap_err().kind, FailureKind::ResourceExhausted);
    }
}
