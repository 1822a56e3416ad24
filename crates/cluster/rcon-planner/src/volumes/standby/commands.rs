//! What `volume replicate` writes, and when a command has finished.

use std::collections::BTreeSet;

use rcon_proto::{
    replication::{DEFAULT_INTERVAL_MS, MAX_IMAGE_VOLUMES},
    v1::{self, ReplicationPhase},
};
use rcon_types::{Failure, FailureKind, NodeId};

use super::{
    Standbys,
    failover::check_managers,
    first_volume, host,
    labels::{ADD_MANAGERS, check_fence},
    refusal, slots, store, with_nodes,
};
use crate::volumes::{
    Decision,
    commands::{check_ready, copy_on, current_copies, is_unavailable, several},
    mounts,
    moves::mounting_template,
};

/// How long the nodes may fail in a step that they retry before the command that waits for it fails.
const PATIENCE_MS: u64 = 15_000;
const LIST: &str = "`rconctl volume ls --cluster` lists the volumes and their standbys";

/// A command whose first write is decided.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Started {
    pub(super) id: u64,
    /// The primary when it has finished; none if the replication is to end.
    pub(super) primary: Option<NodeId>,
    /// A move has only chosen its destination as the standby, and is decided again when that has a snapshot.
    pub awaits_snapshot: bool,
    /// The standby's snapshot that is too old for that.
    pub(super) outdated: Option<v1::ReplicaSnapshot>,
    pub(super) is_rollback: bool,
    /// For the caller.
    pub change: v1::ReplicationChange,
}

impl<'a> Standbys<'a> {
    /// Gives a volume a standby, changes that, or takes it away.
    ///
    /// # Errors
    /// When no slot uses the volume, it or a node is not eligible, or a service's labels say otherwise.
    pub fn replicate(self, request: &v1::ReplicateVolumeRequest) -> Result<Decision<Started>, Failure> {
        let name = &request.volume;
        check_ready(self.state, name)?;
        if request.off {
            return self.turn_off(request);
        }
        let copy = self.copy(name, &request.from_node)?;
        let unavailable = || refusal(format!("volume `{name}` is not available on its node"), LIST);
        let node = copy.node().filter(|_| !is_unavailable(self.state, copy)).ok_or_else(unavailable)?;
        let old = self.state.replication_of(name, node);
        let default = v1::ReplicationSettings { interval_ms: DEFAULT_INTERVAL_MS, ..Default::default() };
        let kept = old.and_then(|old| old.settings).unwrap_or(default);
        let settings = updated(kept, request.settings.unwrap_or_default());
        if settings.is_auto() && !kept.is_auto() {
            check_managers(self.state).map_err(|why| refusal(why, ADD_MANAGERS))?;
            let claims = self.state.claims_on(name, Some(node));
            claims.filter_map(|claim| mounting_template(self.state, claim)?.task.as_ref()).try_for_each(|task| check_fence(name, task))?;
        }
        settings.check().map_err(|why| Failure::new(FailureKind::InvalidArgument, why).hint("for example: --size 20G --interval 30s"))?;
        let mut record = match old {
            Some(old) => {
                self.check_phase(old, ReplicationPhase::Converting)?;
                if settings != kept {
                    self.check_unlabelled(old)?;
                }
                if let Some(claim) = self.claims_left_behind(old).iter().find(|claim| kept.without_standby && self.is_writer(old, claim)) {
                    let message = format!("slot {} also needs `{}`, which the standby would lack", claim.slot_name(), claim.name);
                    return Err(refusal(message, "give both volumes `x-rcon: {standby: 1, size: SIZE}`, and deploy"));
                }
                let acknowledge = |last: v1::LossyFailover| v1::LossyFailover { acknowledged: last.acknowledged || request.rearm, ..last };
                let last_failover = old.last_failover.clone().map(acknowledge);
                v1::Replication { settings: Some(settings), last_failover, ..self.enter(old, old.phase()) }
            }
            None => self.new_record(node, self.written_with(name, node)?, settings),
        };
        let unfit = |node: NodeId, why: String| {
            let node = crate::volumes::node_name(self.state, name, node);
            refusal(format!("node {node} cannot hold a copy of volume `{name}`: {why}"), "change that, or choose another node")
        };
        self.check_capacity(&record, node).map_err(|why| unfit(node, why))?;
        if let Some(standby) = self.named_node(&request.standby_node)? {
            self.check_standby(&record, standby).map_err(|why| unfit(standby, why))?;
            record = with_nodes(record, Some(node), Some(standby));
        }
        if old.is_none_or(|old| !old.wants_standby()) && self.choose_standby(&record).is_none() {
            return Err(refusal(format!("no node can be the standby of volume `{name}`"), self.why_no_standby(&record)));
        }
        // A new step would cancel the first copy.
        let is_in_progress = old.is_some_and(|old| {
            (settings, old.standby(), &old.last_failover) == (kept, record.standby(), &record.last_failover)
                && self.recovery_point(old).is_none()
                && self.error(old).is_none()
        });
        Ok(Decision { answer: self.started(&record, node), edit: if is_in_progress { v1::EditVolumes::default() } else { store(record) } })
    }

    /// A standby whose primary was given up goes first, so that it can be deleted while the volume has a new one.
    fn turn_off(self, request: &v1::ReplicateVolumeRequest) -> Result<Decision<Started>, Failure> {
        let name = &request.volume;
        let records = self.records(name, &request.from_node)?;
        let has_primary = records.iter().any(|record| record.primary().is_some());
        let left = self.state.replications().filter(|record| record.primary().is_none() && record.phase() != ReplicationPhase::Ended);
        let left = left.cloned().chain(self.unrecorded()).find(|record| record.volumes.contains(name));
        let record = match left.filter(|_| records.is_empty() || (request.force && request.from_node.is_empty())) {
            None => self.only_record(name, records)?.cloned(),
            left => left,
        };
        let Some(record) = record else { return self.copy(name, &request.from_node).map(|_| Decision::default()) };
        let lacks_volumes = |image: &v1::ReplicaStatus| {
            image.live_volumes.is_empty() && (!image.error.is_empty() || record.phase() == ReplicationPhase::Active)
        };
        let is_lost = self.image(record.id, record.primary()).is_some_and(lacks_volumes) || self.lacks_copy(&record);
        let Some(node) = record.primary().filter(|node| self.is_ready(Some(*node)) && !is_lost) else {
            if !request.force {
                let hint = format!("use it with `rconctl volume promote {name}`, or delete it with --force");
                return Err(refusal(format!("the standby may be the last copy of volume `{name}`"), hint));
            }
            let mut answer = Started { id: record.id, ..Started::default() };
            answer.change.warnings.extend(match record.primary() {
                None => {
                    has_primary.then(|| format!("only a former standby was deleted; run the command again to convert volume `{name}` back"))
                }
                primary => Some(format!(
                    "volume `{name}` was not converted back; it gets a new standby if its image on node {} becomes available again",
                    host(self.state, &record, primary)
                )),
            });
            return Ok(Decision { edit: store(self.ended(&record)), answer });
        };
        self.check_phase(&record, ReplicationPhase::Reverting)?;
        self.check_unlabelled(&record)?;
        let answer = Started { primary: None, ..self.started(&record, node) };
        Ok(Decision { edit: store(self.enter(&record, ReplicationPhase::Reverting)), answer })
    }

    /// Whether a command has finished.
    ///
    /// # Errors
    /// When it was abandoned or superseded, or cannot go on at the moment.
    pub fn has_finished(self, started: &Started) -> Result<bool, Failure> {
        let superseded = || refusal("another change of the volume has superseded this one".to_owned(), LIST);
        let Some(record) = self.state.replication(started.id) else { return started.primary.map_or(Ok(true), |_| Err(superseded())) };
        let name = first_volume(record);
        let stalled = |why: String| {
            if record.phase() == ReplicationPhase::RollingBack {
                return refusal(format!("volume `{name}`: {why}"), "start it, and the rollback goes on; do not repeat the command");
            }
            // Without a node, a repeated promotion would be that of the next standby.
            let command = match record.phase() {
                ReplicationPhase::Promoting => format!("`rconctl volume promote {name} {}`", host(self.state, record, record.primary())),
                _ => "the command again".to_owned(),
            };
            refusal(format!("volume `{name}`: {why}"), format!("the cluster keeps trying; run {command} to wait"))
        };
        let is_down = |node: Option<NodeId>| (!self.is_ready(node)).then(|| format!("node {} is down", host(self.state, record, node)));
        let error = self.error(record).filter(|_| self.has_lasted(record, PATIENCE_MS));
        let why = match record.phase() {
            ReplicationPhase::InDoubt => return Err(self.busy(record)),
            ReplicationPhase::Active if started.is_rollback && record.primary() == started.primary => {
                let failure = || refusal(format!("volume `{name}` stays as it was: {}", record.failure), "remove the cause, and try again");
                return if record.failure.is_empty() { Ok(true) } else { Err(failure()) };
            }
            ReplicationPhase::Active if started.awaits_snapshot && record.standby() == started.primary => {
                if self.is_caught_up(record) && self.recovery_point(record) != started.outdated.as_ref() {
                    return Ok(true);
                }
                is_down(record.primary()).or_else(|| is_down(record.standby())).or(error)
            }
            ReplicationPhase::Active if record.awaits_scrub && record.standby() == started.primary => self.down_node(record),
            ReplicationPhase::Active if started.primary.is_some() && record.primary() == started.primary => {
                // After a hand-over the old primary is the standby, and can take the volume back once it has removed its own.
                let is_clearing = record.standby().is_some_and(|node| self.is_ready(Some(node)) && self.check_names(record, node).is_err());
                if !is_clearing || self.has_lasted(record, PATIENCE_MS) {
                    return is_down(record.primary()).map_or(Ok(true), |why| Err(refusal(why, LIST)));
                }
                None
            }
            ReplicationPhase::Ended if started.primary.is_none() => return Ok(true),
            ReplicationPhase::Active | ReplicationPhase::Ended if record.failure.is_empty() => return Err(superseded()),
            ReplicationPhase::Active | ReplicationPhase::Ended => {
                let hint = if started.primary.is_some() && started.primary == record.standby() {
                    format!(
                        "remove the cause, and try again; if the latest writes cannot be sent, give them up with \
                         `rconctl volume promote --accept-loss {name}`"
                    )
                } else {
                    "remove the cause, and try again".to_owned()
                };
                return Err(refusal(format!("volume `{name}` stays as it was: {}", record.failure), hint));
            }
            ReplicationPhase::HandingOver => None,
            ReplicationPhase::Promoting | ReplicationPhase::Reverting => {
                let is_failing = self.image(record.id, record.primary()).is_some_and(|image| !image.error.is_empty());
                is_down(record.primary()).or(error.filter(|_| is_failing))
            }
            ReplicationPhase::Converting | ReplicationPhase::RollingBack => is_down(record.primary()),
        };
        why.map_or(Ok(false), |why| Err(stalled(why)))
    }

    /// The replication of a command as it is now.
    #[must_use]
    pub fn view_of(self, started: &Started) -> Option<v1::ReplicationView> {
        self.state.replication(started.id).map(|record| self.view(record))
    }

    /// A volume, and those that must be in the same snapshots because a slot writes to both.
    fn written_with(self, name: &str, node: NodeId) -> Result<Vec<String>, Failure> {
        let (state, mut open, mut names) = (self.state, vec![name.to_owned()], BTreeSet::new());
        while let Some(name) = open.pop() {
            if !names.insert(name.clone()) {
                continue;
            }
            let refuse = |why: &str| Err(refusal(format!("volume `{name}` cannot get a standby: {why}"), LIST));
            if rcon_proto::binds::is_path(&name) {
                return refuse("it is a directory of its host");
            } else if !state.volume_copy(&name, node).is_some_and(|copy| copy.used && copy.is_mountable() && !is_unavailable(state, copy)) {
                return refuse("it is missing, being moved, or has not been used yet");
            } else if state.reported_volume(&name, node).is_some_and(|volume| volume.settings != 0) {
                return refuse("it has a driver or driver options");
            } else if state.claims_on(&name, Some(node)).any(|claim| !claim.pattern.is_empty()) {
                return refuse("its name depends on the node");
            } else if state.replication_of(&name, node).is_some() {
                return refuse("it has one already, apart from the slot's other volumes");
            } else if names.len() > MAX_IMAGE_VOLUMES {
                return refuse(&format!("its slots write to more than {MAX_IMAGE_VOLUMES} volumes"));
            }
            for claim in state.claims_on(&name, Some(node)) {
                let Some(template) = mounts::current_template(state, &claim.service) else { continue };
                let mut written = mounts::of_slot(state, template, claim.slot, Some(node));
                written.retain(mounts::SlotVolume::is_for_standby);
                if written.iter().any(|volume| volume.name == name) {
                    open.extend(written.into_iter().map(|volume| volume.name));
                }
            }
        }
        Ok(names.into_iter().collect())
    }

    /// A command needs an active record, or one in the phase that it begins.
    pub(super) fn check_phase(self, record: &v1::Replication, own: ReplicationPhase) -> Result<(), Failure> {
        let is_free = [ReplicationPhase::Active, own].contains(&record.phase()) && !self.state.is_replication_unconfirmed(record);
        if is_free { Ok(()) } else { Err(self.busy(record)) }
    }

    pub(super) fn busy(self, record: &v1::Replication) -> Failure {
        let name = first_volume(record);
        if record.phase() == ReplicationPhase::InDoubt {
            return refusal(format!("volume `{name}` {}", slots::IN_DOUBT), slots::doubt_remedy(self.state, record));
        }
        refusal(format!("another change of volume `{name}` is in progress"), "try again when it has finished")
    }

    fn check_unlabelled(self, record: &v1::Replication) -> Result<(), Failure> {
        let Some((service, _)) = self.requests(record).into_iter().next() else { return Ok(()) };
        let message = format!("service `{service}` defines the size and the standby of volume `{}`", first_volume(record));
        Err(refusal(message, "change `x-rcon` in its Compose file, or the `rcon.size` and `rcon.standby` labels of its mount, first"))
    }

    pub(super) fn named_node(self, reference: &str) -> Result<Option<NodeId>, Failure> {
        (!reference.is_empty()).then(|| self.state.node_by_reference(reference).map(|(id, _)| id)).transpose()
    }

    /// The current copy on `from`, or the only one.
    pub(super) fn copy(self, name: &str, from: &str) -> Result<&'a v1::VolumeCopy, Failure> {
        let copies: Vec<&v1::VolumeCopy> = if from.is_empty() {
            current_copies(self.state, name).collect()
        } else {
            copy_on(self.state, name, from)?.filter(|copy| copy.is_current()).into_iter().collect()
        };
        let place = if from.is_empty() { String::new() } else { format!(" on node `{}`", from.escape_debug()) };
        match copies[..] {
            [copy] => Ok(copy),
            [] => Err(Failure::new(FailureKind::NotFound, format!("no service uses a volume `{name}`{place}")).hint(LIST)),
            _ => Err(several(self.state, name, &copies)),
        }
    }

    /// The replications of a volume that have not ended; with `from`, only those that may belong to that node's copy.
    pub(super) fn records(self, name: &str, from: &str) -> Result<Vec<&'a v1::Replication>, Failure> {
        let primary = if from.is_empty() { None } else { self.copy(name, from)?.node() };
        let all = self.state.replications().filter(|record| record.phase() != ReplicationPhase::Ended);
        let named = all.filter(|record| record.volumes.iter().any(|volume| volume == name));
        Ok(named.filter(|record| primary.zip(record.primary()).is_none_or(|(asked, own)| asked == own)).collect())
    }

    pub(super) fn only_record(self, name: &str, records: Vec<&'a v1::Replication>) -> Result<Option<&'a v1::Replication>, Failure> {
        let used: Vec<_> = records.iter().filter_map(|record| Some((*record, self.state.volume_copy(name, record.primary()?)?))).collect();
        match used[..] {
            [] => Ok(records.into_iter().max_by_key(|record| record.step)),
            [(record, _)] => Ok(Some(record)),
            _ => Err(several(self.state, name, &used.iter().map(|(_, copy)| *copy).collect::<Vec<_>>())),
        }
    }
}

/// A field that is 0 keeps its value, except that the limits of `auto` go with it.
fn updated(kept: v1::ReplicationSettings, asked: v1::ReplicationSettings) -> v1::ReplicationSettings {
    let or = |asked: u64, kept: u64| if asked == 0 { kept } else { asked };
    let limits = if asked.failover == 0 || asked.is_auto() { kept } else { asked };
    v1::ReplicationSettings {
        size_bytes: or(asked.size_bytes, kept.size_bytes),
        interval_ms: or(asked.interval_ms, kept.interval_ms),
        failover: if asked.failover == 0 { kept.failover } else { asked.failover },
        failover_after_ms: or(asked.failover_after_ms, limits.failover_after_ms),
        max_loss_ms: or(asked.max_loss_ms, limits.max_loss_ms),
        without_standby: false,
        hourly_snapshots: kept.hourly_snapshots,
    }
}
