//! Whether a pending task is tied to one node.

use rcon_proto::v1;
use rcon_state::{Slot, State};
use rcon_types::{NodeId, ServiceId, TaskId};

use crate::spec::has_local_volumes;

pub(super) enum Binding {
    Free,
    /// A task of a global service.
    Node(NodeId),
    /// The slot's local volumes are there.
    Volume(NodeId),
    /// The volumes were moved, but a task that uses them may still run on the node they came from.
    Blocked {
        on: NodeId,
    },
}

pub(super) fn of(state: &State, template: &v1::Template, task: &v1::Task) -> Binding {
    if let Some(node) = task.node() {
        return Binding::Node(node);
    }
    let Some(service) = ServiceId::from_slice(&task.service_id).ok().filter(|_| has_local_volumes(template)) else { return Binding::Free };
    let with_volumes = predecessors(state, task).filter(|(_, old)| state.template_of(old).is_some_and(has_local_volumes));
    let users: Vec<NodeId> = with_volumes.filter_map(|(_, old)| old.node()).collect();
    let Some(pin) = state.pin(service, task.slot).or(users.last().copied()) else { return Binding::Free };
    users.into_iter().find(|node| *node != pin).map_or(Binding::Volume(pin), |on| Binding::Blocked { on })
}

/// The tasks in the slot of a pending task that are assigned and have not finished, oldest first.
pub(super) fn predecessors<'a>(state: &'a State, task: &v1::Task) -> impl Iterator<Item = (TaskId, &'a v1::Task)> + use<'a> {
    let (service, slot) = (ServiceId::from_slice(&task.service_id).ok(), Slot::of(task));
    service.into_iter().flat_map(move |service| state.tasks_of_slot(service, slot)).filter(|(_, old)| old.is_active())
}
