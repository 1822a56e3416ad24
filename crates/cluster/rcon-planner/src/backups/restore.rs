//! Which backups `volume restore` reads, which nodes get them, and which slots then use them.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{
    backups::RESTORING_LABEL,
    binds::is_path,
    v1::{self, BackupKind, StoredBackup, VolumeCopy},
};
use rcon_rules::backup::Choice;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};

use super::units::choice;
pub use super::units::images;
use crate::{
    scheduler::{check_node, takes_tasks},
    volumes::{
        Decision, adopt, companions, current_copies, current_template, forget, hostname, is_down, is_unavailable, mounting_template,
        node_name, of_slot, of_task, replacement,
    },
};

/// What one node downloads.
#[derive(Debug)]
pub struct Restore {
    /// It gets the files.
    pub node: NodeId,
    /// With an `image_id`, a rollback to the new snapshot follows.
    pub task: v1::RestoreTask,
    /// The copies whose slots then get the node's.
    pub lost: Vec<VolumeCopy>,
}

impl Restore {
    /// Gives the slots of all lost copies the restored ones, in one write. `adopt` takes no volume without files.
    pub fn adopt(&self, state: &State) -> Result<Decision<()>, Failure> {
        let mut edit = v1::EditVolumes::default();
        for VolumeCopy { name, node_id, .. } in &self.lost {
            let from_node = rcon_rules::text::id_text::<rcon_types::id::NodeKind>(node_id);
            let is_empty = state.reported_volume(name, self.node).is_some_and(|volume| !volume.has_files())
                && self.task.backups.iter().all(|backup| backup.name != *name || backup.size_bytes == 0);
            let request = v1::ForgetVolumeRequest { volume: name.clone(), from_node, ..Default::default() };
            let part = if is_empty { forget(state, &request) } else { adopt(state, name, self.node, &request.from_node) }?.edit;
            edit.copies.extend(part.copies);
            edit.claims.extend(part.claims);
            edit.removed_claims.extend(part.removed_claims);
        }
        Ok(Decision { edit, answer: () })
    }
}

/// The inputs of the decisions about one request.
#[derive(Clone, Copy)]
pub struct Restorer<'a> {
    /// The replicated state.
    pub state: &'a State,
    /// A path in it is in its stored form.
    pub request: &'a v1::RestoreVolumesRequest,
    /// All in the repository, the oldest first.
    pub backups: &'a [StoredBackup],
    /// Of all volumes, with their standbys.
    pub views: &'a [v1::VolumeView],
}

/// The restores, which do not depend on each other, and why anything else that is lost stays lost.
type Plan = (Vec<Restore>, Vec<Failure>);

impl<'a> Restorer<'a> {
    /// Fails if the volume that the request names cannot be restored as asked.
    pub fn plan(self) -> Result<Plan, Failure> {
        let (state, mut plan, mut seen) = (self.state, Plan::default(), BTreeSet::new());
        if !self.request.lost {
            return self.named(self.choose()?, &mut plan).map(|()| plan);
        }
        for (node, copy) in state.all_volume_copies() {
            if self.is_lost(copy) && !seen.contains(&(node, &copy.name)) {
                seen.extend(companions(state, copy, node).into_iter().map(|other| (node, &other.name)));
                let refused = self.elsewhere(copy, node, None, &mut plan).err();
                plan.1.extend(refused);
            }
        }
        self.global_volumes(&mut plan);
        Ok(plan)
    }

    /// What these restores do not bring back.
    #[must_use]
    pub fn warnings(self, restores: &[Restore]) -> Vec<String> {
        let (state, mut warnings) = (self.state, BTreeSet::new());
        for copy in restores.iter().flat_map(|restore| &restore.lost) {
            let (name, old) = (&copy.name, copy.node());
            let slots =
                state.claims_on(name, old).filter_map(|claim| Some(of_slot(state, mounting_template(state, claim)?, claim.slot, old)));
            let mounts: Vec<_> = slots.flatten().filter(|mount| mount.name == *name).collect();
            if old.and_then(|old| state.replication_of(name, old)).is_some() && mounts.iter().all(|mount| mount.standby.is_none()) {
                warnings.insert(format!("`{name}` returns without a size or a standby; run `rconctl volume replicate {name}` again"));
            } else if !is_path(name) && mounts.iter().any(|mount| mount.is_bind) {
                warnings.insert(format!("`{name}` returns as a plain volume, and not in the directory that its options name"));
            }
        }
        let hosts: BTreeSet<&str> = state.nodes().filter_map(|(id, _)| hostname(state, id)).collect();
        for backup in self.backups.iter().filter(|backup| self.request.lost && self.is_own(backup)) {
            let StoredBackup { name, owner, hostname: host, .. } = backup;
            let spec = owner.strip_suffix(host.as_str()).and_then(|service| state.spec_named(service.strip_suffix('.')?));
            if spec.is_some_and(|spec| spec.mode().is_global()) && !hosts.contains(host.as_str()) {
                let command = format!("rconctl volume restore {name} --from {owner} --as NAME");
                warnings.insert(format!("`{name}` of {owner} is not restored, as no node has that host name; run `{command}`"));
            }
        }
        Vec::from_iter(warnings)
    }

    /// A global service has no claims. A node has lost its volume if that is absent, or was created empty after the host's last backup.
    fn global_volumes(self, plan: &mut Plan) {
        let state = self.state;
        let specs = state.services().filter_map(|(_, service)| service.spec.as_ref()).filter(|spec| spec.mode().is_global());
        for template in specs.filter_map(|spec| current_template(state, &spec.name)) {
            for (id, node) in state.nodes().filter(|(id, _)| !is_down(state, *id)) {
                let owner = format!("{}.{}", template.service_name, hostname(state, id).unwrap_or_default());
                for volume in of_slot(state, template, 0, Some(id)) {
                    let series =
                        Vec::from_iter(self.backups_of(&volume.name).filter(|backup| self.is_own(backup) && backup.owner == owner));
                    let found = state.reported_volume(&volume.name, id).filter(|found| found.has_data());
                    let created_ms = found.map_or(node.created_ms, |found| if found.imported { 0 } else { found.created_ms });
                    let is_lost = series.last().is_some_and(|newest| newest.taken_ms < created_ms);
                    let backup = series.iter().rfind(|backup| is_lost && is_in_time(backup, self.request.at_ms));
                    match backup.map(|backup| refuse_dump(backup).and_then(|()| self.in_place(backup, id, &[]))) {
                        Some(Ok(restore)) => plan.0.push(restore),
                        refused => plan.1.extend(refused.and_then(Result::err)),
                    }
                }
            }
        }
    }

    /// The backup of the named volume. Those of other clusters count only by their id, or if this one has none.
    fn choose(self) -> Result<&'a StoredBackup, Failure> {
        let v1::RestoreVolumesRequest { volume: name, from, backup_id, .. } = self.request;
        let mut found: Vec<_> = self.backups_of(name).filter(|backup| backup.id.starts_with(backup_id)).collect();
        prefer(&mut found, |backup| self.is_own(backup));
        let owners: Vec<&String> = found.iter().filter(|backup| backup.hostname == *from).map(|backup| &backup.owner).collect();
        found.retain(|backup| from.is_empty() || backup.owner == *from || owners.contains(&&backup.owner));
        prefer(&mut found, |backup| current_copies(self.state, name).all(|copy| self.is_of(backup, copy)));
        let series: BTreeMap<_, _> = found.iter().map(|backup| ((&backup.cluster_id, &backup.owner), &backup.id)).collect();
        if series.len() > 1 {
            let choices = Vec::from_iter(series.iter().map(|((cluster, owner), id)| format!("{owner} of cluster {cluster:.12} ({id:.8})")));
            let hint = format!("choose with --from OWNER or --at ID: {}", choices.join(", "));
            return refuse(format!("several copies of `{name}` have backups"), hint);
        }
        let newest = found.into_iter().rfind(|backup| is_in_time(backup, self.request.at_ms));
        newest.map_or_else(|| refuse(format!("no backup of `{name}` matches"), "`rconctl volume backup ls VOLUME` lists them"), Ok)
    }

    fn named(self, backup: &'a StoredBackup, plan: &mut Plan) -> Result<(), Failure> {
        let (state, name) = (self.state, &backup.name);
        if !self.request.new_name.is_empty() {
            return self.new_volume(backup, &self.request.new_name, plan);
        }
        refuse_dump(backup)?;
        let copies: Vec<&VolumeCopy> = current_copies(state, name).collect();
        let copy = copies.iter().find(|copy| copies.len() == 1 || self.is_of(backup, copy)).and_then(|copy| Some((copy.node()?, *copy)));
        // The volumes of a global service have no record.
        let is_source = |node: NodeId| copies.is_empty() && hostname(state, node) == Some(backup.hostname.as_str());
        match (copy, state.reported_volumes(name).find(|(node, _)| is_source(*node))) {
            (Some((node, copy)), _) if self.is_lost(copy) => self.elsewhere(copy, node, Some(backup), plan),
            (Some((node, copy)), _) => self.in_place(backup, node, &companions(state, copy, node)).map(|restore| plan.0.push(restore)),
            (None, Some((node, _))) => self.in_place(backup, node, &[]).map(|restore| plan.0.push(restore)),
            (None, None) => self.new_volume(backup, name, plan),
        }
    }

    fn new_volume(self, backup: &StoredBackup, name: &str, plan: &mut Plan) -> Result<(), Failure> {
        name.parse::<rcon_types::VolumeName>().map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
        if self.state.reported_volumes(name).next().is_some() || current_copies(self.state, name).next().is_some() {
            return refuse(format!("volume `{name}` exists already"), "choose another name with --as");
        }
        let task = v1::RestoreTask { backups: vec![backup.clone()], targets: vec![name.to_owned()], ..Default::default() };
        plan.0.push(Restore { node: self.place(name, &backup.hostname, plan, |_, _| true)?, task, lost: Vec::new() });
        Ok(())
    }

    /// Replaces the files of a volume, and those of the `companions` that were backed up with it.
    fn in_place(self, backup: &StoredBackup, node: NodeId, companions: &[&VolumeCopy]) -> Result<Restore, Failure> {
        let (state, name, image) = (self.state, &backup.name, self.state.replication_of(&backup.name, node));
        let others = companions.iter().filter(|copy| copy.name != *name && state.replication_of(&copy.name, node) == image);
        let is_sibling = |other: &&StoredBackup| (&other.cluster_id, other.taken_ms) == (&backup.cluster_id, backup.taken_ms);
        let siblings = others.filter_map(|copy| self.backups_of(&copy.name).find(is_sibling));
        let backups: Vec<StoredBackup> = [backup].into_iter().chain(siblings).cloned().collect();
        let names: Vec<String> = backups.iter().map(|backup| backup.name.clone()).collect();
        let mut tasks = state.tasks_of_node(node).map(|(_, task)| task).filter(|task| image.is_none() && task.is_active());
        let user = tasks.find(|task| of_task(state, task).iter().any(|volume| names.contains(&volume.name)));
        if is_down(state, node) || self.named_node()?.is_some_and(|named| named != node) {
            refuse(format!("`{name}` is restored on node {}, which must be up", node_name(state, name, node)), "or use --as NAME")
        } else if let Some(other) = image.iter().flat_map(|image| &image.volumes).find(|other| !names.contains(other)) {
            refuse(format!("that backup lacks volume `{other}`, which is in the same image"), "choose a later one, or use --as NAME")
        } else if names.len() > 1 && !self.request.all {
            refuse(format!("these volumes are restored together: {}", names.join(", ")), "add --all, or use --as NAME")
        } else if let Some(service) = user.and_then(|task| state.template_of(task)).map(|template| &template.service_name) {
            let hint = format!("stop it first, as with `rconctl service scale {service}=0`, or use --as NAME");
            refuse(format!("service `{service}` uses `{name}`, which has no size and so no snapshots"), hint)
        } else {
            let (image_id, targets) = image.map_or((0, names), |image| (image.id, Vec::new()));
            Ok(Restore { node, task: v1::RestoreTask { backups, targets, image_id, replaces: image.is_none() }, lost: Vec::new() })
        }
    }

    /// Restores a lost copy, and the others of its slots, on one node. `chosen` takes the place of its own newest backup.
    fn elsewhere(self, copy: &'a VolumeCopy, old: NodeId, chosen: Option<&'a StoredBackup>, plan: &mut Plan) -> Result<(), Failure> {
        let (state, mut lost) = (self.state, Vec::<VolumeCopy>::new());
        let mut group = companions(state, copy, old);
        group.sort_by_key(|copy| &copy.name);
        let at_ms = chosen.filter(|_| !self.request.backup_id.is_empty()).map_or(self.request.at_ms, |backup| backup.taken_ms);
        let mut task = v1::RestoreTask { replaces: true, ..Default::default() };
        for copy in group.iter().copied().filter(|copy| self.is_lost(copy)) {
            let (name, from) = (&copy.name, node_name(state, &copy.name, old));
            let is_usable = |backup: &&StoredBackup| self.is_own(backup) && self.is_of(backup, copy) && is_in_time(backup, at_ms);
            let is_off = matches!(choice(state, old, copy), Some((Choice::Off, ..)));
            let backup = chosen.filter(|backup| backup.name == *name).or(self.backups_of(name).rfind(is_usable).filter(|_| !is_off));
            self.check_later_copies(copy, old, backup.map_or(0, |backup| backup.taken_ms))?;
            let forget = format!("start it empty with `rconctl volume forget --from {from} {name}`");
            let why = match backup {
                // A directory inside another one is in its backup.
                _ if task.targets.iter().any(|above| name.starts_with(&format!("{above}/"))) => None,
                Some(backup) if backup.kind() == BackupKind::Files => {
                    task.backups.push(backup.clone());
                    task.targets.push(name.clone());
                    None
                }
                Some(dump) => {
                    let target = format!("{}-dump", rcon_proto::volumes::local_name(name));
                    if !state.reported_volumes(&target).any(|(_, volume)| volume.created_ms > dump.taken_ms) {
                        self.new_volume(dump, &target, plan)?;
                    }
                    Some(format!("has only a dump, to be loaded from the file `dump` in volume `{target}`"))
                }
                None => Some(if is_off { "has `backup: off`" } else { "has no backup" }.to_owned()),
            };
            lost.extend(why.is_none().then(|| copy.clone()));
            plan.1.extend(why.map(|why| Failure::new(FailureKind::NotFound, format!("`{name}` of node {from} {why}")).hint(forget)));
        }
        let claims: Vec<_> = group.iter().flat_map(|copy| state.claims_on(&copy.name, Some(old))).collect();
        let used = claims.iter().flat_map(|claim| state.claims_of_slot(&claim.service, claim.slot));
        let used = used.filter_map(|claim| mounting_template(state, claim).and(state.volume_copy(&claim.name, claim.node()?)));
        let kept: Vec<_> = used.filter(|copy| !copy.external && !is_unavailable(state, copy)).collect();
        let fits = |id: NodeId, node: &v1::Node| {
            let is_planned = |name: &String| plan.0.iter().any(|other| other.node == id && other.task.targets.contains(name));
            let has_own = |name: &String| id != old && state.volume_copy(name, id).is_some_and(VolumeCopy::is_current);
            claims.iter().filter_map(|claim| mounting_template(state, claim)).all(|template| check_node(state, template, node).is_ok())
                && kept.iter().all(|copy| copy.node() == Some(id))
                // The record of an image that is gone would hold the slots back.
                && lost.iter().all(|copy| !is_planned(&copy.name) && !has_own(&copy.name) && state.replication_of(&copy.name, id).is_none())
        };
        if !lost.is_empty() {
            let node = self.place(&copy.name, &copy.hostname, plan, fits)?;
            plan.0.push(Restore { node, task, lost });
        }
        Ok(())
    }

    /// Refuses to take the slots from a copy that is, or may be, later than the backup.
    fn check_later_copies(self, copy: &VolumeCopy, old: NodeId, taken_ms: u64) -> Result<(), Failure> {
        let (state, name, host) = (self.state, &copy.name, node_name(self.state, &copy.name, old));
        let is_unconfirmed = state.replication_of(name, old).is_some_and(|record| state.is_replication_unconfirmed(record));
        let standby = self.views.iter().filter(|row| row.is_standby && row.name == *name).find_map(|row| {
            let node = NodeId::from_slice(&row.node_id).ok().filter(|node| state.node(*node).is_some())?;
            let view = row.replication.as_ref().filter(|view| view.primary.is_empty() || view.primary == host)?;
            let is_later = view.recovery_point_ms.map_or(is_unconfirmed || is_down(state, node), |point_ms| point_ms >= taken_ms);
            is_later.then_some(("promote", node))
        });
        if let Some((verb, node)) = standby.or_else(|| replacement(state, name, old).map(|node| ("adopt", node))) {
            let node = node_name(state, name, node);
            refuse(format!("node {node} may have a later copy of `{name}`"), format!("use it with `rconctl volume {verb} {name} {node}`"))
        } else if is_down(state, old) {
            refuse(format!("`{name}` is on node {host}, which is down"), format!("start it, or give it up with `rconctl node rm {host}`"))
        } else {
            Ok(())
        }
    }

    /// The node of that host name, or else the one with the fewest volumes.
    fn place(self, name: &str, host: &str, plan: &Plan, fits: impl Fn(NodeId, &v1::Node) -> bool) -> Result<NodeId, Failure> {
        let (state, named) = (self.state, self.named_node()?);
        let planned = |id| plan.0.iter().filter(|restore| restore.node == id).map(|restore| restore.task.backups.len()).sum::<usize>();
        // `swarm restore` pauses its nodes until they have their data.
        let nodes = state.nodes().map(|(id, node)| {
            let availability = if node.labels.contains_key(RESTORING_LABEL) { v1::Availability::Active.into() } else { node.availability };
            (id, v1::Node { availability, ..node.clone() })
        });
        let nodes = nodes.filter(|(id, node)| named.is_none_or(|named| named == *id) && takes_tasks(node) && fits(*id, node));
        let best = nodes.min_by_key(|(id, _)| (hostname(state, *id) != Some(host), state.volume_copies_on(*id).count() + planned(*id)));
        let hint = "it needs an active node that suits its services and has their other data; add one, or change labels or --node";
        best.map_or_else(|| refuse(format!("no node can take `{name}`"), hint), |(id, _)| Ok(id))
    }

    fn named_node(self) -> Result<Option<NodeId>, Failure> {
        (!self.request.node.is_empty()).then(|| self.state.node_by_reference(&self.request.node).map(|(id, _)| id)).transpose()
    }

    /// Whether a slot waits for the copy. One that was emptied inside its image is restored there.
    fn is_lost(self, copy: &VolumeCopy) -> bool {
        let (state, name) = (self.state, &copy.name);
        let has_image = |node| !is_down(state, node) && state.replication_of(name, node).and(state.reported_volume(name, node)).is_some();
        let is_wanted =
            self.request.volume == *name || state.claims_on(name, copy.node()).any(|claim| mounting_template(state, claim).is_some());
        copy.is_current() && copy.used && is_wanted && is_unavailable(state, copy) && !copy.node().is_some_and(has_image)
    }

    /// A volume in an image may have dumps beside its files. Those are restored only by their id.
    fn backups_of(self, name: &str) -> impl DoubleEndedIterator<Item = &'a StoredBackup> {
        let has_image = self.state.volume_copies(name).any(|(node, _)| self.state.replication_of(name, node).is_some());
        let takes_dumps = !has_image || !self.request.backup_id.is_empty();
        let is_data = move |kind| kind == BackupKind::Files || (kind == BackupKind::Dump && takes_dumps);
        self.backups.iter().filter(move |backup| backup.name == name && is_data(backup.kind()))
    }

    /// A later epoch is that of a rehearsal.
    fn is_own(self, backup: &StoredBackup) -> bool {
        self.state.cluster_id().is_some_and(|id| backup.cluster_id == id.to_string()) && backup.epoch <= self.state.epoch()
    }

    fn is_of(self, backup: &StoredBackup, copy: &VolumeCopy) -> bool {
        self.state.claims_on(&copy.name, copy.node()).any(|claim| claim.slot_name() == backup.owner)
    }
}

/// Keeps only the preferred backups, if there are any.
fn prefer(backups: &mut Vec<&StoredBackup>, is_preferred: impl Fn(&StoredBackup) -> bool) {
    if backups.iter().any(|backup| is_preferred(backup)) {
        backups.retain(|backup| is_preferred(backup));
    }
}

fn refuse_dump(backup: &StoredBackup) -> Result<(), Failure> {
    let message = format!("the backup of `{}` of {} is a dump", backup.name, backup.owner);
    if backup.kind() == BackupKind::Dump {
        refuse(message, "restore it with --as NAME, and load that volume's file `dump`")
    } else {
        Ok(())
    }
}

const fn is_in_time(backup: &StoredBackup, at_ms: u64) -> bool {
    at_ms == 0 || backup.taken_ms <= at_ms
}

fn refuse<T>(message: String, hint: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
}
