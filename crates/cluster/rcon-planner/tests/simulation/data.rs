//! The invariants about data. They are judged from the hosts' containers and files and from what commands have answered, never from the
//! cluster's record of volumes. Each running container with a writable mount writes to it in every step.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{binds::is_path, v1};
use rcon_types::TaskId;

use super::{
    host::{Files, Hosts, Volume},
    invariants::{NEVER_EMPTY, ONE_COPY, ONE_WRITER, RIGHT_COPY, STOP_FIRST, Violation, require},
    situations::{Seen, Situation},
    worker::Worker,
    workloads::{PER_REPLICA, first_name},
};

/// A volume's name, and a slot as SERVICE.SLOT with the service's first name.
type Use = (String, String);

/// What a slot may find in a volume.
#[derive(Debug, Clone, Copy)]
enum Expected {
    /// These files, with at least these writes.
    Exactly(Files),
    /// Any files. It had those with this id, but the cluster was restored to a time at which it had not.
    Something(u64),
    /// Also none: the operator has said so.
    Anything,
}

#[derive(Default, Clone)]
pub struct Data {
    expected: BTreeMap<Use, Expected>,
    /// The files that nobody has given up, by their id, with the name of their volume.
    kept: BTreeMap<u64, String>,
    /// Those that no slot has mounted since the cluster was restored to a time before them. It forgets them with their node.
    unclaimed: BTreeSet<u64>,
    /// The tasks that were assigned before a command gave their slot another copy. Their node may not have heard of that.
    /// With their host, as a restored cluster may assign a task again.
    excused: BTreeSet<(TaskId, u16, String)>,
    /// The slots that have not run since a command gave them files. Only the cluster knows of that command, and a restore undoes it.
    redirected: BTreeSet<Use>,
    /// The files of the first import, until a slot mounts them.
    imported: Option<u64>,
    /// The slots that a command has given another volume than other slots keep.
    separated: BTreeSet<Use>,
    /// How many commands have changed which copy of a volume is the right one.
    commands: BTreeMap<String, u64>,
    /// The volumes of which a command has ever given slots different copies.
    split: BTreeSet<String>,
    /// Whether the episode has begun with a copy of [`PER_REPLICA`] for each replica.
    pub has_copy_per_replica: bool,
    /// A restored cluster does not wait for the copies on nodes that are down.
    was_restored: bool,
    last_id: u64,
}

pub fn slot_of(worker: &Worker) -> String {
    worker.task.slot_name(first_name(&worker.template.service_name))
}

fn running(hosts: &Hosts) -> impl Iterator<Item = (u16, TaskId, &Worker)> {
    let workers = hosts.iter().flat_map(|(number, host)| host.workers.iter().map(move |(id, worker)| (*number, *id, worker)));
    workers.filter(|(.., worker)| worker.is_running())
}

/// The slots in a command's answer, under the first names of their services. A name that a service no longer takes is left out.
pub fn slots_of(answer: &v1::VolumeChange, fixed_names: &BTreeMap<String, String>) -> Vec<String> {
    answer
        .slots
        .iter()
        .map(|slot| slot.rsplit_once('.').unwrap())
        .filter(|(service, _)| fixed_names.get(first_name(service)).is_none_or(|fixed| fixed == service))
        .map(|(service, slot)| format!("{}.{slot}", first_name(service)))
        .collect()
}

impl Data {
    pub const fn new_files(&mut self) -> Files {
        self.last_id += 1;
        Files { id: self.last_id, writes: 0 }
    }

    /// Notes that the files were imported for the first deployment.
    pub fn keep_imported(&mut self, name: &str, files: Files) {
        self.keep(name, files);
        self.imported = Some(files.id);
    }

    /// Notes that nothing tells the cluster, once this volume's node is removed, that the imported files exist and are wanted.
    pub fn lose_track_of_import(&mut self, volume: &Volume) {
        self.unclaimed.extend(self.imported.filter(|id| volume.files.is_some_and(|files| files.id == *id)));
    }

    pub fn is_per_replica(&self, name: &str) -> bool {
        self.has_copy_per_replica && name == PER_REPLICA
    }

    /// Makes files count that no task has written.
    fn keep(&mut self, name: &str, files: Files) {
        self.kept.insert(files.id, name.to_owned());
    }

    /// Checks the containers that have started, and lets all that run write.
    pub fn check_and_write(&mut self, hosts: &mut Hosts, seen: &mut Seen) -> Result<(), Violation> {
        self.check_overlaps(hosts)?;
        self.check_sharing(hosts, seen)?;
        for (number, host) in hosts {
            for (id, worker) in host.workers.iter_mut().filter(|(_, worker)| worker.is_running()) {
                let is_new_run = std::mem::take(&mut worker.is_new_run);
                // A global service takes whatever its node has.
                for (name, writes) in worker.mounts.iter().filter(|_| worker.task.slot > 0) {
                    let (volume, key) = (host.volumes.get_mut(name).unwrap(), (name.clone(), slot_of(worker)));
                    let is_excused = self.excused.contains(&(*id, *number, name.clone()));
                    if is_new_run && !is_excused {
                        self.check_start(&key, volume, &format!("task {id} on h{number}"))?;
                        if is_path(name) && matches!(self.expected.get(&key), Some(Expected::Exactly(files)) if files.writes > 0) {
                            seen.insert(Situation::DirectoryFoundAgain);
                        }
                        // It had no files that could be mistaken for the right ones.
                        volume.is_given_up = false;
                    }
                    if *writes {
                        volume.is_lost = false;
                        volume.files.get_or_insert_with(|| self.new_files()).writes += 1;
                    }
                    if let Some(files) = volume.files.filter(|_| !is_excused) {
                        self.keep(name, files);
                        self.imported.take_if(|id| *id == files.id);
                        self.redirected.remove(&key);
                        self.expected.insert(key, Expected::Exactly(files));
                        // A restored cluster does not hear of a restart on a host that is cut off.
                        if is_new_run && !(worker.is_abandoned && worker.was_restarted()) {
                            self.unclaimed.remove(&files.id);
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn check_start(&self, key @ (name, _): &Use, volume: &Volume, task: &str) -> Result<(), Violation> {
        let expected = self.expected.get(key);
        let details = || format!("{key:?}, {task}: expected {expected:?}, found {volume:?}");
        let went_to_another_slot =
            |id: u64| self.expected.iter().any(|(other, has)| other != key && matches!(has, Expected::Exactly(files) if files.id == id));
        let is_separate = |id: u64| {
            self.separated.iter().any(|other| matches!(self.expected.get(other), Some(Expected::Exactly(files)) if files.id == id))
        };
        let may_be_empty = match expected {
            Some(Expected::Exactly(_)) => false,
            Some(Expected::Something(id)) => self.is_per_replica(name) && went_to_another_slot(*id),
            Some(Expected::Anything) => true,
            None => self.is_per_replica(name) || !self.kept.iter().any(|(id, kept)| kept == name && !is_separate(*id)),
        };
        require(volume.files.is_some() || may_be_empty, NEVER_EMPTY, details)?;
        let is_right = match (expected, volume.files) {
            (Some(Expected::Exactly(last)), Some(files)) => files.id == last.id && files.writes >= last.writes,
            _ => true,
        };
        require(is_right && !(volume.is_given_up && volume.files.is_some()), RIGHT_COPY, details)
    }

    fn check_overlaps(&self, hosts: &Hosts) -> Result<(), Violation> {
        for (host, id, new) in running(hosts).filter(|(.., worker)| worker.is_new_run) {
            for (other_host, other_id, other) in
                running(hosts).filter(|(_, other_id, other)| *other_id != id && slot_of(other) == slot_of(new))
            {
                let details = || format!("{}: task {id} starts on h{host}, task {other_id} runs on h{other_host}", slot_of(new));
                for (name, writes) in &new.mounts {
                    let is_contended = other.mounts.iter().any(|(theirs, they_write)| theirs == name && (*writes || *they_write));
                    let is_excused = host != other_host
                        && [(id, host), (other_id, other_host)].iter().any(|(id, host)| self.excused.contains(&(*id, *host, name.clone())));
                    require(!is_contended || is_excused, ONE_WRITER, details)?;
                }
                let stops_first = new.task.origin.as_ref().unwrap().stop_first && new.task.service_id == other.task.service_id;
                // A node restarts a task in place when it cannot know whether that has been replaced.
                let is_cut_off = [new, other].iter().any(|worker| worker.is_abandoned || worker.was_restarted());
                require(!stops_first || (host != other_host && is_cut_off), STOP_FIRST, details)?;
            }
        }
        Ok(())
    }

    /// A named volume that nothing writes to may have the same files on several nodes, so its readers are left out.
    fn check_sharing(&self, hosts: &Hosts, seen: &mut Seen) -> Result<(), Violation> {
        let uses = |(host, id, worker): (u16, TaskId, &Worker), name: &str| {
            worker.mounts.iter().any(|(own, writes)| own == name && (*writes || is_path(name)))
                && !self.excused.contains(&(id, host, name.to_owned()))
        };
        let is_single = |name: &str| !self.was_restored && !self.split.contains(name) && !self.is_per_replica(name);
        for first @ (host, id, new) in running(hosts).filter(|(.., worker)| worker.is_new_run) {
            for (name, _) in new.mounts.iter().filter(|(name, _)| is_single(name) && uses(first, name)) {
                for (other_host, other_id, other) in running(hosts).filter(|other| other.1 != id && uses(*other, name)) {
                    let details = || format!("{name}: task {id} starts on h{host}, task {other_id} runs on h{other_host}");
                    require(host == other_host, ONE_COPY, details)?;
                    let is_replica = other.task.service_id == new.task.service_id;
                    seen.extend((is_path(name) && !is_replica).then_some(Situation::ServicesShareDirectory));
                    seen.extend((!is_path(name) && is_replica).then_some(Situation::ReplicasShareVolume));
                }
            }
        }
        Ok(())
    }

    /// The slots that have to find these files again.
    pub fn owners(&self, files: Files) -> impl Iterator<Item = &str> {
        let has_them = move |expected: &Expected| matches!(expected, Expected::Exactly(had) if had.id == files.id);
        self.expected.iter().filter(move |(_, expected)| has_them(expected)).map(|((_, slot), _)| slot.as_str())
    }

    /// Notes that a task may go on with a volume that is no longer its slot's.
    pub fn excuse(&mut self, task: TaskId, host: u16, name: &str) {
        self.excused.insert((task, host, name.to_owned()));
    }

    /// Notes that files are gone or given up, so that no slot has a right to them.
    pub fn discard(&mut self, id: u64) {
        self.kept.remove(&id);
        for expected in self.expected.values_mut() {
            if matches!(*expected, Expected::Exactly(Files { id: had, .. }) | Expected::Something(had) if had == id) {
                *expected = Expected::Anything;
            }
        }
    }

    /// Notes that a command has given these slots the files, or none.
    pub fn redirect(&mut self, name: &str, slots: &[String], files: Option<Files>) {
        self.count_command(name);
        for slot in slots {
            self.redirected.insert((name.to_owned(), slot.clone()));
            self.separated.remove(&(name.to_owned(), slot.clone()));
            self.expected.insert((name.to_owned(), slot.clone()), files.map_or(Expected::Anything, Expected::Exactly));
        }
        files.into_iter().for_each(|files| self.keep(name, files));
        // The slots that have lost the only files of this name must share the next ones.
        if !self.kept.values().any(|kept| kept == name) {
            self.expected.retain(|key, _| key.0 != name || self.separated.contains(key));
        }
    }

    /// Notes that a command has given these slots the files, or none, while other slots keep their copy.
    pub fn separate(&mut self, name: &str, slots: &[String], files: Option<Files>) {
        self.split.insert(name.to_owned());
        for key in slots.iter().map(|slot| (name.to_owned(), slot.clone())) {
            self.expected.insert(key.clone(), files.map_or(Expected::Anything, Expected::Exactly));
            self.separated.insert(key);
        }
    }

    pub fn count_command(&mut self, name: &str) {
        *self.commands.entry(name.to_owned()).or_default() += 1;
    }

    /// Notes that a host's node was removed. Returns the volumes of which the cluster knows nothing now.
    pub fn node_removed(&mut self, volumes: &BTreeMap<String, Volume>) -> Vec<String> {
        let mut unknown = Vec::new();
        for (name, volume) in volumes {
            if let Some(files) = volume.files.filter(|files| self.unclaimed.contains(&files.id)) {
                self.discard(files.id);
                unknown.push(name.clone());
            }
        }
        unknown
    }

    /// Notes that the cluster has gone back to a backup. Returns the volumes of which it does not know the last commands.
    pub fn restored(&mut self, backup: &Self) -> BTreeSet<String> {
        self.was_restored = true;
        let changed: BTreeSet<String> =
            self.commands.iter().filter(|(name, count)| backup.commands.get(*name) != Some(*count)).map(|(name, _)| name.clone()).collect();
        for (key, expected) in &mut self.expected {
            let Expected::Exactly(files) = *expected else { continue };
            let was_the_same = matches!(backup.expected.get(key), Some(Expected::Exactly(then)) if then.id == files.id);
            let had_files = matches!(backup.expected.get(key), Some(Expected::Exactly(_) | Expected::Something(_)));
            if self.redirected.contains(key) && !had_files {
                *expected = Expected::Anything;
            } else if changed.contains(&key.0) || !was_the_same {
                *expected = Expected::Something(files.id);
            }
        }
        // What the operator had allowed at that time is allowed again, unless the slot has files now.
        for (key, _) in backup.expected.iter().filter(|(_, expected)| matches!(expected, Expected::Anything)) {
            self.expected.entry(key.clone()).or_insert(Expected::Anything);
        }
        let is_unclaimed =
            |(id, name): &(&u64, &String)| !backup.kept.contains_key(*id) || backup.unclaimed.contains(*id) || changed.contains(*name);
        self.unclaimed = self.kept.iter().filter(is_unclaimed).map(|(id, _)| *id).collect();
        changed
    }
}
