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
        settings: info.settings.map(|own| v1::ReplicationSettings { size_bytes: own.size_bytes, interval_ms: own.interval_ms }),
        live_volumes: info.volumes.iter().map(ToString::to_string).collect(),
        newest: info.snapshots.last().map(snapshot),
        sealed: info.sealed,
        size_bytes: info.size_bytes,
        used_bytes: info.used_bytes,
        in_use: info.in_use,
        has_local_fault: info.mount_error.is_some() || info.space_error.is_some(),
        ..Default::default()
    }
}

pub(super) fn snapshot(own: &ReplicaSnapshot) -> v1::ReplicaSnapshot {
    let volumes = own.volumes.iter().map(ToString::to_string).collect();
    v1::ReplicaSnapshot { term: Some(term(own.term)), number: own.number, taken_ms: own.taken_ms, volumes, incomplete: own.incomplete }
}

pub(super) fn parse_snapshot(sent: &v1::ReplicaSnapshot) -> Result<ReplicaSnapshot, Failure> {
    let (term, volumes) = (parse_term(sent.term), parse_names(&sent.volumes)?);
    Ok(ReplicaSnapshot { term, number: sent.number, taken_ms: sent.taken_ms, volumes, incomplete: sent.incomplete })
}

pub(super) fn parse_settings(replication: &v1::Replication) -> ReplicaSettings {
    let v1::ReplicationSettings { size_bytes, interval_ms } = replication.settings.unwrap_or_default();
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

fn parse_term(term: Option<v1::Term>) -> (u64, u64) {
    term.map_or((0, 0), |term| (term.epoch, term.index))
}
