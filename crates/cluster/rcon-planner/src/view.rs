//! A service as `service ls` and commands that wait see it.

use rcon_proto::v1;
use rcon_state::State;

use crate::{counts::count_tasks, dependencies};

/// Fills `service` and the counting fields of a view, and leaves `network_names` empty.
#[must_use]
pub fn view(state: &State, service: &v1::Service) -> v1::ServiceView {
    count_tasks(state, service, dependencies::service_waiting_reason(state, service))
}
