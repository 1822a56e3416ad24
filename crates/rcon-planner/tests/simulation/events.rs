//! What users and the environment do to the simulated cluster.

use rcon_proto::{
    convert::id_bytes,
    v1::{self, Availability, ServiceChange, op::Op},
};

use super::world::World;
use crate::harness::{log::node_id, specs::Spec};

impl World {
    pub fn random_event(&mut self) {
        let node = self.random.pick(&self.agents.keys().copied().collect::<Vec<_>>());
        match self.random.below(200) {
            0..16 => self.command(),
            16..22 => self.crash_containers(node, 1),
            22 => self.crash_containers(node, usize::MAX),
            23..25 => {
                self.partitioned.entry(node).or_insert(self.log.now_ms);
            }
            25..31 => {
                self.partitioned.remove(&node);
            }
            31..37 => {
                let availability =
                    self.random.pick(&[Availability::Active, Availability::Active, Availability::Pause, Availability::Drain]);
                self.log.edit_node(node, |node| node.set_availability(availability));
            }
            37..40 => {
                let zone = self.random.pick(&["east", "west", "none"]);
                self.log.edit_node(node, |node| node.labels = [("zone".to_owned(), zone.to_owned())].into());
            }
            40..42 => self.log.change_leader(),
            42 => self.replace_node(node),
            _ => {}
        }
    }

    fn command(&mut self) {
        let position = self.random.below(self.checker.most_replicas.len() as u64) as usize;
        let (name, most) = self.checker.most_replicas.iter().nth(position).unwrap();
        let service = self.log.service(name);
        let spec = Spec(service.spec.clone().unwrap());
        let (change, spec) = match (self.random.below(10), service.previous_spec.clone()) {
            (0, Some(previous)) => (ServiceChange::Rollback, Spec(previous)),
            (1, _) => (ServiceChange::Rebalance, spec),
            (2..5, _) => (ServiceChange::Update, spec.with(|spec| spec.replicas = spec.replicas.map(|_| self.random.below(most + 4)))),
            (5, _) => (ServiceChange::Update, spec.placement(|placement| placement.platforms = vec!["linux/amd64".into()])),
            _ => (ServiceChange::Update, spec.image(self.random.pick(&["v1", "v2", "v3", "v4", "missing", "crash", "batch", "unhealthy"]))),
        };
        self.log.change(change, spec.into());
    }

    fn crash_containers(&mut self, node: u16, count: usize) {
        let agent = self.agents.get_mut(&node).unwrap();
        let mut ids: Vec<_> = agent.containers.keys().copied().collect();
        ids.sort_by_cached_key(|_| self.random.below(1_000));
        ids.into_iter().take(count).for_each(|id| agent.exit(id, 137));
    }

    /// A host is destroyed and removed. Another joins, and the operator restores the volumes there.
    fn replace_node(&mut self, old: u16) {
        let new = self.agents.keys().max().unwrap() + 1;
        self.agents.remove(&old);
        self.partitioned.remove(&old);
        self.add_node(new);
        let service = self.log.state.service_by_name("db").unwrap();
        let slots = self.log.state.pins(service).filter(|(_, node)| *node == node_id(old));
        let moves =
            slots.map(|(slot, _)| Op::PinSlot(v1::SlotPin { service_id: id_bytes(service), slot, node_id: id_bytes(node_id(new)) }));
        self.log.apply(std::iter::once(Op::RemoveNode(id_bytes(node_id(old)))).chain(moves).collect());
        self.checker.volumes.retain(|_, node| *node != old);
    }
}
