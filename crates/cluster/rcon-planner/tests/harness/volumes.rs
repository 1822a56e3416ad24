//! The volumes of the nodes, and the commands of operators.

use rcon_planner::volumes::{self, Decision};
use rcon_proto::{
    binds::is_path,
    convert::id_bytes,
    v1::{self, VolumeContent, op::Op},
};
use rcon_state::migrate;
use rcon_types::Failure;

use super::{Cluster, log::node_id};

impl Cluster {
    /// Runs a service whose replicas each have a copy of `data` on the node of their number, as releases up to format 7 placed them.
    pub fn with_copy_per_replica(nodes: u16, spec: impl Into<v1::ServiceSpec>) -> Self {
        let (mut cluster, spec, mut edit): (_, v1::ServiceSpec, _) = (Self::new(nodes), spec.into(), v1::EditVolumes::default());
        for slot in 1..=spec.replicas.unwrap() {
            let (name, node_id, service) = ("data".to_owned(), id_bytes(node_id(slot.try_into().unwrap())), spec.name.clone());
            edit.claims.push(v1::VolumeClaim {
                service: service.clone(),
                slot,
                name: name.clone(),
                node_id: node_id.clone(),
                ..Default::default()
            });
            edit.copies.push(v1::VolumeCopy { name, node_id, hostname: format!("h{slot}"), creator: service, ..Default::default() });
        }
        cluster.report_volumes();
        cluster.carry_out(Decision { edit, answer: () });
        cluster.create(spec);
        cluster.run(10);
        cluster
    }

    /// Puts something at a path of a node. Nodes with the same `directory_id`, other than 0, see the same directory.
    pub fn put_path(&mut self, node: u16, path: &str, content: VolumeContent, directory_id: u64) {
        let found = v1::NodeVolume { name: path.to_owned(), content: content.into(), directory_id, ..Default::default() };
        self.disks.entry(node).or_default().insert(path.to_owned(), found);
    }

    /// Gives a node a new volume, as `volume create`, `import` or `run` do.
    pub fn put_volume(&mut self, node: u16, name: &str, content: VolumeContent) {
        self.skip(1);
        let volume = v1::NodeVolume {
            name: name.to_owned(),
            created_ms: self.log.now_ms,
            content: content.into(),
            imported: content == VolumeContent::Data,
            ..Default::default()
        };
        self.disks.entry(node).or_default().insert(name.to_owned(), volume);
        self.report_volumes();
    }

    pub fn remove_volume(&mut self, node: u16, name: &str) {
        self.disks.get_mut(&node).unwrap().remove(name).unwrap();
        self.report_volumes();
    }

    /// Removes a node from the cluster. Its disk stays in `disks`.
    pub fn remove_node(&mut self, node: u16) {
        self.agents.remove(&node);
        self.log.apply(vec![Op::RemoveNode(id_bytes(node_id(node)))]);
    }

    pub fn remove_service(&mut self, name: &str) {
        self.log.apply(vec![Op::RemoveService(self.log.service(name).id.clone())]);
    }

    /// Changes the cluster object, such as its epoch.
    pub fn edit_cluster(&mut self, edit: impl FnOnce(&mut v1::Cluster)) {
        let mut cluster = self.log.state.cluster().unwrap().clone();
        edit(&mut cluster);
        self.log.apply(vec![Op::PutCluster(cluster)]);
    }

    /// The nodes on which a service's tasks get traffic, by slot.
    pub fn nodes_of(&self, service: &str) -> Vec<u16> {
        let tasks = self.log.state.tasks_of_service(self.log.state.service_by_name(service).unwrap());
        tasks.filter(|(_, task)| task.is_serving()).map(|(_, task)| number(task)).collect()
    }

    /// The nodes on which a job's tasks have completed.
    pub fn completions_of(&self, job: &str) -> Vec<u16> {
        let tasks = self.log.state.tasks_of_service(self.log.state.service_by_name(job).unwrap());
        tasks.filter(|(_, task)| task.state() == v1::TaskState::Complete).map(|(_, task)| number(task)).collect()
    }

    pub fn adopt(&mut self, name: &str, node: u16, from: &str) -> Result<v1::VolumeChange, Failure> {
        volumes::adopt(&self.log.state, name, node_id(node), from).map(|decision| self.carry_out(decision))
    }

    pub fn forget(&mut self, name: &str, from: &str, service: &str) -> Result<v1::VolumeChange, Failure> {
        let request = v1::ForgetVolumeRequest { volume: name.into(), from_node: from.into(), service: service.into(), dry_run: false };
        volumes::forget(&self.log.state, &request).map(|decision| self.carry_out(decision))
    }

    pub fn begin_move(&mut self, name: &str, to: u16) -> Result<v1::VolumeMove, Failure> {
        volumes::begin_move(&self.log.state, name, "", node_id(to), self.log.now_ms).map(|decision| self.carry_out(decision))
    }

    /// Copies the volumes of a move to its destination.
    pub fn copy(&mut self, moved: &mut v1::VolumeMove, to: u16) {
        for volume in &mut moved.volumes {
            (volume.generation, volume.created_ms) = (Some(7), moved.id);
            let copy = v1::NodeVolume {
                name: volume.name.clone(),
                created_ms: moved.id,
                content: VolumeContent::Data.into(),
                imported: true,
                ..Default::default()
            };
            self.disks.entry(to).or_default().insert(volume.name.clone(), copy);
        }
        self.report_volumes();
    }

    pub fn end_move(&mut self, moved: &v1::VolumeMove, commit: bool) -> Result<(), Failure> {
        volumes::end_move(&self.log.state, moved, commit).map(|edit| self.carry_out(Decision { edit, answer: () }))
    }

    /// The recorded copies, as `NAME NODE SLOTS CONDITION`.
    pub fn copies(&self) -> Vec<String> {
        let words = |copy: v1::VolumeView| [copy.name, copy.node, copy.slots.join(","), copy.condition];
        let line = |copy| words(copy).into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        volumes::recorded_copies(&self.log.state, "").into_iter().map(line).collect()
    }

    /// Lets each running task write to its local volumes, and has the connected nodes report what they have.
    pub(super) fn report_volumes(&mut self) {
        for (node, agent) in &self.agents {
            let disk = self.disks.entry(*node).or_default();
            for container in agent.containers.values().filter(|container| container.is_alive()) {
                let Some(template) = self.log.state.template_of(&container.task) else { continue };
                for name in
                    rcon_rules::task_template::local_volumes(template, &container.task, self.log.state.node(node_id(*node)).unwrap())
                {
                    let volume =
                        disk.entry(name.clone()).or_insert(v1::NodeVolume { name, created_ms: self.log.now_ms, ..Default::default() });
                    if !volume.is_external() {
                        volume.set_content(VolumeContent::Data);
                    }
                }
                for name in container.task.volumes.iter().map(|volume| volume.name.clone()).filter(|name| is_path(name)) {
                    disk.entry(name.clone()).or_insert(v1::NodeVolume { name, ..Default::default() }).set_content(VolumeContent::Data);
                }
            }
            for (name, identity) in self.log.state.unstored_copy_ids(node_id(*node)) {
                if let Some(volume) = disk.get_mut(name).filter(|volume| volume.created_ms == identity.created_ms) {
                    (volume.copy_id, volume.imported) = (identity.id, false);
                }
            }
            let state = &self.log.state;
            let knows_paths = state.node(node_id(*node)).is_some_and(|node| !migrate::is_outdated(state, node));
            let absent = |path: &str| v1::NodeVolume { name: path.to_owned(), content: VolumeContent::Absent.into(), ..Default::default() };
            let paths =
                state.bound_paths().into_iter().filter(|_| knows_paths).map(|path| disk.get(path).cloned().unwrap_or_else(|| absent(path)));
            let named = disk.values().filter(|volume| !is_path(&volume.name)).cloned();
            let report = v1::ReportVolumesRequest { volumes: named.chain(paths).collect(), truncated: false };
            let update = volumes::inventory_update(&self.log.state, node_id(*node), &report);
            self.log.apply(Vec::from_iter(update.map(Op::UpdateVolumeInventory)));
            let edit = Some(volumes::claim_used_paths(&self.log.state, node_id(*node)).edit).filter(|edit| !edit.claims.is_empty());
            self.log.apply(Vec::from_iter(edit.map(Op::EditVolumes)));
        }
    }

    pub fn carry_out<A>(&mut self, decision: Decision<A>) -> A {
        self.log.apply(vec![Op::EditVolumes(decision.edit)]);
        decision.answer
    }
}

fn number(task: &v1::Task) -> u16 {
    u128::from_be_bytes(task.node().unwrap().to_bytes()).try_into().unwrap()
}
