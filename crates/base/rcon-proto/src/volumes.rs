//! What managers and nodes must derive from the volumes of services in the same way.

use std::{collections::BTreeMap, time::Duration};

use rcon_types::NodeId;

use crate::v1::{self, VolumeContent, VolumeCopyState};

/// With the value `true` on a mount's volume: its services empty it themselves, as with a spool directory.
pub const MAY_BE_EMPTY_LABEL: &str = "rcon.may-be-empty";

/// With the value `true` on a mount's volume that binds a directory: all nodes have the same files there.
pub const SHARED_LABEL: &str = "rcon.shared";

/// How often a node scans its volumes, for files that were put into them on the host.
pub const SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The most named volumes that a node reports.
pub const MAX_REPORTED_VOLUMES: usize = 8_192;

/// The most uses in one report, of all volumes together.
pub const MAX_REPORTED_USES: usize = 8_192;

/// The `VolumeView.condition` of the destination of a move that has not been committed.
pub const UNFINISHED_MOVE: &str = "unfinished move";
/// The `VolumeView.condition` of a copy that its slots have given up.
pub const OBSOLETE: &str = "obsolete";
/// The `VolumeView.condition` of a current copy whose node has left the cluster.
pub const NODE_REMOVED: &str = "node removed";

/// What a user can do with the original that a move has left on the host `from`.
#[must_use]
pub fn kept_original_hint(name: &str, from: &str, to: &str) -> String {
    format!(
        "`rconctl volume adopt --from {to} {name} {from}` uses the original again, without the changes since the move, and \
         `rconctl volume rm --node {from} {name}` removes it"
    )
}

/// Whether a volume with this driver and these options has its files outside the node's data directory.
#[must_use]
pub fn is_external(driver: &str, options: &BTreeMap<String, String>) -> bool {
    !matches!(driver, "" | "local") || !options.is_empty()
}

/// Whether a volume with this driver and these options binds a directory of its node, and so is local data.
#[must_use]
pub fn is_bind(driver: &str, options: &BTreeMap<String, String>) -> bool {
    matches!(driver, "" | "local") && options.get("o").is_some_and(|flags| flags.split(',').any(|flag| matches!(flag, "bind" | "rbind")))
}

/// Whether the files of a volume with this driver and these options do not belong to one node: it is external, and no bind.
#[must_use]
pub fn is_shared(driver: &str, options: &BTreeMap<String, String>) -> bool {
    is_external(driver, options) && !is_bind(driver, options)
}

/// A hash of a volume's driver and options, by which managers compare them without storing them. 0 unless it is external.
///
/// It is FNV-1a, and must be the same in all versions.
#[must_use]
pub fn settings_hash(driver: &str, options: &BTreeMap<String, String>) -> u64 {
    if !is_external(driver, options) {
        return 0;
    }
    let driver = if driver.is_empty() { "local" } else { driver };
    let texts = [driver].into_iter().chain(options.iter().flat_map(|(key, value)| [key.as_str(), value.as_str()]));
    fnv(texts.flat_map(|text| text.bytes().chain([0]))).max(1)
}

/// The name of a node's record of what the cluster knows under this name. It must be the same in all versions.
#[must_use]
pub fn local_name(name: &str) -> String {
    if crate::binds::is_path(name) { format!("bind-{:016x}", fnv(name.bytes())) } else { name.to_owned() }
}

/// What the cluster calls a node's volume with these options: the path, if it is the record of a bound directory.
#[must_use]
pub fn cluster_name<'a>(name: &'a str, options: &'a BTreeMap<String, String>) -> &'a str {
    options.get("device").filter(|path| local_name(path) == name).map_or(name, String::as_str)
}

/// FNV-1a, for hashes that must be the same in all versions.
#[must_use]
pub fn fnv(bytes: impl Iterator<Item = u8>) -> u64 {
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

impl v1::VolumeMount {
    /// Whether it names a plugin or has driver options.
    #[must_use]
    pub fn is_external(&self) -> bool {
        is_external(&self.driver, &self.options)
    }

    /// Whether it names a plugin, or has driver options that do not bind a directory of the node.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        is_shared(&self.driver, &self.options) || (self.is_external() && self.has_flag(SHARED_LABEL))
    }

    /// Whether it has this label with the value `true`.
    #[must_use]
    pub fn has_flag(&self, label: &str) -> bool {
        self.labels.get(label).is_some_and(|value| value == "true")
    }
}

impl From<&v1::VolumeCopy> for v1::CopyIdentity {
    fn from(copy: &v1::VolumeCopy) -> Self {
        let v1::VolumeCopy { id, stored_id, created_ms, had_files, may_be_empty, .. } = *copy;
        Self { id, created_ms, had_files, may_be_empty, is_stored: id != 0 && id == stored_id }
    }
}

impl v1::CopyIdentity {
    /// Whether a volume of the copy's own node is that copy.
    #[must_use]
    pub fn matches(&self, volume: &v1::NodeVolume) -> bool {
        if volume.copy_id != 0 && (self.is_stored || volume.copy_id == self.id) {
            return volume.copy_id == self.id;
        }
        // Without the id, the creation time tells the volumes of one node apart. A directory without a record has none.
        volume.created_ms == 0 || [0, volume.created_ms].contains(&self.created_ms)
    }
}

impl v1::TaskVolume {
    /// Whether a node may start the task with the volume of this name that it has, or create one if it has none.
    #[must_use]
    pub fn accepts(&self, found: Option<&v1::NodeVolume>) -> bool {
        let Some(found) = found else { return !self.must_exist };
        let is_lost = found.content() == VolumeContent::Lost && !self.identity.is_some_and(|copy| copy.may_be_empty);
        let Some(copy) = self.identity.filter(|_| !found.is_external()) else { return !(self.must_exist && is_lost) };
        if !self.must_exist {
            return !(is_lost && found.copy_id == copy.id);
        }
        copy.matches(found) && !is_lost && (found.has_files() || !copy.had_files)
    }
}

impl v1::TaskSpec {
    /// Its mounts of volumes that have a name, before placeholders are replaced.
    pub fn named_volumes(&self) -> impl Iterator<Item = (&v1::Mount, &v1::VolumeMount)> {
        self.container.iter().flat_map(|container| &container.mounts).filter_map(|mount| match &mount.source {
            Some(v1::mount::Source::Volume(volume)) if !volume.name.is_empty() => Some((mount, volume)),
            _ => None,
        })
    }
}

impl v1::NodeVolume {
    /// Whether the node has files in it, or may have at any moment.
    #[must_use]
    pub fn has_data(&self) -> bool {
        matches!(self.content(), VolumeContent::Data | VolumeContent::InUse)
    }

    /// Whether the node has seen files in it.
    #[must_use]
    pub fn has_files(&self) -> bool {
        self.content() == VolumeContent::Data
    }

    /// Whether it stands for a path at which the node has nothing.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        self.content() == VolumeContent::Absent
    }

    /// Whether its files are not on the node.
    #[must_use]
    pub fn is_external(&self) -> bool {
        self.content() == VolumeContent::External
    }
}

impl v1::VolumeCopy {
    /// What its node needs to recognise it; none for a copy without an id, and for an external volume.
    #[must_use]
    pub fn identity(&self) -> Option<v1::CopyIdentity> {
        (self.id != 0 && !self.external).then(|| self.into())
    }

    /// Its node.
    #[must_use]
    pub fn node(&self) -> Option<NodeId> {
        NodeId::from_slice(&self.node_id).ok()
    }

    /// Whether it is the right copy for its slots, even if they cannot mount it at the moment.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.state() == VolumeCopyState::Current
    }

    /// The destination of its move, while it is being moved.
    #[must_use]
    pub fn destination(&self) -> Option<NodeId> {
        NodeId::from_slice(&self.move_to).ok()
    }

    /// Whether it is current and not being moved.
    #[must_use]
    pub fn is_mountable(&self) -> bool {
        self.is_current() && self.move_to.is_empty()
    }

    /// Takes over what its node reports of it. Another volume of its name counts as it only if that has files, as after an import.
    pub fn observe(&mut self, reported: &v1::NodeVolume) {
        (self.exists, self.external) = (true, reported.is_external());
        let is_accepted = !self.used || self.created_ms == 0 || self.external || reported.content() == VolumeContent::Data;
        if is_accepted && reported.created_ms != 0 {
            self.created_ms = reported.created_ms;
        }
    }
}

impl v1::VolumeClaim {
    /// The node of its copy; none if the slot is to get a new volume.
    #[must_use]
    pub fn node(&self) -> Option<NodeId> {
        NodeId::from_slice(&self.node_id).ok()
    }

    /// SERVICE.SLOT.
    #[must_use]
    pub fn slot_name(&self) -> String {
        format!("{}.{}", self.service, self.slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_accepts_only_its_copy_and_only_with_files_if_that_had_some() {
        use VolumeContent::{Data, Empty, Lost, Unused};
        for (must_exist, (copy_id, created_ms, content), expected) in [
            (true, (7, 1, Data), true),
            (true, (0, 5, Data), true),
            (true, (0, 6, Data), false),
            (true, (8, 5, Data), false),
            (true, (7, 5, Empty), false),
            (true, (7, 5, Unused), false),
            (false, (7, 5, Lost), false),
            (false, (8, 5, Lost), true),
        ] {
            let identity = Some(v1::CopyIdentity { id: 7, created_ms: 5, had_files: must_exist, may_be_empty: false, is_stored: true });
            let found = v1::NodeVolume { copy_id, created_ms, content: content.into(), ..Default::default() };
            assert_eq!(v1::TaskVolume { must_exist, identity, ..Default::default() }.accepts(Some(&found)), expected, "{found:?}");
        }
    }

    #[test]
    fn the_hash_of_settings_ignores_how_the_local_driver_is_named() {
        let options = |value: &str| BTreeMap::from([("device".to_owned(), value.to_owned())]);
        assert_eq!([settings_hash("", &BTreeMap::new()), settings_hash("local", &BTreeMap::new())], [0, 0]);
        assert_eq!(settings_hash("", &options("/a")), settings_hash("local", &options("/a")));
        assert_ne!(settings_hash("", &options("/a")), settings_hash("", &options("/b")));
        assert_ne!(settings_hash("", &options("/a")), settings_hash("rclone", &options("/a")));
    }
}
