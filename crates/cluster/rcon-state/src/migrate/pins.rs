//! Pins, which bound a slot to a node before there were claims. Only old entries make them, and the leader replaces them by claims.

use std::collections::BTreeSet;

use rcon_proto::{convert, v1};
use rcon_types::{NodeId, ServiceId};

use crate::{
    State,
    apply::{Halt, Transition},
    error::Refusal,
    workloads::TaskIds,
};

impl State {
    /// The node that has the local volumes of a slot.
    #[must_use]
    pub fn pin(&self, service: ServiceId, slot: u64) -> Option<NodeId> {
        self.workloads.pins.get(&(service, slot)).copied()
    }

    /// The pinned slots of a service, with their nodes.
    pub fn pins(&self, service: ServiceId) -> impl Iterator<Item = (u64, NodeId)> + '_ {
        self.workloads.pins.range((service, 0)..=(service, u64::MAX)).map(|((_, slot), node)| (*slot, *node))
    }

    /// All pinned slots, by service. The leader replaces them by claims.
    pub fn all_pins(&self) -> impl Iterator<Item = (ServiceId, u64, NodeId)> + '_ {
        self.workloads.pins.iter().map(|((service, slot), node)| (*service, *slot, *node))
    }
}

impl Transition {
    pub(crate) fn pin_slot(&mut self, pin: &v1::SlotPin) -> Result<(), Halt> {
        let service: ServiceId = convert::id("service_id", &pin.service_id)?;
        if self.state.service(service).is_none() {
            return Ok(());
        }
        if pin.node_id.is_empty() {
            self.state.workloads.pins.remove(&(service, pin.slot));
        } else {
            let node: NodeId = convert::id("node_id", &pin.node_id)?;
            self.state.workloads.pins.insert((service, pin.slot), node);
        }
        self.pins_changed(service);
        Ok(())
    }

    /// The leader's first plan after an upgrade replaces pins by claims on the volumes that their service names. A change that takes
    /// one of those names away has to come after it, and managers retry a conflict.
    pub(crate) fn check_pins_migrated(&self, id: ServiceId, next: Option<&v1::ServiceSpec>) -> Result<(), Refusal> {
        let has_pins = self.state.has_copy_ids() && self.state.pins(id).next().is_some();
        let Some(spec) = self.state.service(id).filter(|_| has_pins).and_then(|service| service.spec.as_ref()) else { return Ok(()) };
        let kept: Vec<_> = next.into_iter().flat_map(|next| &next.task).flat_map(v1::TaskSpec::local_volumes).collect();
        if spec.task.iter().flat_map(v1::TaskSpec::local_volumes).all(|name| kept.contains(&name)) {
            return Ok(());
        }
        let message = format!("the cluster was upgraded, and is still recording the volumes of service `{}`", spec.name);
        Err(Refusal::conflict(message).hint("try again"))
    }

    pub(crate) fn unpin_all(&mut self, id: ServiceId) {
        for (slot, _) in self.state.pins(id).collect::<Vec<_>>() {
            self.state.workloads.pins.remove(&(id, slot));
        }
    }

    /// A rejected task has left no data, so the pin that it made need not keep its slot on a node that cannot run it.
    pub(crate) fn unpin_unused(&mut self, task: &v1::Task) -> Result<(), Halt> {
        if task.pinned_slot {
            let service = TaskIds::of(task)?.service;
            self.state.workloads.pins.remove(&(service, task.slot));
            self.pins_changed(service);
        }
        Ok(())
    }

    /// Removes the pins that claims replace, and returns their services. `None`, and nothing changes, unless all of them exist.
    pub(crate) fn remove_migrated_pins(&mut self, migrated: &[v1::SlotPin]) -> Result<Option<BTreeSet<ServiceId>>, Halt> {
        let mut pins: Vec<(ServiceId, u64)> = Vec::new();
        for pin in migrated {
            let service = convert::id("pin.service_id", &pin.service_id)?;
            if self.state.pin(service, pin.slot) != Some(convert::id("pin.node_id", &pin.node_id)?) {
                return Ok(None);
            }
            pins.push((service, pin.slot));
        }
        for pin in &pins {
            self.state.workloads.pins.remove(pin);
        }
        Ok(Some(pins.into_iter().map(|(service, _)| service).collect()))
    }

    /// Gives the service a new version: the leader then decides about all its slots again.
    pub(crate) fn pins_changed(&mut self, id: ServiceId) {
        if let Some(service) = self.state.service(id).cloned() {
            let status = service.status.clone();
            self.write_status(id, service, status);
        }
    }
}
