//! What there is to back up in a state, in units that one task stores at one moment.

use std::collections::BTreeMap;

use rcon_proto::{
    binds::{is_runtime_path, tracked_path},
    convert::id_bytes,
    seeds::is_seed,
    v1,
    volumes::MAY_BE_EMPTY_LABEL,
};
use rcon_rules::backup::Choice;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};
use v1::{BackupKind, ReplicationPhase, VolumeContent, back_up_task::Source};

use crate::volumes::{condition, current_template, node_name, of_slot};

/// What the leader does for a unit.
#[derive(Debug, Clone, PartialEq)]
pub enum Work {
    /// Reads a new snapshot of this image.
    Snapshot(u64),
    /// Has the node read the data in this way.
    Read(Source),
    /// Stores a container image unless a registry has it. `true`: it is known that none has.
    Image(bool),
    /// Stores the cluster's state.
    State,
    /// Lists the repository.
    List,
    /// Deletes expired backups and unused data. It runs alone, as it could mark old data that a backup uses again.
    Prune,
    /// Reads data back.
    Check,
    /// Nothing can be done, for this reason, and the backup gets late.
    Blocked(String),
    /// Nothing is expected, for this reason.
    Skipped(String),
}

/// What is said of data without a choice.
pub(super) const UNCHOSEN: &str = "Add `x-rcon: {backup: pause}` to the volume or its service, or `{backup: {command: …}}` for a dump, \
                                   or `{backup: off}`. External storage cannot be paused, and a global service needs named volumes. \
                                   Remove a volume that no service needs.";

/// Data that is backed up at one moment, or other work on the repository.
#[derive(Debug, Clone, PartialEq)]
pub struct Unit {
    /// What a run does.
    pub work: Work,
    /// The node with the data, and then its standby. None for what the leader's own node does.
    pub nodes: Vec<NodeId>,
    /// What a run stores, without ids, times and sizes.
    pub backups: Vec<v1::StoredBackup>,
}

impl Unit {
    /// What messages call it.
    #[must_use]
    pub fn name(&self) -> String {
        let names: Vec<&str> = self.backups.iter().map(|backup| backup.name.as_str()).collect();
        match (&self.work, self.backups.first()) {
            (Work::Prune, _) => "the deletion of expired backups".to_owned(),
            (_, None) => "the repository".to_owned(),
            (Work::State, _) => "the cluster's state".to_owned(),
            (Work::Image(_), Some(image)) => format!("image {}", image.name),
            (_, Some(first)) => format!("{} on {}", names.join(" and "), first.hostname),
        }
    }
}

/// The `StoredBackup.owner` of a copy. A copy without claims is that of its creator, a global service.
#[must_use]
pub fn owner(state: &State, copy: &v1::VolumeCopy) -> String {
    let first = state.claims_on(&copy.name, copy.node()).min_by_key(|claim| claim.service != copy.creator);
    first.map_or_else(|| format!("{}.{}", copy.creator, copy.hostname), v1::VolumeClaim::slot_name)
}

/// Refuses labels that cannot be followed.
pub fn validate(spec: &v1::ServiceSpec) -> Result<(), Failure> {
    Choice::of(&spec.labels)?;
    for (_, volume) in spec.task.iter().flat_map(v1::TaskSpec::named_volumes) {
        if Choice::of(&volume.labels)? == Choice::Pause && volume.is_shared() {
            let message = format!("volume {} is on external storage, whose other writers a pause does not stop", volume.name);
            return Err(Failure::new(FailureKind::InvalidArgument, message).hint("choose `backup: {command: …}` or `backup: off`"));
        }
    }
    Ok(())
}

/// All units, by a key that stays while their data does. `has_series` says whether the repository has such backups.
pub(super) fn all(state: &State, has_series: impl Fn(&v1::StoredBackup) -> bool) -> BTreeMap<String, Unit> {
    let cluster_id = state.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    let base = v1::StoredBackup { cluster_id, epoch: state.epoch(), ..Default::default() };
    let backup = |kind: BackupKind, name: &str| v1::StoredBackup { kind: kind.into(), name: name.to_owned(), ..base.clone() };
    let own = |key: &str, work, backups| (key.to_owned(), Unit { work, nodes: Vec::new(), backups });
    let upkeep = [("list", Work::List), ("prune", Work::Prune), ("check", Work::Check)];
    let mut units = BTreeMap::from(upkeep.map(|(key, work)| own(key, work, Vec::new())));
    units.extend([own("state", Work::State, vec![backup(BackupKind::State, "")])]);
    for (name, is_local) in images(state) {
        units.extend([own(&format!("image {name}"), Work::Image(is_local), vec![backup(BackupKind::Image, name)])]);
    }
    for (service, path) in unnamed_global_data(state) {
        let files = v1::StoredBackup { hostname: format!("the nodes of {service}"), ..backup(BackupKind::Files, &path) };
        units.extend([own(&format!("unnamed {service} {path}"), Work::Skipped(UNCHOSEN.to_owned()), vec![files])]);
    }
    for (node, copy) in copies(state) {
        let files =
            v1::StoredBackup { owner: owner(state, &copy), hostname: copy.hostname.clone(), ..backup(BackupKind::Files, &copy.name) };
        for (key, mut part) in of_copy(state, node, &copy, &files, has_series(&files)) {
            let unit = units.entry(format!("{node} {key}")).or_insert(Unit { backups: Vec::new(), ..part.clone() });
            unit.backups.append(&mut part.backups);
            if matches!(part.work, Work::Blocked(_)) {
                unit.work = part.work;
            }
        }
    }
    units
}

/// The images of services and of their rollbacks, each with whether it is known that no registry has it.
pub fn images(state: &State) -> BTreeMap<&str, bool> {
    let mut images = BTreeMap::new();
    for spec in state.services().flat_map(|(_, service)| [&service.spec, &service.previous_spec]).flatten().chain(state.saved_specs()) {
        for image in spec.task.iter().flat_map(v1::TaskSpec::images) {
            *images.entry(image).or_default() |= image.contains('@') && (spec.has_built_image || is_seed(image));
        }
    }
    images
}

/// The bound directories and the targets of anonymous volumes that global services write to, unless their backups are off.
fn unnamed_global_data(state: &State) -> Vec<(&str, String)> {
    let specs = state.services().filter_map(|(id, service)| Some((id, service.spec.as_ref()?)));
    let mut found = Vec::new();
    for (id, spec) in specs.filter(|(_, spec)| spec.mode().is_global() && !matches!(Choice::of(&spec.labels), Ok(Choice::Off))) {
        let written = spec.task.iter().flat_map(v1::TaskSpec::binds).filter(|(mount, _)| !mount.read_only);
        let bound = written.filter_map(|(_, bind)| tracked_path(&bind.source)).filter(|path| !is_runtime_path(path));
        let anonymous = state.tasks_of_service(id).flat_map(|(_, task)| task.changed_volumes()).map(|volume| volume.target.clone());
        found.extend(bound.chain(anonymous).map(|path| (spec.name.as_str(), path)));
    }
    found
}

/// The copies that slots have used, and the volumes that global services write to, of which the cluster has no record.
fn copies(state: &State) -> Vec<(NodeId, v1::VolumeCopy)> {
    let used = state.all_volume_copies().filter(|(node, copy)| copy.used && state.claims_on(&copy.name, Some(*node)).next().is_some());
    let mut copies: Vec<_> = used.filter(|(_, copy)| copy.is_current()).map(|(node, copy)| (node, copy.clone())).collect();
    let specs = state.services().filter_map(|(_, service)| service.spec.as_ref()).filter(|spec| spec.mode().is_global());
    for template in specs.filter_map(|spec| current_template(state, &spec.name)) {
        for (node, _) in state.nodes() {
            let written = of_slot(state, template, 0, Some(node)).into_iter().filter(|volume| volume.writable);
            for volume in written.filter(|volume| state.volume_copy(&volume.name, node).is_none()) {
                let Some(external) = state.reported_volume(&volume.name, node).map(v1::NodeVolume::is_external) else { continue };
                let (hostname, creator) = (node_name(state, &volume.name, node), template.service_name.clone());
                copies.push((
                    node,
                    v1::VolumeCopy { name: volume.name, node_id: id_bytes(node), hostname, creator, external, ..Default::default() },
                ));
            }
        }
    }
    copies
}

/// The parts of units that a copy is, with their keys on its node. A volume in an image may have a dump too.
fn of_copy(state: &State, node: NodeId, copy: &v1::VolumeCopy, files: &v1::StoredBackup, has_series: bool) -> Vec<(String, Unit)> {
    let image = state.replication_of(&copy.name, node).filter(|image| image.phase() != ReplicationPhase::Ended);
    let (chosen, mut obstacle) = (choice(state, node, copy), condition(state, node, copy));
    let is_data = |volume: &v1::NodeVolume| !volume.equals_seed && (volume.has_data() || volume.content() == VolumeContent::External);
    // Once it is empty, its last backup must not stay the newest.
    let has_data = has_series
        || image.is_some()
        || state.is_copy_missing(copy)
        || state.reported_volume(&copy.name, node).map_or(copy.exists, is_data);
    if !has_data || is_runtime_path(&copy.name) || (chosen.is_none() && !obstacle.is_empty()) {
        return Vec::new();
    }
    if image.is_some_and(|image| image.phase() != ReplicationPhase::Active || state.is_replication_unconfirmed(image)) {
        "its image is not active".clone_into(&mut obstacle);
    } else if obstacle == "missing" {
        obstacle = format!("its files are gone; restore it, or give it the label `{MAY_BE_EMPTY_LABEL}=true` if its service empties it");
    }
    // The labels of a removed service are gone, so its data is backed up if it was before.
    let (choice, service, slot) = chosen.unwrap_or((if has_series { Choice::Pause } else { Choice::Missing }, files.owner.as_str(), 0));
    let unit = |work, kind: BackupKind| {
        let work = if obstacle.is_empty() || matches!(work, Work::Skipped(_)) { work } else { Work::Blocked(obstacle.clone()) };
        let standby = image.and_then(v1::Replication::standby).filter(|_| kind == BackupKind::Files);
        Unit {
            work,
            nodes: [node].into_iter().chain(standby).collect(),
            backups: vec![v1::StoredBackup { kind: kind.into(), ..files.clone() }],
        }
    };
    let snapshot = image.map(|image| (image.id.to_string(), unit(Work::Snapshot(image.id), BackupKind::Files)));
    let labelled = match choice {
        Choice::Off => return Vec::new(),
        Choice::Command(words) => {
            (format!("{service}.{slot} {words:?}"), unit(dump(state, node, (service, slot), words), BackupKind::Dump))
        }
        _ if image.is_some() => return Vec::from_iter(snapshot),
        Choice::Pause if !copy.external => (format!("{service}.{slot}"), unit(Work::Read(Source::Paused(true)), BackupKind::Files)),
        Choice::Pause | Choice::Missing => (format!("unchosen {}", copy.name), unit(Work::Skipped(UNCHOSEN.to_owned()), BackupKind::Files)),
    };
    snapshot.into_iter().chain([labelled]).collect()
}

/// The choice for a copy, with the service and the slot that make it: a writer, if there is one. None if no service mounts it any more.
pub(super) fn choice<'a>(state: &'a State, node: NodeId, copy: &'a v1::VolumeCopy) -> Option<(Choice, &'a str, u64)> {
    let claims = state.claims_on(&copy.name, Some(node)).map(|claim| (claim.service.as_str(), claim.slot));
    let choices = claims.chain((!copy.used).then_some((copy.creator.as_str(), 0))).filter_map(|(service, slot)| {
        let (spec, template) = (state.spec_named(service)?, current_template(state, service)?);
        let volume = of_slot(state, template, slot, Some(node)).into_iter().find(|volume| volume.name == copy.name)?;
        let mounts = spec.task.iter().flat_map(v1::TaskSpec::named_volumes).filter(|(_, mount)| mount.name == volume.source);
        let mut choices = mounts.map(|(_, mount)| &mount.labels).chain([&spec.labels]).filter_map(|labels| Choice::of(labels).ok());
        let choice = choices.find(|choice| *choice != Choice::Missing).unwrap_or(Choice::Missing);
        Some((volume.writable, choice, std::cmp::Reverse(slot), service))
    });
    choices.max().map(|(_, choice, slot, service)| (choice, service, slot.0))
}

fn dump(state: &State, node: NodeId, (service, slot): (&str, u64), command: Vec<String>) -> Work {
    let mut tasks = state.service_by_name(service).into_iter().flat_map(|id| state.tasks_of_service(id));
    let replicas = state.spec_named(service).and_then(|spec| spec.replicas);
    match tasks.find(|(_, task)| task.slot == slot && task.node() == Some(node) && task.is_serving()) {
        Some((_, task)) => Work::Read(Source::Dump(v1::DumpCommand { task_id: task.id.clone(), command })),
        None if replicas.is_some_and(|replicas| replicas < slot) => Work::Skipped(format!("{service}.{slot} is scaled away")),
        None => Work::Blocked(format!("service {service} has no running task for the backup command")),
    }
}
