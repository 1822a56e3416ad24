//! Moves volumes into a replica and out of it.
//!
//! A volume's mark `replica` means that the image's state says where its files are. It is written before the state lists the volume,
//! and removed after that no longer does. So one write of the state converts all volumes, and [`Inner::attach_volumes`] follows it.
//!
//! Locks are taken in this order: the replica, the volumes' mounts, changes of volumes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io,
    os::fd::AsFd,
    path::Path,
};

use rcon_types::{ContainerId, MutexExt, VolumeName};
use rustix::fs::syncfs;
use tokio::sync::OwnedMutexGuard;

use crate::{
    engine::{
        Engine, Inner,
        backup::Held,
        blocking,
        replica_upkeep::record,
        replicas::{on, sweep},
    },
    error::EngineError,
    overlay::release,
    replica::{Contents, State, bind, forget_volumes, is_mounted},
    store::Change,
    volume::{
        VolumePaths, VolumeRecord, VolumeRequest, copy::clone_content, covers_files, exchange, is_empty, is_mount_point, mount_below,
        refuse_writers, size_of, staging, stamp::Stamp,
    },
};

/// Volumes that nobody can mount or remove while this value lives.
type Idle = Vec<(Held, OwnedMutexGuard<BTreeSet<ContainerId>>)>;

impl Engine {
    /// Moves volumes into a replica, all or none. Those that do not exist are created.
    ///
    /// # Errors
    /// When one is in use or is no plain directory, or the files do not fit.
    pub async fn convert_volumes(&self, id: u64, names: BTreeSet<VolumeName>) -> Result<(), EngineError> {
        self.with_replica(id, |inner, contents| async move {
            let info = contents.replica.info();
            if info.volumes.is_empty() && !info.snapshots.is_empty() && !info.emptied {
                return Err(EngineError::replica("the image holds the snapshots of another copy"));
            }
            let added = &names - &info.volumes;
            for name in &added {
                let volume = inner.ensure_volume(VolumeRequest { name: Some(name.clone()), ..VolumeRequest::default() }).await?;
                if !volume.record.is_directory() || volume.record.anonymous {
                    return Err(EngineError::replica(format!("volume `{name}` is anonymous, or has a plugin or driver options")));
                }
            }
            inner.convert(&contents, added, VolumePaths::copy_in, VolumePaths::commit_in).await
        })
        .await
    }

    /// Makes plain volumes of those in a replica, all or none.
    ///
    /// # Errors
    /// When one is in use, or the disk lacks the space.
    pub async fn revert_volumes(&self, id: u64) -> Result<(), EngineError> {
        self.with_replica(id, |inner, contents| async move {
            inner.attach_volumes(&contents).await?;
            inner.convert(&contents, contents.replica.info().volumes, VolumePaths::copy_out, VolumePaths::commit_out).await
        })
        .await
    }

    /// Makes volumes of a replica's newest snapshot. If it has volumes, it only completes them.
    ///
    /// # Errors
    /// When it has no snapshot, or another volume has one of the names.
    pub async fn promote_replica(&self, id: u64) -> Result<(), EngineError> {
        self.with_replica(id, |inner, contents| async move {
            let mut info = contents.replica.info();
            if info.volumes.is_empty() {
                let newest = info.snapshots.pop().ok_or_else(|| EngineError::replica("the image has no snapshot"))?;
                if let Some(name) = newest.volumes.iter().find(|name| inner.has_volume(name)) {
                    return Err(name_taken(name));
                }
                on(&contents, move |contents| contents.promote(&newest)).await?;
            }
            inner.attach_volumes(&contents).await
        })
        .await
    }
}

/// A blocking step of a conversion.
type Step = fn(&VolumePaths, &Contents, &BTreeSet<VolumeName>) -> Result<(), EngineError>;

impl Inner {
    pub(super) fn lock_idle(&self, names: &BTreeSet<VolumeName>) -> Result<Idle, EngineError> {
        let lock = |name: &VolumeName| {
            let in_use = |users: BTreeSet<ContainerId>| EngineError::VolumeInUse { volume: name.to_string(), users: self.names_of(users) };
            let (held, volume) = (self.hold_for_backup(name.as_str())?, self.volume(name.as_str())?);
            let mounted_for = volume.mounted_for.clone().try_lock_owned().map_err(|_| in_use(volume.holders()))?;
            if mounted_for.is_empty() { Ok((held, mounted_for)) } else { Err(in_use(mounted_for.clone())) }
        };
        names.iter().map(lock).collect()
    }

    /// Makes the host's volumes agree with a replica's state. Files in the image that lack a volume get one.
    pub(super) async fn attach_volumes(&self, contents: &Contents) -> Result<(), EngineError> {
        let _changing = self.volumes.changing.lock().await;
        let (volumes, id) = (self.volumes.clone(), contents.replica.id);
        let State { volumes: names, mut labels, .. } = on(contents, Contents::state).await?;
        for name in names {
            if !self.has_volume(&name) {
                let labels = labels.remove(name.as_str()).unwrap_or_default();
                self.create_marked(id, name, labels).await?;
            }
        }
        on(contents, move |contents| volumes.paths.attach(contents)).await
    }

    /// Removes a volume, and then its files if they are in a replica. After a crash in between, those get a volume again.
    pub(super) async fn remove_volume(&self, name: &VolumeName, force: bool, generation: Option<u64>) -> Result<(), EngineError> {
        let Some(id) = self.volumes.paths.marks(name).replica() else { return self.remove_directory_volume(name, force, generation).await };
        // Taking the lock would end a stream.
        if let Some(holders) = self.volumes.table.get(name).map(|volume| volume.holders()).filter(|holders| !holders.is_empty()) {
            return Err(EngineError::VolumeInUse { volume: name.to_string(), users: self.names_of(holders) });
        }
        let opened = self.open_replica(id).await;
        let removed = self.remove_directory_volume(name, force, generation).await;
        // The volumes of a damaged image can be removed too.
        let Ok(contents) = opened else { return removed };
        if removed.is_err() {
            return removed.and(Box::pin(self.attach_volumes(&contents)).await);
        }
        let name = name.clone();
        on(&contents, move |contents| contents.remove_volume(&name)).await.and(removed)
    }

    /// A conversion creates volumes before any mount has named their labels, so they get those of the first. The caller holds it.
    pub(super) async fn label_replicated(&self, name: &VolumeName, labels: BTreeMap<String, String>) -> Result<(), EngineError> {
        let volume = self.volume(name.as_str())?;
        if !labels.is_empty() && volume.record.labels.is_empty() && self.volumes.paths.marks(name).replica().is_some() {
            let record = VolumeRecord { labels, ..volume.record.clone() };
            self.write(vec![Change::put_volume(&record)?]).await?;
            self.volumes.table.insert(volume.with_record(record));
        }
        Ok(())
    }

    async fn convert(&self, contents: &Contents, names: BTreeSet<VolumeName>, copy: Step, commit: Step) -> Result<(), EngineError> {
        let _idle = self.lock_idle(&names)?;
        let run = |step: Step| {
            let (volumes, names) = (self.volumes.clone(), names.clone());
            on(contents, move |contents| step(&volumes.paths, contents, &names))
        };
        run(VolumePaths::refuse_inner_mounts).await?;
        let outcome = async {
            let (volumes, copied) = (self.volumes.clone(), names.clone());
            let before = blocking(move || volumes.paths.stamps(copied)).await?;
            run(copy).await?;
            // No inventory sees a volume between its mark and its mount.
            let _changing = self.volumes.changing.lock().await;
            let volumes = self.volumes.clone();
            on(contents, move |contents| volumes.paths.commit_unchanged(contents, &before, commit)).await
        }
        .await;
        if let Err(error) = run(|paths, _, names| names.iter().try_for_each(|name| paths.abandon_filling(name))).await {
            tracing::warn!(error = %error.failure(), "the next start deletes a second copy of a volume's files");
        }
        sweep(contents).await;
        outcome
    }

    fn has_volume(&self, name: &VolumeName) -> bool {
        self.volumes.table.get(name).is_some() || self.is_volume_set_aside(name)
    }

    /// Creates a volume that has its mark from the start. The caller holds the lock for changes of volumes.
    async fn create_marked(&self, id: u64, name: VolumeName, labels: BTreeMap<String, String>) -> Result<(), EngineError> {
        let volume = self.prepare_volume(VolumeRequest { name: Some(name.clone()), labels, ..VolumeRequest::default() }, false).await?;
        let volumes = self.volumes.clone();
        blocking(move || volumes.paths.mark_prepared(&name, id)).await?;
        self.write(vec![Change::put_volume(&volume.record)?]).await?;
        self.publish_volume(volume).await
    }
}

/// These block.
impl VolumePaths {
    /// The caller holds the lock for changes of volumes. A failure is retried by the upkeep.
    pub(super) fn attach(&self, contents: &Contents) -> Result<(), EngineError> {
        let attached = self.follow_state(contents);
        record(&mut contents.replica.info.locked().mount_error, &attached);
        attached
    }

    fn follow_state(&self, contents: &Contents) -> Result<(), EngineError> {
        let (state, marked) = (contents.state()?, self.marked_for(contents.replica.id)?);
        if marked != state.volumes || !state.duplicated.is_empty() {
            // The write of the state may have been interrupted before it was durable.
            contents.sync()?;
        }
        for name in marked.difference(&state.volumes) {
            release(&self.data(name))?;
            self.marks(name).set_replica(None)?;
        }
        for name in marked.intersection(&state.volumes) {
            let data = self.data(name);
            if state.duplicated.contains(name) && !is_mounted(&data) {
                let empty = self.begin_filling(name)?;
                // Where the file system cannot do that, the files are deleted while other volumes wait.
                exchange(&empty, &data).or_else(|_| staging::clear(&data))?;
                self.sync(name)?;
            }
            bind(&contents.volume(name), &data)?;
        }
        contents.commit(|state| state.duplicated.clear())?;
        state.volumes.difference(&marked).next().map_or(Ok(()), |name| Err(name_taken(name)))
    }

    /// A conversion deletes the original files, and would empty a file system that is mounted among them. It also renames the volume's
    /// directory, which a mount prevents.
    fn refuse_inner_mounts(&self, _: &Contents, names: &BTreeSet<VolumeName>) -> Result<(), EngineError> {
        let mount = |name| mount_below(&self.data(name)).or_else(|| Some(self.dir(name)).filter(|dir| is_mount_point(dir)));
        let found = names.iter().find_map(|name| Some((name, mount(name)?)));
        found.map_or(Ok(()), |(name, point)| {
            Err(EngineError::replica(format!("volume `{name}` has a file system mounted inside it; unmount `{}`", point.display())))
        })
    }

    /// A process whose mount namespace lacks a volume's mount writes to the directory beneath it. Those files are in no copy.
    pub(super) fn refuse_covered_files(&self, name: &VolumeName) -> Result<(), EngineError> {
        let dir = self.dir(name);
        if !covers_files(&dir, "_data") {
            return Ok(());
        }
        Err(EngineError::replica(format!(
            "volume `{name}` has other files beneath its mount; on its host, stop the process that writes them, run \
             `mount --bind {} /mnt`, move them out of `/mnt/_data`, and run `umount /mnt`",
            dir.display()
        )))
    }

    fn stamps(&self, names: BTreeSet<VolumeName>) -> Result<BTreeMap<VolumeName, Stamp>, EngineError> {
        names.iter().try_for_each(|name| refuse_writers(name, &self.data(name)))?;
        names.into_iter().map(|name| Stamp::take(&self.data(&name)).map(|stamp| (name, stamp))).collect()
    }

    /// Puts the copies in place unless a process of the host has changed an original. None can write between the check and that.
    fn commit_unchanged(&self, contents: &Contents, before: &BTreeMap<VolumeName, Stamp>, commit: Step) -> Result<(), EngineError> {
        let names = before.keys().cloned().collect();
        self.while_hidden(&names, |hidden| {
            for (name, stamp) in before {
                refuse_writers(name, &hidden.data(name))?;
                if let Some(latest) = stamp.change(&hidden.data(name))? {
                    return Err(EngineError::VolumeChanged { volume: name.to_string(), latest });
                }
            }
            commit(hidden, contents, &names).and(hidden.attach(contents))
        })
    }

    fn copy_in(&self, contents: &Contents, names: &BTreeSet<VolumeName>) -> Result<(), EngineError> {
        for name in names {
            let data = self.data(name);
            if data.is_symlink() || is_mounted(&data) || is_mount_point(&data) || self.marks(name).missing_mount().is_some() {
                return Err(EngineError::replica(format!("the files of volume `{name}` are on another disk or in another image")));
            }
        }
        contents.unseal()?;
        contents.sweep()?;
        contents.replica.image.grow(0, names.iter().map(|name| size_of(&self.data(name))).sum())?;
        names.iter().try_for_each(|name| copy(name, &self.data(name), &contents.add_directory(name)?))
    }

    fn commit_in(&self, contents: &Contents, names: &BTreeSet<VolumeName>) -> Result<(), EngineError> {
        names.iter().try_for_each(|name| self.marks(name).set_replica(Some(contents.replica.id)))?;
        contents.commit(|state| {
            if std::mem::take(&mut state.emptied) {
                state.snapshots.clear();
            }
            forget_volumes(&mut state.history, names);
            (state.volumes, state.duplicated) = (&state.volumes | names, &state.duplicated | names);
        })
    }

    fn copy_out(&self, contents: &Contents, names: &BTreeSet<VolumeName>) -> Result<(), EngineError> {
        names.iter().try_for_each(|name| self.refuse_covered_files(name))?;
        let (root, bytes) = (self.root(), names.iter().map(|name| size_of(&contents.volume(name))).sum::<u64>());
        if rcon_disk::available_bytes(root).is_ok_and(|available| available < bytes) {
            return Err(EngineError::io("copy the volumes to", root)(io::ErrorKind::StorageFull.into()));
        }
        names.iter().try_for_each(|name| copy(name, &contents.volume(name), &self.begin_filling(name)?))
    }

    fn commit_out(&self, contents: &Contents, names: &BTreeSet<VolumeName>) -> Result<(), EngineError> {
        for name in names {
            let data = self.data(name);
            release(&data)?;
            if !is_empty(&data)? {
                return Err(EngineError::replica(format!("the mount at the directory of volume `{name}` hides other files")));
            }
        }
        contents.commit(|state| state.duplicated.clone_from(names))?;
        names.iter().try_for_each(|name| self.finish_filling(name))?;
        contents.commit(|state| *state = State { settings: state.settings, last_number: state.last_number, ..State::default() })
    }
}

/// Copies a volume's files into an empty directory, and syncs them.
fn copy(name: &VolumeName, from: &Path, to: &Path) -> Result<(), EngineError> {
    let source = File::open(from).map_err(EngineError::io("open", from))?;
    // syncfs(2) reports the write errors since this was opened.
    let target = File::open(to).map_err(EngineError::io("open", to))?;
    for warning in clone_content(source.as_fd(), to)? {
        tracing::warn!(volume = %name, "{warning}");
    }
    syncfs(&target).map_err(|error| EngineError::io("sync", to)(error.into()))
}

fn name_taken(name: &VolumeName) -> EngineError {
    EngineError::replica(format!("this node has another volume `{name}`; remove it there with `rconctl volume rm {name}`"))
}
