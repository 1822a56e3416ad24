//! Conversions between the engine's replicas and their messages. Pure.

use std::collections::BTreeSet;

use rcon_engine::{ReplicaInfo, ReplicaSettings, ReplicaSnapshot};
use rcon_proto::{replication::MAX_IMAGE_VOLUMES, v1};
use rcon_types::{Failure, FailureKind, VolumeName};

/// An image, without the progress of its order.
pub(super) fn status(id: u64, info: &ReplicaInfo) -> v1::ReplicaStatus {
    v1::ReplicaStatus {
        id,
        term: info.settings.map(|own| term(own.term)),
        settings: info.settings.map(|own| v1::ReplicationSettings {
            size_bytes: own.size_bytes,
            interval_ms: own.interval_ms,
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

pub(super) fn parse_settings(replication: &v1::Replication) -> ReplicaSettings {
    let v1::ReplicationSettings { size_bytes, interval_ms, .. } = replication.settings.unwrap_or_default();
    ReplicaSettings { term: parse_term(replication.term), size_bytes, interval_ms }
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
    fn a_damaged_snapshot_keeps_its_position_and_is_no_parent() {
        let volumes = ["data".parse().unwrap()].into();
        let own = ReplicaSnapshot { term: (1, 2), number: 3, taken_ms: 4, volumes, incomplete: false, sealed_step: Some((1, 5)) };
        for is_damaged in [false, true] {
            let offered = offered_snapshots(&ReplicaInfo { snapshots: vec![own.clone()], is_damaged, ..Default::default() }).remove(0);
            assert_eq!((offered.position(), parse_snapshot(&offered).unwrap() == own), (snapshot(&own).position(), !is_damaged));
        }
    }
}
