//! What users do to services, secrets and volumes.

use rcon_planner::{sidecars, status_after, volumes};
use rcon_proto::{
    binds::is_path,
    convert::id_bytes,
    v1::{self, ServiceChange, op::Op},
};
use rcon_types::{Failure, FailureKind, NodeId};

use super::{
    bugs::Bug,
    data::slots_of,
    host::{Host, Volume},
    situations::Situation,
    workloads::{ONE_SHOT, PATHS, PER_REPLICA, SECRET, SHARED_PATH, Scenario, VOLUMES, Workload, first_name, other_name},
    world::World,
};
use crate::harness::{log::node_id, specs::Spec};

impl World {
    /// The first deployment. Now and then the files of the database or of the shared directory are on a host before it.
    pub fn deploy(&mut self) {
        self.rotate_secret();
        if self.random.one_in(3) {
            let number = self.random_host(|_| true).unwrap();
            if self.scenario.has_named_volumes() {
                self.import("data", number).unwrap();
                self.data.keep_imported("data", self.hosts[&number].volumes["data"].files.unwrap());
            } else {
                self.copy_directory(SHARED_PATH, number).unwrap();
            }
        }
        if self.data.has_copy_per_replica {
            self.claim_copy_per_replica();
        }
        for workload in &self.workloads.clone() {
            self.create_service(workload, false);
        }
    }

    /// The claims that releases up to format 7 made for two replicas.
    fn claim_copy_per_replica(&mut self) {
        let mut edit = v1::EditVolumes::default();
        for number in [1, 2] {
            let (name, node_id, service) = (PER_REPLICA.to_owned(), id_bytes(node_id(number)), "store".to_owned());
            let claim = v1::VolumeClaim { service: service.clone(), slot: number.into(), ..Default::default() };
            edit.claims.push(v1::VolumeClaim { name: name.clone(), node_id: node_id.clone(), ..claim });
            edit.copies.push(v1::VolumeCopy { name, node_id, hostname: format!("h{number}"), creator: service, ..Default::default() });
        }
        self.apply(vec![Op::EditVolumes(edit)]);
    }

    /// As in a manager, a sidecar is refused without its primary.
    pub fn create_service(&mut self, workload: &Workload, is_renamed: bool) {
        if workload.spec.0.task.iter().flat_map(v1::TaskSpec::primaries).any(|name| self.log.state.service_by_name(name).is_none()) {
            return;
        }
        let mut spec = Spec(workload.spec.0.with_secret_version(SECRET, self.log.state.secret(SECRET).unwrap().data_version));
        if let Some(name) = self.fixed_names.get(&workload.spec.0.name) {
            spec = spec.named(name);
        } else if is_renamed {
            spec = spec.named(&other_name(&workload.spec.0.name));
        }
        self.note(|| format!("service create {}", spec.0.name));
        self.log.create(if self.bug == Some(Bug::IgnoresParallelism) { spec.parallelism(0) } else { spec }.into());
    }

    pub fn change_service(&mut self) {
        let workload = self.random.choose(&self.workloads).unwrap().clone();
        let may_be_renamed = !self.scenario.is_placement() && ["db", "store"].contains(&workload.spec.0.name.as_str());
        let Some(service) = workload.service(&self.log.state).cloned() else {
            let is_renamed = may_be_renamed && self.random.one_in(2);
            self.create_service(&workload, is_renamed);
            return;
        };
        let spec = Spec(service.spec.clone().unwrap());
        let excess = if self.scenario.is_placement() { 4 } else { 1 };
        let (change, spec) = match (self.random.below(14), service.previous_spec) {
            (0, Some(previous)) => (ServiceChange::Rollback, Spec(previous)),
            (1, _) => (ServiceChange::Rebalance, spec),
            (2..5, _) => {
                let replicas = self.random.below(workload.most_replicas + excess);
                (ServiceChange::Update, spec.with(|spec| spec.replicas = spec.replicas.map(|_| replicas)))
            }
            (5, _) => (ServiceChange::Update, spec.placement(|placement| placement.platforms = vec!["linux/amd64".into()])),
            (6..8, _) if !workload.spec.0.task.as_ref().unwrap().container.as_ref().unwrap().mounts.is_empty() => {
                let mut mounts = workload.spec.0.task.unwrap().container.unwrap().mounts;
                mounts.retain(|_| !self.random.one_in(3));
                let spec = spec.container(|container| container.mounts = mounts);
                // With a bad image, the update may be rolled back.
                (ServiceChange::Update, if self.random.one_in(3) { spec.image("crash") } else { spec })
            }
            (8, _) if sidecars::of_primary(&self.log.state, &spec.0.name).next().is_none() => {
                self.note(|| format!("service rm {}", spec.0.name));
                self.log.apply(vec![Op::RemoveService(service.id)]);
                let is_renamed = may_be_renamed && self.random.one_in(2);
                if self.random.one_in(2) {
                    self.create_service(&workload, is_renamed);
                }
                return;
            }
            // An exit with 0 is a failure after a task that kept running.
            _ if spec.0.name == ONE_SHOT => (ServiceChange::Update, spec.image(self.random.pick(&["batch", "missing", "crash"])).forced()),
            _ => (ServiceChange::Update, spec.image(self.random.pick(&["v1", "v2", "v3", "v4", "missing", "crash", "batch", "unhealthy"]))),
        };
        self.update_service(change, spec);
    }

    pub fn update_service(&mut self, change: ServiceChange, spec: Spec) {
        self.note(|| {
            let task = spec.0.task.as_ref().unwrap();
            let (image, mounts) = (&task.container.as_ref().unwrap().image, task.local_volumes().collect::<Vec<_>>());
            format!("{change:?} {}: {:?} of {image} with {mounts:?}", spec.0.name, spec.0.replicas)
        });
        self.log.change(change, spec.into());
    }

    /// Gives the secret a new version, which updates its services.
    pub fn rotate_secret(&mut self) {
        let state = &self.log.state;
        let first = || v1::Secret { id: id_bytes(SECRET), name: "password".into(), ..Default::default() };
        let secret = state.secret(SECRET).cloned().unwrap_or_else(first);
        let update = |(_, service): (_, &v1::Service)| {
            let spec = service.spec.as_ref().unwrap().with_secret_version(SECRET, secret.data_version + 1);
            let status = Some(status_after(Some(service), &spec, ServiceChange::Update, self.log.now_ms));
            v1::SetServiceStatus { service_id: service.id.clone(), spec_version: service.spec_version, status }
        };
        let updated_services = state.services_of_secret(SECRET).map(update).collect();
        let data = Some(v1::SecretData { data: self.now_ms.to_string().into(), ..Default::default() });
        self.apply(vec![Op::PutSecret(v1::PutSecret { secret: Some(secret), data, updated_services, skipped_services: Vec::new() })]);
    }

    /// A command that no message has asked for. It may well be refused.
    pub fn random_volume_command(&mut self) {
        let Some(number) = self.random_host(Host::is_connected) else { return };
        let Some(name) = self.random_volume() else { return };
        let (name, node) = (name.as_str(), node_id(self.hosts[&number].node));
        let holder = self.random_host(|host| host.volumes.contains_key(name)).filter(|_| self.random.one_in(2));
        let from = holder.map(|number| format!("h{number}")).unwrap_or_default();
        if self.log.state.node(node).is_none() {
            return;
        }
        let outcome = match self.random.below(10) {
            0 => self.forget(v1::ForgetVolumeRequest { volume: name.into(), from_node: from, ..Default::default() }),
            1 => self.adopt(name, node, &from),
            2..6 if is_path(name) => self.copy_directory(name, number).and_then(|()| self.adopt(name, node, &from)),
            2 => self.import(name, number).and_then(|()| self.adopt(name, node, &from)),
            3 if self.scenario.has_named_volumes() => self.remove_volume(name, number),
            _ => self.begin_move(name, &from, node),
        };
        self.note(|| format!("{outcome:?}"));
    }

    fn random_volume(&mut self) -> Option<String> {
        match self.scenario {
            Scenario::Anonymous => self.random.choose(self.log.state.all_volume_copies().map(|(_, copy)| copy.name.clone())),
            Scenario::Binds => Some(self.random.pick(&PATHS).to_owned()),
            _ => Some(self.random.pick(&VOLUMES).to_owned()),
        }
    }

    /// Restores a backup of the files, into a volume that is new or empty.
    pub fn import(&mut self, name: &str, number: u16) -> Result<(), Failure> {
        self.note(|| format!("volume import --node h{number} {name}"));
        self.lose_unmounted_files(name);
        let (files, now_ms) = (self.data.new_files(), self.now_ms);
        let host = self.host(number);
        if !host.is_connected() || host.has_users(name) || host.volumes.get(name).is_some_and(|volume| volume.files.is_some()) {
            return Err(Failure::new(FailureKind::FailedPrecondition, "the node is unreachable, or its volume is in use or has files"));
        }
        let volume = host.volumes.entry(name.to_owned()).or_insert_with(|| Volume::new(now_ms + files.id));
        *volume = Volume { files: Some(files), is_imported: true, generation: volume.generation + 1, ..Volume::new(volume.created_ms) };
        self.publish_volumes(number);
        Ok(())
    }

    pub fn remove_volume(&mut self, name: &str, number: u16) -> Result<(), Failure> {
        self.note(|| format!("volume rm --node h{number} {name}"));
        self.lose_unmounted_files(name);
        let host = self.host(number);
        let Some(volume) = host.volumes.get(name).cloned().filter(|_| host.is_connected() && host.remove_volume(name)) else {
            return Err(Failure::new(FailureKind::FailedPrecondition, "the node is unreachable, or its volume is in use or unknown"));
        };
        volume.files.filter(|_| !volume.is_given_up).into_iter().for_each(|files| self.data.discard(files.id));
        self.data.redirect(name, &[], None);
        self.publish_volumes(number);
        Ok(())
    }

    pub fn adopt(&mut self, name: &str, node: NodeId, from: &str) -> Result<(), Failure> {
        self.note(|| format!("volume adopt --from '{from}' {name} {node}"));
        let decision = volumes::adopt(&self.log.state, name, node, from)?;
        self.apply(vec![Op::EditVolumes(decision.edit)]);
        self.seen.extend(is_path(name).then_some(Situation::DirectoryAdopted));
        let number = self.node_hosts[&node];
        let adopted = self.host(number).volumes.get_mut(name).and_then(|volume| {
            volume.is_given_up = false;
            volume.files
        });
        self.give_up(name, &decision.answer, Some(number));
        self.data.redirect(name, &slots_of(&decision.answer, &self.fixed_names), adopted);
        if self.has_copy_beside(name, Some(node)) {
            self.data.separate(name, &slots_of(&decision.answer, &self.fixed_names), adopted);
        }
        Ok(())
    }

    pub fn forget(&mut self, request: v1::ForgetVolumeRequest) -> Result<(), Failure> {
        self.note(|| format!("{request:?}"));
        let decision = volumes::forget(&self.log.state, &request)?;
        self.apply(vec![Op::EditVolumes(decision.edit)]);
        self.give_up(&request.volume, &decision.answer, None);
        self.changes.give_up(&slots_of(&decision.answer, &self.fixed_names));
        // The operator has chosen to start empty without waiting for the nodes that have not reported their volumes.
        let state = &self.log.state;
        if !state.volume_copies(&request.volume).any(|(_, copy)| copy.is_current()) {
            let hosts = state.nodes_without_inventory().map(|node| &self.hosts[&self.node_hosts[&node]]);
            let unknown: Vec<_> = hosts.filter_map(|host| host.volumes.get(&request.volume)?.files).collect();
            unknown.into_iter().for_each(|files| self.data.discard(files.id));
        }
        self.data.redirect(&request.volume, &slots_of(&decision.answer, &self.fixed_names), None);
        if !request.service.is_empty() || self.has_copy_beside(&request.volume, None) {
            self.data.separate(&request.volume, &slots_of(&decision.answer, &self.fixed_names), None);
        }
        if !request.service.is_empty() {
            self.fixed_names.insert(first_name(&request.service).to_owned(), request.service);
        }
        Ok(())
    }

    fn has_copy_beside(&self, name: &str, node: Option<NodeId>) -> bool {
        self.log.state.volume_copies(name).any(|(other, copy)| Some(other) != node && copy.is_current())
    }

    /// Excuses the tasks that mount a volume and match, by their host and their slot.
    pub fn excuse_tasks(&mut self, name: &str, matches: impl Fn(u16, &String) -> bool) {
        let state = &self.log.state;
        let stored = state.tasks().filter(|(_, task)| task.assigned_ms != 0).map(|(id, task)| (id, task, state.template_of(task).unwrap()));
        let known = self.hosts.values().flat_map(|host| &host.workers).map(|(id, worker)| (*id, &*worker.task, &*worker.template));
        for (id, task, template) in stored.chain(known) {
            let host = self.node_hosts[&task.node().unwrap()];
            if matches(host, &task.slot_name(first_name(&template.service_name))) {
                self.data.excuse(id, host, name);
            }
        }
    }

    /// Takes a command at its word about the copies that it has given up.
    fn give_up(&mut self, name: &str, answer: &v1::VolumeChange, adopted: Option<u16>) {
        self.note(|| format!("{answer:?}"));
        self.lose_unmounted_files(name);
        let host_of = |node: &String| {
            node.strip_prefix('h').map_or_else(|| self.node_hosts[&node.parse::<NodeId>().unwrap()], |number| number.parse().unwrap())
        };
        let obsolete: Vec<u16> = answer.obsolete_nodes.iter().map(host_of).filter(|number| Some(*number) != adopted).collect();
        let slots = slots_of(answer, &self.fixed_names);
        self.excuse_tasks(name, |host, slot| Some(host) != adopted && (obsolete.contains(&host) || slots.contains(slot)));
        for number in obsolete {
            let names = [format!("h{number}"), node_id(self.hosts[&number].node).to_string()];
            if let Some(volume) = self.hosts.get_mut(&number).unwrap().volumes.get_mut(name) {
                // Another replica may have claimed the same files under the host's new id.
                let is_meant = !self.data.is_per_replica(name) || answer.obsolete_nodes.iter().any(|node| names.contains(node));
                // Nothing identifies a directory without marks once its host has joined again.
                volume.is_given_up = is_meant && volume.is_marked();
                volume.files.into_iter().for_each(|files| self.data.discard(files.id));
            }
        }
    }
}
