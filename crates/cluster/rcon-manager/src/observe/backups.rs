//! The metrics of automatic backups. Pure.

use rcon_proto::v1;
use rcon_types::prometheus::metric;

/// The metrics of a cluster that has them turned on.
pub fn text(status: &v1::BackupStatus) -> String {
    let mut text = String::new();
    for (name, help, value) in [
        ("backup_timestamp_seconds", "When the newest automatic backup was made; 0 if there is none.", status.created_ms / 1000),
        ("backup_copies", "Nodes that stored the newest automatic backup.", status.node_ids.len() as u64),
        ("backup_failed", "1 if the last automatic backup failed or has too few copies.", u64::from(!status.error.is_empty())),
    ] {
        metric(&mut text, "gauge", name, help, [("", value)]);
    }
    text
}
