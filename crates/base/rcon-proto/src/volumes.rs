//! What managers and nodes must derive from the volumes of services in the same way.

use std::collections::BTreeMap;

use rcon_types::NodeId;

use crate::v1::{self, VolumeContent, VolumeCopyState};

/// The feature level from which the cluster records where volumes are.
pub const VOLUMES_LEVEL: u32 = 6;

/// The most named volumes that a node reports.
pub const MAX_REPORTED_VOLUMES: usize = 8_192;

/// The most uses in one report, of all volumes together.
pub const MAX_REPORTED_USES: usize = 8_192;

/// The `VolumeView.condition` of the destination of a move that has not been committed.
pub const UNFINISHED_MOVE: &str = "unfinished move";

/// Whether a volume with this driver and these options has its files outside the node's data directory.
#[must_use]
pub fn is_external(driver: &str, options: &BTreeMap<String, String>) -> bool {
    !matches!(driver, "" | "local") || !options.is_empty()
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
    let bytes = texts.flat_map(|text| text.bytes().chain([0]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)).max(1)
}

impl v1::VolumeMount {
    /// Whether it names a plugin or has driver options.
    #[must_use]
    pub fn is_external(&self) -> bool {
        is_external(&self.driver, &self.options)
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

    /// Whether its files are outside the node's data directory.
    #[must_use]
    pub fn is_external(&self) -> bool {
        self.content() == VolumeContent::External
    }
}

impl v1::VolumeCopy {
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
    fn the_hash_of_settings_ignores_how_the_local_driver_is_named() {
        let options = |value: &str| BTreeMap::from([("device".to_owned(), value.to_owned())]);
        assert_eq!([settings_hash("", &BTreeMap::new()), settings_hash("local", &BTreeMap::new())], [0, 0]);
        assert_eq!(settings_hash("", &options("/a")), settings_hash("local", &options("/a")));
        assert_ne!(settings_hash("", &options("/a")), settings_hash("", &options("/b")));
        assert_ne!(settings_hash("", &options("/a")), settings_hash("rclone", &options("/a")));
    }
}
