//! A volume as it is printed, with Docker's field names.

pub mod api;

use rcon_proto::v1;
use rcon_rules::{
    labels::labels_text,
    text::{map_json, time_text},
};
use rcon_types::ByteSize;
use serde_json::{Value, json};

/// The row of a volume in `volume ls`.
pub fn row(volume: &v1::VolumeView) -> Value {
    json!({
        "Driver": volume.driver,
        "Name": volume.name,
        "Mountpoint": volume.mountpoint,
        "Scope": "local",
        "Labels": labels_text(&volume.labels),
        "Links": volume.users.len(),
        "Node": volume.node,
        "Availability": "N/A",
        "Group": "N/A",
        "Size": volume.size_bytes.map_or_else(|| "N/A".to_owned(), |bytes| ByteSize(bytes).decimal().to_string()),
        "Slots": volume.slots.join(","),
        "Condition": volume.condition,
        "Status": "N/A",
        "Replication": volume.replication.as_ref().map(replication),
    })
}

fn replication(view: &v1::ReplicationView) -> Value {
    let settings = view.settings.unwrap_or_default();
    json!({
        "Primary": view.primary,
        "Standby": view.standby,
        "RecoveryPoint": view.recovery_point_ms.map(time_text),
        "RecoveryPointMs": view.recovery_point_ms,
        "IntervalMs": view.settings.as_ref().map(|settings| settings.interval_ms),
        "Failover": settings.failover().word(),
        "FailoverAfterMs": settings.is_auto().then_some(settings.silence_limit_ms()),
        "MaxLossMs": settings.is_auto().then_some(settings.loss_limit_ms()),
        "Armed": view.armed,
        "SizeBytes": view.size_bytes,
        "UsedBytes": view.used_bytes,
        "Problem": view.problem,
    })
}

/// All of a volume, for `volume inspect`.
pub fn object(volume: &v1::VolumeView) -> Value {
    json!({
        "CreatedAt": time_text(volume.created_ms),
        "Driver": volume.driver,
        "Labels": map_json(&volume.labels),
        "Mountpoint": volume.mountpoint,
        "Name": volume.name,
        "Options": map_json(&volume.options),
        "Scope": "local",
        "Status": map_json(&volume.status),
        "Anonymous": volume.anonymous,
        "UsedBy": volume.users,
    })
}
