//! Conversions between the engine's replicas and their messages. Pure.

use std::collections::BTreeSet;

use rcon_engine::{HistoryEntry, ReplicaInfo, ReplicaSettings, ReplicaSnapshot, SnapshotReason};
use rcon_proto::{replication::MAX_IMAGE_VOLUMES, v1};
use rcon_types::{Failure, FailureKind, VolumeName};

use crate::limits::HISTORY_NOTE_BYTES;

/// In the order of the numbers of [`v1::SnapshotReason`].
const REASONS: [SnapshotReason; 6] = {
    use SnapshotReason::{Backup, Deploy, Hourly, Manual, Restore, Rollback};
    [Manual, Hourly, Deploy, Rollback, Backup, Restore]
};

/// An image, without the progress of its order.
pub(super) fn status(id: u64, info: &ReplicaInfo) -> v1::ReplicaStatus {
    v1::ReplicaStatus {
        id,
        term: info.settings.map(|own| term(own.term)),
        settings: info.settings.map(|own| v1::ReplicationSettings {
            size_bytes: own.size_bytes,
            interval_ms: own.interval_ms,
            without_standby: own.without_standby,
            hourly_snapshots: own.hourly_snapshots,
            ..Default::default()
        }),
        live_volumes: info.volumes.iter().map(ToString::to_string).collect(),
        newest: info.snapshots.last().map(snapshot),
        sealed: info.sealed,
        size_bytes: info.size_bytes,
        used_bytes: info.used_bytes,
        in_use: info.in_use,
        has_local_fault: info.mount_error.is_some() || info.space_error.is_some(),
        is_broken: info.is_broken,
        is_damaged: info.is_damaged && info.volumes.is_empty(),
        history_cut_ms: info.history_cut_ms,
        ..Default::default()
    }
}

/// The snapshots that a standby names to its primary. Damaged ones lack their time, so that they are equal to none of the primary's and
/// are no parent of an increment. Their positions still keep a primary with an older copy from replacing them.
pub(super) fn offered_snapshots(info: &ReplicaInfo) -> Vec<v1::ReplicaSnapshot> {
    let is_usable = !info.is_damaged && !info.is_broken;
    info.snapshots.iter().map(|own| v1::ReplicaSnapshot { taken_ms: if is_usable { own.taken_ms } else { 0 }, ..snapshot(own) }).collect()
}

pub(super) fn snapshot(own: &ReplicaSnapshot) -> v1::ReplicaSnapshot {
    let volumes = own.volumes.iter().map(ToString::to_string).collect();
    v1::ReplicaSnapshot {
        term: Some(term(own.term)),
        number: own.number,
        taken_ms: own.taken_ms,
        volumes,
        incomplete: own.incomplete,
        sealed_step: own.sealed_step.map(term),
    }
}

pub(super) fn parse_snapshot(sent: &v1::ReplicaSnapshot) -> Result<ReplicaSnapshot, Failure> {
    let (term, volumes) = (parse_term(sent.term), parse_names(&sent.volumes)?);
    let sealed_step = sent.sealed_step.map(|step| (step.epoch, step.index));
    Ok(ReplicaSnapshot { term, number: sent.number, taken_ms: sent.taken_ms, volumes, incomplete: sent.incomplete, sealed_step })
}

pub(crate) fn history_entry(entry: &HistoryEntry) -> v1::VolumeSnapshot {
    let reason = REASONS.iter().take_while(|reason| **reason != entry.reason).count() as i32;
    let volumes = entry.volumes.iter().map(ToString::to_string).collect();
    v1::VolumeSnapshot { id: entry.id, taken_ms: entry.taken_ms, reason, volumes, note: entry.note.clone() }
}

pub(super) fn parse_entry(sent: &v1::VolumeSnapshot) -> Result<HistoryEntry, Failure> {
    let note = sent.note[..sent.note.floor_char_boundary(HISTORY_NOTE_BYTES)].to_owned();
    Ok(HistoryEntry {
        id: sent.id,
        taken_ms: sent.taken_ms,
        reason: parse_reason(sent.reason)?,
        volumes: parse_names(&sent.volumes)?,
        note,
    })
}

pub(super) fn parse_reason(number: i32) -> Result<SnapshotReason, Failure> {
    let reason = usize::try_from(number).ok().and_then(|index| REASONS.get(index).copied());
    reason.ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "the reason of the snapshot is unknown"))
}

pub(super) fn parse_settings(replication: &v1::Replication) -> ReplicaSettings {
    let v1::ReplicationSettings { size_bytes, interval_ms, without_standby, hourly_snapshots, .. } =
        replication.settings.unwrap_or_default();
    ReplicaSettings { term: parse_term(replication.term), size_bytes, interval_ms, without_standby, hourly_snapshots }
}

pub(super) fn parse_names(names: &[String]) -> Result<BTreeSet<VolumeName>, Failure> {
    if !(1..=MAX_IMAGE_VOLUMES).contains(&names.len()) {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("an image has 1 to {MAX_IMAGE_VOLUMES} volumes")));
    }
    names.iter().map(|name| name.parse::<VolumeName>().map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))).collect()
}

fn term((epoch, index): (u64, u64)) -> v1::Term {
    v1::Term { epoch, index }
}

pub(super) fn parse_term(term: Option<v1::Term>) -> (u64, u64) {
    term.map_or((0, 0), |term| (term.epoch, term.index))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_keeps_its_reason_and_an_unknown_one_is_refused() {
        for reason in REASONS {
            let entry = HistoryEntry { id: 1, taken_ms: 2, reason, volumes: ["data".parse().unwrap()].into(), note: "db".to_owned() };
            let sent = history_entry(&entry);
            assert_eq!((format!("{:?}", sent.reason()), parse_entry(&sent).unwrap()), (format!("{reason:?}"), entry));
        }
        assert!(parse_reason(-1).is_err() && parse_reason(6).is_err());
    }

    #[test]
    fn a_damaged_snapshot_keeps_its_position_and_is_no_parent() {
        let volumes = ["data".parse().unwrap()].into();
        let own = ReplicaSnapshot { term: (1, 2), number: 3, taken_ms: 4, volumes, incomplete: false, sealed_step: Some((1, 5)) };
        for is_damaged in [false, true] {
            let offered = offered_snapshots(&ReplicaInfo { snapshots: vec![own.clone()], is_damaged, ..Default::default() }).remove(0);
            assert_eq!((offered.position(), parse_snapshot(&offered).unwrap() == own), (snapshot(&own).position(), !is_damaged));
        }
    }
}
