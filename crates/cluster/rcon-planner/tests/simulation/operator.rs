//! An operator who runs the commands that the messages of pending tasks name, and the phase of an episode without faults.

use std::collections::BTreeMap;

use rcon_planner::pending_reasons;
use rcon_proto::{
    binds::is_path,
    v1::{self, Availability, ServiceChange, UpdateState},
};
use rcon_types::{Failure, FailureKind, NodeId, TaskId};

use super::{
    invariants::{self, ADVICE, Violation, require},
    worker::Worker,
    workloads::{IDLE, ONE_SHOT},
    world::World,
};
use crate::harness::specs::Spec;

/// How long the operator lets the cluster be after the last fault.
const PATIENCE_S: u64 = 10;
/// From then on the operator also repairs the nodes of which no message speaks.
const REPAIR_NODES_S: u64 = 30;

impl World {
    /// Ends all faults, repairs what only a user can, and waits for every service to converge.
    pub fn recover(&mut self) -> Result<(), Violation> {
        self.note(|| "the faults end".to_owned());
        self.remove_reader();
        if self.scenario.is_upgrade() {
            self.log.state.nodes().map(|(id, _)| number_of(id)).collect::<Vec<_>>().into_iter().for_each(|node| self.upgrade(node));
        }
        for second in 0..900 {
            // A host that was removed hears of that only now, and then joins again.
            self.hosts.keys().copied().collect::<Vec<_>>().into_iter().for_each(|number| self.heal(number));
            if second == REPAIR_NODES_S {
                self.repair_nodes();
            }
            if second % 30 == 0 {
                self.repair_services();
                self.repair_directories();
            }
            if second >= PATIENCE_S && second % 5 == 2 && self.moves.is_empty() {
                self.follow_advice(false)?;
            }
            self.step(false)?;
            if second >= PATIENCE_S && invariants::converged(&self.log.state, &self.hosts).is_ok() {
                break;
            }
        }
        invariants::converged(&self.log.state, &self.hosts)
    }

    /// Takes one remedy of one message. Only with `faults` may it fail.
    pub fn follow_advice(&mut self, faults: bool) -> Result<(), Violation> {
        let tasks: Vec<TaskId> = self.log.state.tasks().map(|(id, _)| id).collect();
        let messages = pending_reasons(&self.log.state, &tasks);
        // The other remedies change reservations, ports and limits, which the invariants take from the workloads.
        let about_volumes = messages
            .values()
            .filter(|message| ["volume `", "directory `", "the slot's last task"].iter().any(|words| message.contains(words)));
        let remedies = about_volumes.flat_map(|message| remedies(message).into_iter().map(move |remedy| (message, remedy)));
        let Some((message, remedy)) = self.random.choose(remedies) else { return Ok(()) };
        self.note(|| format!("told: {message}"));
        let outcome = remedy.iter().try_for_each(|command| self.run_command(command));
        self.note(|| format!("{outcome:?}"));
        require(faults || outcome.is_ok(), ADVICE, || format!("{message}: {remedy:?}: {outcome:?}"))
    }

    fn run_command(&mut self, command: &str) -> Result<(), Failure> {
        let (mut words, mut options, mut rest) = (Vec::new(), BTreeMap::new(), command.split(' '));
        while let Some(word) = rest.next() {
            match word {
                "--force" | "--pretty" | "--cluster" => {}
                _ if word.starts_with("--") => drop(options.insert(word, rest.next().unwrap())),
                _ => words.push(word),
            }
        }
        let option = |name: &str| options.get(name).copied().unwrap_or_default();
        match words[1..] {
            ["volume", "adopt", path, node] if is_path(path) => {
                self.copy_directory(path, self.find_host(node)?)?;
                self.adopt(path, self.find_node(node)?, option("--from"))
            }
            ["volume", "adopt", name, node] => self.adopt(name, self.find_node(node)?, option("--from")),
            ["volume", "move", name, node] => self.begin_move(name, option("--from"), self.find_node(node)?),
            ["volume", "import", name, "FILE"] => self.import(name, self.find_host(option("--node"))?),
            ["volume", "rm", name] => {
                let number = self.find_host(option("--node"))?;
                // The managers know nothing of a container from before its host joined again. The operator waits until it has stopped.
                let is_left_over = |worker: &Worker| worker.holds(name) && self.log.state.node(worker.task.node().unwrap()).is_none();
                if self.hosts[&number].workers.values().any(is_left_over) { Ok(()) } else { self.remove_volume(name, number) }
            }
            ["volume", "forget", name] => {
                let (volume, from_node, service) = (name.into(), option("--from").into(), option("--service").into());
                self.forget(v1::ForgetVolumeRequest { volume, from_node, service, dry_run: false })
            }
            ["node", "rm", node] => {
                let node = self.find_node(node)?;
                // The messages say to do so only if it is gone for good.
                if self.former_nodes().contains(&node) {
                    self.remove_node(node);
                }
                Ok(())
            }
            ["node", "update", node] => {
                self.log.edit_node(number_of(self.find_node(node)?), |node| node.set_availability(Availability::Active));
                Ok(())
            }
            ["service", "update", service] => {
                let constraint = option("--constraint-rm").trim_matches('\'');
                let spec = Spec(self.log.service(service).spec.clone().unwrap());
                let spec = spec.placement(|placement| placement.constraints.retain(|other| other != constraint));
                self.update_service(ServiceChange::Update, spec);
                Ok(())
            }
            ["swarm", "provision", node] => self.find_node(node).map(|node| self.upgrade(number_of(node))),
            ["node", "inspect", node] => self.find_node(node).map(drop),
            ["node" | "volume", "ls"] => Ok(()),
            ["ps"] => self.find_node(option("--node")).map(drop),
            _ => panic!("the operator does not know `{command}`"),
        }
    }

    fn find_node(&self, reference: &str) -> Result<NodeId, Failure> {
        self.log.state.node_by_reference(reference).map(|(id, _)| id)
    }

    fn find_host(&self, reference: &str) -> Result<u16, Failure> {
        self.reachable_host(self.find_node(reference)?).ok_or_else(|| Failure::new(FailureKind::Unavailable, "the node is unreachable"))
    }

    fn repair_nodes(&mut self) {
        self.former_nodes().into_iter().for_each(|node| self.remove_node(node));
        for number in self.log.state.nodes().map(|(id, _)| number_of(id)).collect::<Vec<_>>() {
            self.log.edit_node(number, |node| (node.availability, node.labels) = (Availability::Active.into(), BTreeMap::new()));
        }
    }

    /// Creates the missing services. Updates those with a bad image, an unfit number of replicas or a paused update, and no others.
    fn repair_services(&mut self) {
        for workload in self.workloads.clone() {
            let Some(service) = workload.service(&self.log.state) else {
                self.create_service(&workload, false);
                continue;
            };
            let old = service.spec.clone().unwrap();
            // A sidecar needs a task of its primary.
            let in_range = |replicas: u64| replicas.clamp(u64::from(old.name == IDLE), workload.most_replicas);
            let mut new = Spec(old.clone()).with(|spec| spec.replicas = spec.replicas.map(in_range));
            let finishes = old.mode().is_job() || old.name == ONE_SHOT;
            if finishes || !old.task.as_ref().unwrap().container.as_ref().unwrap().image.starts_with('v') {
                new = new.image(if finishes { "batch" } else { "v1" });
            }
            // Nothing else ends a scheduled run that hangs.
            let may_hang = |task: &v1::Task| {
                let template = self.log.state.template_of(task).unwrap();
                task.is_active() && template.task.as_ref().unwrap().container.as_ref().unwrap().image != "batch"
            };
            if !old.schedule.is_empty() && self.log.state.tasks().any(|(_, task)| task.service_id == service.id && may_hang(task)) {
                new = new.forced();
            }
            let state = service.status.as_ref().and_then(|status| status.update.as_ref()).map(v1::UpdateStatus::state);
            let is_paused = matches!(state, Some(UpdateState::Paused | UpdateState::RollbackPaused));
            if new.0 != old || is_paused {
                self.update_service(ServiceChange::Update, if old.name == ONE_SHOT { new.forced() } else { new });
            }
        }
    }
}

fn number_of(node: NodeId) -> u16 {
    u128::from_be_bytes(node.to_bytes()) as u16
}

/// The alternatives in a message, each with its commands. Those with a placeholder for the node are left out: no node fits.
fn remedies(message: &str) -> Vec<Vec<&str>> {
    let mut remedies: Vec<Vec<&str>> = Vec::new();
    let parts: Vec<&str> = message.split('`').collect();
    for pair in parts.as_chunks::<2>().0.iter().filter(|pair| pair[1].starts_with("rconctl ")) {
        match remedies.last_mut().filter(|_| pair[0] == " and ") {
            Some(remedy) => remedy.push(pair[1]),
            None => remedies.push(vec![pair[1]]),
        }
    }
    remedies.retain(|remedy| !remedy[0].contains(" NODE"));
    remedies
}
