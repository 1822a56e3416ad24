//! What the environment does to the simulated cluster, and what operators do to its nodes.

use rcon_proto::{
    convert::id_bytes,
    v1::{self, Availability, op::Op},
};
use rcon_types::NodeId;

use super::{
    host::{Host, Power},
    invariants::Violation,
    workloads::Scenario,
    world::World,
};
use crate::harness::log::node_id;

impl World {
    pub fn random_event(&mut self) -> Result<(), Violation> {
        let number = self.random_host(|host| host.power != Power::Destroyed).unwrap();
        let (node, now_ms) = (self.hosts[&number].node, self.now_ms);
        let is_member = self.log.state.node(node_id(node)).is_some();
        match self.random.below(400) {
            0..36 => self.change_service(),
            36..46 => self.crash_containers(number, 1),
            46..48 => self.crash_containers(number, usize::MAX),
            48..56 => {
                let (sends, hears) = self.random.pick(&[(false, false), (true, false), (false, true)]);
                self.note(|| format!("h{number}: sends={sends} hears={hears}"));
                (self.host(number).sends, self.host(number).hears) = (sends, hears);
            }
            56..100 => self.heal(number),
            100..110 if is_member => {
                let availability =
                    self.random.pick(&[Availability::Active, Availability::Active, Availability::Pause, Availability::Drain]);
                self.note(|| format!("h{number}: {availability:?}"));
                self.log.edit_node(node, |node| node.set_availability(availability));
            }
            110..116 if is_member => {
                let zone = self.random.pick(&["east", "west", "none"]);
                self.note(|| format!("h{number}: zone {zone}"));
                self.log.edit_node(node, |node| node.labels = [("zone".to_owned(), zone.to_owned())].into());
            }
            116..120 => self.change_leader(),
            120..122 => {
                self.note(|| format!("h{number}: the daemon restarts"));
                self.host(number).restart_daemon();
            }
            122..125 => self.power_off(number),
            125 => {
                self.note(|| format!("h{number} is destroyed"));
                self.host(number).power_off(now_ms);
                self.host(number).power = Power::Destroyed;
                self.add_host();
            }
            126..128 if self.hosts[&number].power == Power::On => {
                self.note(|| format!("h{number} leaves"));
                self.host(number).leave();
            }
            128 if is_member => self.remove_node(node_id(node)),
            129..135 => self.random.choose(self.former_nodes()).into_iter().for_each(|node| self.remove_node(node)),
            135..137 => self.rotate_secret(),
            137..139 | 188..194 if self.scenario.is_upgrade() && is_member => self.upgrade(node),
            139..143 => {
                self.note(|| "backup".to_owned());
                self.backup = Some((self.log.state.clone(), self.data.clone()));
            }
            143..145 if self.scenario.has_named_volumes() => self.restore(),
            145..160 => self.random_volume_command(),
            160..172 => return self.follow_advice(true),
            172..188 if self.scenario == Scenario::Disks => return self.disk_event(number),
            _ => {}
        }
        Ok(())
    }

    pub fn random_host(&mut self, matches: impl Fn(&Host) -> bool) -> Option<u16> {
        self.random.choose(self.hosts.iter().filter(|(_, host)| matches(host)).map(|(number, _)| *number))
    }

    /// Ends the faults of a host, unless it is destroyed.
    pub fn heal(&mut self, number: u16) {
        let host = &self.hosts[&number];
        if host.power == Power::Destroyed || host.is_connected() {
            return;
        }
        self.note(|| format!("h{number} is healed"));
        let host = self.host(number);
        (host.power, host.sends, host.hears) = (Power::On, true, true);
        if host.has_left {
            self.join(number);
        }
    }

    /// The nodes whose host is destroyed, or has left.
    pub fn former_nodes(&self) -> Vec<NodeId> {
        let is_former = |id: &NodeId| {
            let host = &self.hosts[&self.node_hosts[id]];
            host.power == Power::Destroyed || host.has_left || node_id(host.node) != *id
        };
        self.log.state.nodes().map(|(id, _)| id).filter(is_former).collect()
    }

    pub fn remove_node(&mut self, node: NodeId) {
        self.note(|| format!("node rm {node}"));
        let (state, host) = (&self.log.state, &self.hosts[&self.node_hosts[&node]]);
        let is_last_id = node_id(host.node) == node || state.node(node_id(host.node)).is_none();
        let specs = state.services().map(|(_, service)| service.spec.as_ref().unwrap().task.as_ref().unwrap());
        let is_mounted = specs.flat_map(v1::TaskSpec::named_volumes).any(|(_, volume)| volume.name == "data");
        let is_known = state.volume_copy("data", node).is_some() || (is_mounted && state.reported_volume("data", node).is_some());
        if let Some(volume) = host.volumes.get("data").filter(|_| is_last_id && !is_known) {
            self.data.lose_track_of_import(volume);
        }
        self.log.apply(vec![Op::RemoveNode(id_bytes(node))]);
        if is_last_id {
            self.lose_unclaimed_volumes(self.node_hosts[&node]);
        }
    }

    /// A host that is cut off goes on writing to them, which gives its slots no new right to them.
    fn lose_unclaimed_volumes(&mut self, number: u16) {
        for name in self.data.node_removed(&self.hosts[&number].volumes) {
            self.excuse_tasks(&name, |host, _| host == number);
        }
    }

    /// Upgrades a node. The managers come first.
    pub fn upgrade(&mut self, node: u16) {
        self.note(|| format!("node {node:x} is upgraded"));
        self.log.migrate();
        self.log.upgrade_node(node);
    }

    fn crash_containers(&mut self, number: u16, count: usize) {
        let host = self.hosts.get_mut(&number).unwrap();
        let mut running: Vec<_> = host.workers.values_mut().filter(|worker| worker.is_running()).collect();
        running.sort_by_cached_key(|_| self.random.below(1_000));
        running.into_iter().take(count).for_each(|worker| worker.exit(137, self.now_ms));
    }

    /// Now and then the directory of a volume does not survive that.
    fn power_off(&mut self, number: u16) {
        self.note(|| format!("h{number} loses power"));
        let host = self.hosts.get_mut(&number).unwrap();
        host.power_off(self.now_ms);
        let marked = host.volumes.iter_mut().filter(|(_, volume)| volume.is_marked());
        if let Some((name, volume)) = self.random.choose(marked).filter(|_| self.random.one_in(4)) {
            let (name, files) = (name.clone(), volume.files.take());
            (volume.is_lost, volume.generation) = (true, volume.generation + 1);
            files.into_iter().for_each(|files| self.data.discard(files.id));
            self.data.redirect(&name, &[], None);
            self.note(|| format!("h{number} loses the directory of {name}"));
        }
    }

    /// The managers are lost, and the last backup is restored. Hosts that it does not know join again at once.
    fn restore(&mut self) {
        let Some((state, data)) = self.backup.clone() else { return };
        self.note(|| "restore".to_owned());
        super::workloads::VOLUMES.into_iter().for_each(|name| self.lose_unmounted_files(name));
        let changed = self.data.restored(&data);
        for name in &changed {
            self.excuse_tasks(name, |_, _| true);
            self.hosts.values_mut().filter_map(|host| host.volumes.get_mut(name)).for_each(|volume| volume.is_given_up = false);
        }
        self.hosts.values_mut().flat_map(|host| host.workers.values_mut()).for_each(|worker| worker.is_abandoned = true);
        self.hosts.values_mut().for_each(Host::end_session);
        self.log.restore(&state);
        self.note_records();
        self.delayed.clear();
        self.moves.clear();
        self.checker = Default::default();
        self.change_leader();
        for number in self.hosts.keys().copied().collect::<Vec<_>>() {
            let host = &self.hosts[&number];
            if host.is_connected() && self.log.state.node(node_id(host.node)).is_none() {
                self.join(number);
            } else if self.log.state.node(node_id(host.node)).is_none() {
                self.lose_unclaimed_volumes(number);
            }
        }
    }
}
