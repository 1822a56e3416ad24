//! What managers, nodes and clients share about off-site backups.

/// On a mount's volume, or on a service for all its data: `pause` or `off`.
pub const BACKUP_LABEL: &str = "rcon.backup";
/// In its place: a command that writes a dump to standard output, as a JSON array or as text for `/bin/sh -c`.
pub const BACKUP_COMMAND_LABEL: &str = "rcon.backup.command";
/// What the seal of the cluster's state is over.
pub const STATE_SEAL: &str = "repository";

/// The kind, name and owner that the backups of a series have in common.
pub type Series = (i32, String, String);

impl crate::v1::StoredBackup {
    /// Its series among those of its cluster.
    #[must_use]
    pub fn series(&self) -> Series {
        (self.kind, self.name.clone(), self.owner.clone())
    }
}
