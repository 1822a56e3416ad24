//! Containers and volumes that are on disk but have no record, as after `engine.redb` was lost or replaced by an older copy.
//!
//! [`scan`] sorts them into those that a recorded intent allows to delete and those that are set aside. Setting aside moves nothing, so
//! that running containers go on and the right store finds everything in its place.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use rcon_image::{Digest, ImageId, ImageStore};
use rcon_oci::shim::RunDirectory;
use rcon_types::{ContainerId, VolumeName};

use crate::{
    error::EngineError,
    paths::{ContainerPaths, TRASH, containers, trash},
    store::Records,
    summary::Summary,
};

/// What had no record when the engine was opened.
#[derive(Debug, Default)]
pub(crate) struct Unrecorded {
    /// A container without a summary counts as using every volume, image and layer that was there at the opening.
    pub(crate) containers: BTreeMap<ContainerId, Option<Summary>>,
    pub(crate) volumes: BTreeSet<VolumeName>,
    /// Chain ids of the layers that these containers may use.
    pub(crate) layers: Vec<Digest>,
    /// Containers whose removal or rollback is to be finished.
    pub(crate) discardable: Vec<ContainerId>,
    images_at_opening: BTreeSet<ImageId>,
}

/// What is on disk of a container without a record.
#[derive(Debug, Clone, Copy, Default)]
struct Evidence {
    removal_recorded: bool,
    creation_unfinished: bool,
    /// Its directory has entries.
    has_files: bool,
    /// It has a runtime specification, or its shim's directory has entries.
    was_started: bool,
}

impl Evidence {
    fn allows_removal(self) -> bool {
        // A power loss can bring a creation marker back, so the marker counts only for a container that never ran.
        self.removal_recorded || (!self.was_started && (self.creation_unfinished || !self.has_files))
    }
}

/// Where [`scan`] looks, and what the store holds.
pub(crate) struct Scan<'a> {
    pub(crate) data_dir: &'a Path,
    pub(crate) run_dir: &'a Path,
    pub(crate) records: &'a Records,
    pub(crate) removals: &'a BTreeSet<ContainerId>,
    pub(crate) images: &'a ImageStore,
}

/// Finds what has no record. Changes nothing. Blocks.
pub(crate) fn scan(Scan { data_dir, run_dir, records, removals, images }: Scan<'_>) -> Result<Unrecorded, EngineError> {
    let mut found = Unrecorded::default();
    let recorded: BTreeSet<ContainerId> = records.containers.iter().map(|record| record.id).collect();
    let directories = [names(&containers(data_dir))?, names(&RunDirectory::parent(run_dir))?].concat();
    let ids: BTreeSet<ContainerId> = directories.iter().filter_map(|name| name.strip_prefix(TRASH).unwrap_or(name).parse().ok()).collect();
    for &id in ids.difference(&recorded) {
        let paths = ContainerPaths::new(data_dir, id);
        let evidence = Evidence {
            removal_recorded: removals.contains(&id) || trash(data_dir, id).exists(),
            creation_unfinished: paths.creation_marker().exists(),
            has_files: may_have_entries(paths.dir()),
            was_started: paths.specification().exists() || may_have_entries(RunDirectory::of_container(run_dir, &id.to_string()).path()),
        };
        if evidence.allows_removal() {
            found.discardable.push(id);
        } else {
            found.containers.insert(id, Summary::read(&paths));
        }
    }
    found.layers = found.containers.values().flatten().flat_map(|summary| summary.layers.clone()).collect();
    if found.containers.values().any(Option::is_none) {
        found.layers.extend(images.unpacked_layers()?);
        found.images_at_opening =
            images.list().iter().map(|image| image.id).chain(images.unindexed().iter().map(|image| image.id)).collect();
    }
    let recorded: BTreeSet<&VolumeName> = records.volumes.iter().map(|record| &record.name).collect();
    let volumes = data_dir.join("volumes");
    let is_volume = |name: &String| !name.starts_with('.') && fs::symlink_metadata(volumes.join(name).join("_data")).is_ok();
    let on_disk = names(&volumes)?.into_iter().filter(is_volume).filter_map(|name| name.parse::<VolumeName>().ok());
    found.volumes = on_disk.filter(|name| !recorded.contains(name)).collect();
    Ok(found)
}

impl Unrecorded {
    /// The containers that may mount a volume which was there at the opening.
    pub(crate) fn volume_users(&self, volume: &VolumeName) -> Vec<ContainerId> {
        let may_use = |summary: &Option<Summary>| summary.as_ref().is_none_or(|summary| summary.volumes.contains(volume));
        self.containers.iter().filter(|(_, summary)| may_use(summary)).map(|(id, _)| *id).collect()
    }

    /// Names of the containers that may be made of an image.
    pub(crate) fn image_users(&self, image: &ImageId) -> Vec<String> {
        let may_use = |summary: &Option<Summary>| match summary {
            Some(summary) => summary.image_id == *image,
            None => self.images_at_opening.contains(image),
        };
        self.containers.iter().filter(|(_, summary)| may_use(summary)).filter_map(|(id, _)| self.label(*id)).collect()
    }

    /// How errors name a container; none if it is not set aside.
    pub(crate) fn label(&self, id: ContainerId) -> Option<String> {
        let name = self.containers.get(&id)?.as_ref().map_or_else(|| id.short(), |summary| summary.name.to_string());
        Some(name + " (set aside without a record)")
    }
}

/// False only for a directory that is known to be empty or absent.
fn may_have_entries(dir: &Path) -> bool {
    fs::read_dir(dir).map_or_else(|error| error.kind() != std::io::ErrorKind::NotFound, |mut entries| entries.next().is_some())
}

/// The names in a directory.
pub(crate) fn names(dir: &Path) -> Result<Vec<String>, EngineError> {
    let entries = fs::read_dir(dir).map_err(EngineError::io("read", dir))?;
    Ok(entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recorded_intent_allows_the_removal_of_files() {
        let files = Evidence { has_files: true, ..Evidence::default() };
        for (evidence, allowed) in [
            (files, false),
            (Evidence { was_started: true, ..files }, false),
            (Evidence { was_started: true, has_files: false, ..files }, false),
            (Evidence { was_started: true, creation_unfinished: true, ..files }, false),
            (Evidence { creation_unfinished: true, ..files }, true),
            (Evidence { was_started: true, removal_recorded: true, ..files }, true),
            (Evidence::default(), true),
        ] {
            assert_eq!(evidence.allows_removal(), allowed, "{evidence:?}");
        }
    }
}
