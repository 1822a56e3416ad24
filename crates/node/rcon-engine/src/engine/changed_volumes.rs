//! Finds the volumes that have changed since they were filled. An anonymous volume that a task has changed becomes a named one.

use std::{
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_types::{ContainerId, VolumeName, mount::is_scratch};

use crate::{
    engine::{Engine, Inner, blocking},
    error::EngineError,
    mounts::MountPointSource,
    overlay::mount_layers,
    private_mounts::with_private_mounts,
    record::ContainerRecord,
    rootfs::RootFs,
    store::Change,
    volume::{Baseline, VolumeRecord, labels},
};

/// Docker's label with SERVICE.SLOT.TASK_ID.
const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";
/// The files that are mounted in every container.
const ETC_FILES: [&str; 3] = ["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"];

/// A volume that a task has got without a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnonymousVolume {
    /// Its random name.
    pub name: VolumeName,
    /// Where it is mounted.
    pub target: String,
    /// It has changed, and is a named volume now.
    pub is_kept: bool,
    /// This check has found the change.
    pub is_newly_kept: bool,
}

impl Engine {
    /// The anonymous volumes that a task's container can write to and that are worth keeping, by target. None without that container.
    ///
    /// Those that have changed are kept, on disk when this returns. They stay listed, also for the later tasks of a global service.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn anonymous_volumes(&self, id: ContainerId) -> Result<Vec<AnonymousVolume>, EngineError> {
        let Ok(container) = self.inner.container(id) else { return Ok(Vec::new()) };
        let (inner, record) = (self.inner.clone(), container.record());
        self.inner.unhurried(async move { inner.keep_changed_volumes(&record).await }).await
    }
}

impl Inner {
    /// As [`Engine::anonymous_volumes`]. It does nothing for a container that belongs to no task.
    pub(super) async fn keep_changed_volumes(self: &Arc<Self>, record: &Arc<ContainerRecord>) -> Result<Vec<AnonymousVolume>, EngineError> {
        let mut found = Vec::new();
        for point in record.mounts.iter().filter(|point| record.id.task().is_some() && !point.read_only) {
            let volume = point.volume().and_then(|name| self.volumes.table.get(name));
            let Some(volume) = volume.filter(|volume| volume.record.is_directory()) else { continue };
            if !is_worth_keeping(&point.target, volume.record.labels.contains_key(labels::SEED_DIGEST)) {
                continue;
            }
            let (name, target) = (volume.record.name.clone(), point.target.clone());
            if volume.record.anonymous {
                let (inner, container, checked, at) = (self.clone(), record.clone(), name.clone(), target.clone());
                let is_changed = blocking(move || Ok(inner.has_changed(&checked, &container, &at))).await?;
                if is_changed {
                    self.keep_volume(&name).await?;
                }
                found.push(AnonymousVolume { name, target, is_kept: is_changed, is_newly_kept: is_changed });
            } else if is_kept_for(&volume.record, record) {
                found.push(AnonymousVolume { name, target, is_kept: true, is_newly_kept: false });
            }
        }
        found.sort_by(|one, other| one.target.cmp(&other.target));
        Ok(found)
    }

    /// Whether a named volume with files still has those of its seed. Blocks.
    pub(super) fn equals_seed(&self, name: &VolumeName) -> bool {
        let dir = self.volumes.paths.dir(name);
        let outcome = Baseline::read(&dir).map(|baseline| baseline.holds(&dir, || self.mount_points_in(name)));
        if matches!(outcome, Some(Ok(false))) {
            Baseline::remove(&dir);
        }
        matches!(outcome, Some(Ok(true)))
    }

    /// A volume that cannot be read counts as changed. Blocks.
    fn has_changed(&self, name: &VolumeName, container: &ContainerRecord, target: &str) -> bool {
        let dir = self.volumes.paths.dir(name);
        let holds = |baseline: Baseline| baseline.holds(&dir, || self.mount_points_in(name));
        let is_unchanged = || match Baseline::read(&dir) {
            Some(baseline) => holds(baseline),
            // It has not been filled, or its baseline is lost, or its container is older than baselines.
            None => Ok(holds(Baseline::default())? || self.baseline_in_image(container, target)?.map_or(Ok(false), holds)?),
        };
        !is_unchanged().unwrap_or_else(|error| {
            tracing::warn!(volume = %name, error = %error.failure(), "could not check an anonymous volume; it counts as changed");
            false
        })
    }

    /// None if the container's image has no such directory. Blocks.
    fn baseline_in_image(&self, container: &ContainerRecord, target: &str) -> Result<Option<Baseline>, EngineError> {
        let root = self.root(container);
        with_private_mounts(|| {
            let image = mount_layers(&root.dirs, &root.paths.merged())?;
            let directory = RootFs::open(&image).and_then(|image| image.directory(target)).map_err(EngineError::io("open", target))?;
            directory.map(|directory| Baseline::of(Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())))).transpose()
        })
    }

    /// The paths in a volume on which its containers mount something.
    fn mount_points_in(&self, name: &VolumeName) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        for container in self.containers_with(name) {
            for (target, subpath) in mounts_of(&container, name) {
                let targets = container.mounts.iter().map(|point| point.target.as_str()).chain(ETC_FILES);
                let below = targets.filter_map(|other| Path::new(other).strip_prefix(target).ok());
                paths.extend(below.map(|below| Path::new(subpath.trim_start_matches('/')).join(below)));
            }
        }
        paths
    }

    fn containers_with(&self, name: &VolumeName) -> Vec<Arc<ContainerRecord>> {
        let holders = self.volumes.table.get(name).map(|volume| volume.holders()).unwrap_or_default();
        holders.into_iter().filter_map(|id| Some(self.container(id).ok()?.record())).collect()
    }

    async fn keep_volume(&self, name: &VolumeName) -> Result<(), EngineError> {
        let _changing = self.volumes.changing.lock().await;
        let Some(volume) = self.volumes.table.get(name).filter(|volume| volume.record.anonymous) else { return Ok(()) };
        let mut record = VolumeRecord { anonymous: false, ..volume.record.clone() };
        let containers = self.containers_with(name);
        // The others have it through `volumes_from`.
        if let Some(first) = containers.iter().filter(|container| container.id.task().is_some()).min_by_key(|first| first.created_ms) {
            let ((service, slot), (target, subpath)) = (slot_of(first), mounts_of(first, name).next().unwrap_or_default());
            let ids = containers.iter().map(|container| container.id.to_string()).collect::<Vec<_>>().join(",");
            let added = [
                (labels::SERVICE, service),
                (labels::SLOT, slot),
                (labels::TARGET, target),
                (labels::SUBPATH, subpath),
                (labels::CONTAINERS, ids.as_str()),
            ];
            record.labels.extend(added.map(|(key, value)| (key.to_owned(), value.to_owned())));
            tracing::info!(volume = %name, service, slot, path = target, "keeping an anonymous volume that a task has changed");
        }
        let (volumes, synced) = (self.volumes.clone(), name.clone());
        blocking(move || volumes.paths.sync(&synced)).await?;
        self.write(vec![Change::put_volume(&record)?]).await?;
        self.volumes.table.insert(volume.with_record(record));
        Ok(())
    }
}

/// Whether changes of an anonymous volume count. Those of a file that a deploy has brought do at any path.
pub(super) fn is_worth_keeping(target: &str, has_seed: bool) -> bool {
    has_seed || !is_scratch(target)
}

/// The targets and subpaths with which a container mounts a volume.
fn mounts_of<'record>(container: &'record ContainerRecord, volume: &VolumeName) -> impl Iterator<Item = (&'record str, &'record str)> {
    container.mounts.iter().filter_map(move |point| match &point.source {
        MountPointSource::Volume { name, subpath } if name == volume => Some((point.target.as_str(), subpath.as_str())),
        _ => None,
    })
}

/// The [`labels::SERVICE`] and [`labels::SLOT`] of a task's container.
fn slot_of(container: &ContainerRecord) -> (&str, &str) {
    let task = container.labels.get(TASK_NAME_LABEL).and_then(|name| name.rsplit_once('.')?.0.rsplit_once('.'));
    let (service, slot) = task.unwrap_or_default();
    (service, if slot.parse::<u64>().is_ok() { slot } else { labels::GLOBAL_SLOT })
}

fn is_kept_for(volume: &VolumeRecord, container: &ContainerRecord) -> bool {
    let label = |key: &str| volume.labels.get(key).map_or("", String::as_str);
    let slot = (label(labels::SERVICE), label(labels::SLOT));
    label(labels::CONTAINERS).contains(&container.id.to_string()) || (slot.1 == labels::GLOBAL_SLOT && slot == slot_of(container))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_seeded_volume_is_kept_at_a_scratch_path() {
        assert!(is_worth_keeping("/var/log/audit.log", true) && is_worth_keeping("/data", false) && !is_worth_keeping("/var/log", false));
    }
}
