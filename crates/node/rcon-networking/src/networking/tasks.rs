//! The endpoints of tasks. The managers allocate and release them, so a node only looks them up in its ledger.

use rcon_proto::services::endpoint_id;
use rcon_types::{Failure, FailureKind, NetworkId, TaskId};

use super::{
    Guest, Joined, Networking,
    joining::{Door, Joining},
};
use crate::attachments::Requested;

impl Networking {
    /// Gives a task's container its endpoint on an overlay, which `requested` names by id.
    pub(super) async fn connect_task(&self, task: TaskId, guest: Guest<'_>, requested: &Requested) -> Result<Joined, Failure> {
        let unassigned = || {
            Failure::new(FailureKind::NotFound, format!("the task has no address on network `{}`", requested.network))
                .hint("`rconctl service update --force` replaces the service's tasks")
        };
        let id: NetworkId = requested.network.parse().map_err(|_| unassigned())?;
        let joining = Joining { guest, requested, endpoint_id: endpoint_id(task, id) };
        let name = self.network_of(&joining.endpoint_id.to_bytes()).ok_or_else(unassigned)?;
        let attached = self.keep(joining, Door { id, name, has_names: true }, |_| Ok(None))?;
        self.arrive(joining, &attached).await
    }

    /// The name of the assigned network that has this endpoint.
    fn network_of(&self, endpoint: &[u8]) -> Option<String> {
        let set = self.ledger.current();
        let assigned = set.networks.iter().find(|network| network.endpoints.iter().any(|other| other.id == endpoint))?;
        Some(assigned.network.as_ref()?.spec.as_ref()?.name.clone())
    }
}
