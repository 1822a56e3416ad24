//! The containers of a node that belong to no service.

use std::cmp::Reverse;

use rcon_compat::container::{is_up, ports, state_text};
use rcon_proto::v1;
use rcon_types::Failure;
use serde::Serialize;

use super::Message;
use crate::limits;

/// What one node has answered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Standalone {
    /// Those that restart come first, then those that run; the newest first within each.
    pub containers: Vec<Container>,
    /// How many more the node has.
    pub omitted: usize,
    /// Why its containers are unknown.
    pub error: String,
}

impl From<Result<Vec<v1::ContainerView>, Failure>> for Standalone {
    fn from(listed: Result<Vec<v1::ContainerView>, Failure>) -> Self {
        let mut views = match listed {
            Ok(views) => views,
            Err(failure) => return Self { error: Message::from(failure).text, ..Self::default() },
        };
        views.sort_by_key(|view| (view.state() != v1::ContainerState::Restarting, !is_up(view), Reverse(view.created_ms)));
        Self {
            containers: views.iter().take(limits::STANDALONE_CONTAINERS).map(Container::from).collect(),
            omitted: views.len().saturating_sub(limits::STANDALONE_CONTAINERS),
            error: String::new(),
        }
    }
}

/// A container, running or not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    pub id: String,
    pub name: String,
    pub image: String,
    /// As `State.Status` of `inspect`.
    pub state: &'static str,
    /// `starting`, `healthy` or `unhealthy`; empty without a health check.
    pub health: String,
    /// When it was last created, started or ended.
    pub since_ms: u64,
    pub exit_code: i32,
    /// By its restart policy, since somebody started it.
    pub restarts: u32,
    pub ports: String,
}

impl From<&v1::ContainerView> for Container {
    fn from(view: &v1::ContainerView) -> Self {
        let life = view.life.as_ref();
        Self {
            id: view.id.clone(),
            name: view.name.clone(),
            image: view.image.clone(),
            state: state_text(view.state),
            health: life.and_then(|life| life.health.as_ref()).map(|health| health.status.clone()).unwrap_or_default(),
            since_ms: view.created_ms.max(view.started_ms).max(view.finished_ms),
            exit_code: view.exit_code,
            restarts: life.map_or(0, |life| life.restarts),
            ports: if is_up(view) { ports::text(&ports::reached(view)) } else { String::new() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarting_container_is_kept_when_the_list_is_cut() {
        let view = |state: v1::ContainerState| v1::ContainerView { state: state.into(), ..Default::default() };
        let mut views = vec![view(v1::ContainerState::Running); limits::STANDALONE_CONTAINERS];
        views.push(view(v1::ContainerState::Restarting));
        let listed = Standalone::from(Ok(views));
        assert_eq!((listed.containers[0].state, listed.containers.len(), listed.omitted), ("restarting", limits::STANDALONE_CONTAINERS, 1));
    }
}
