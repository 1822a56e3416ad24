//! What every node runs: it wires the crates below it, runs the node's [`tasks`] and standby volumes, and serves the local API.
//!
//! In: assignments of the cluster, and requests of this host's users. Out: containers, networks and reports. The agent decides nothing for
//! the cluster and knows neither Raft nor the replicated state: it speaks to managers, also to one in its own process, only through
//! `proto/` ([`rcon_session::link`], [`rcon_membership::cluster_side`]).

mod agent;
mod api;
pub mod data;
mod limits;
mod standby;
pub mod tasks;

pub use agent::{Agent, AgentOptions};
pub use api::{NodeContainersService, NodeVolumesService, StandbyService};
