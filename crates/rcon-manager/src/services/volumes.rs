//! Slots that are pinned to a node by a local volume follow it when it moves.

use rcon_compat::task_template::local_volumes;
use rcon_proto::{convert, v1};
use rcon_state::State;
use rcon_types::{Failure, NodeId, TemplateId};

use crate::{control_service::find_node, shared::Shared};

pub(super) async fn moved(shared: &Shared, request: &v1::VolumeMovedRequest) -> Result<v1::VolumeMovedResponse, Failure> {
    let state = shared.replica.read().await?;
    let (from, to) = (find_node(shared, &state, &request.from_node)?, find_node(shared, &state, &request.to_node)?);
    shared.replica.propose_in_batches(repin(&state, &request.volume, from, to), &state).await?;
    Ok(v1::VolumeMovedResponse {})
}

fn repin(state: &State, volume: &str, from: NodeId, to: NodeId) -> Vec<v1::op::Op> {
    let mut ops = Vec::new();
    for (id, service) in state.services() {
        let template = TemplateId::from_slice(&service.template_id).ok().and_then(|id| state.template(id));
        let Some((template, node)) = template.zip(state.node(from)) else { continue };
        for (slot, _) in state.pins(id).filter(|(slot, pinned)| *pinned == from && uses(template, *slot, node, volume)) {
            ops.push(v1::op::Op::PinSlot(v1::SlotPin { service_id: service.id.clone(), slot, node_id: convert::id_bytes(to) }));
        }
    }
    ops
}

/// Whether the tasks of a slot mount a volume. Its name may depend on the slot.
fn uses(template: &v1::Template, slot: u64, node: &v1::Node, volume: &str) -> bool {
    let task = v1::Task { service_id: template.service_id.clone(), slot, node_id: node.id.clone(), ..v1::Task::default() };
    local_volumes(template, &task, node).iter().any(|name| name == volume)
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::{Fixture, service_spec};

    #[test]
    fn only_the_slot_that_mounts_the_volume_follows_it() {
        let mut fixture = Fixture::new();
        let [from, to] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
        let mut spec = service_spec("db", &[], None);
        let source = Some(v1::mount::Source::Volume(v1::VolumeMount { name: "data-{{.Task.Slot}}".to_owned(), ..Default::default() }));
        spec.task.as_mut().unwrap().container.as_mut().unwrap().mounts =
            vec![v1::Mount { target: "/data".to_owned(), source, read_only: false }];
        let service = fixture.create_service(spec);
        fixture.run_task(service, 1, from);
        fixture.run_task(service, 2, from);
        fixture.apply(repin(&fixture.state, "data-2", from, to));
        assert_eq!(fixture.state.pins(service).collect::<Vec<_>>(), [(1, from), (2, to)]);
    }
}
