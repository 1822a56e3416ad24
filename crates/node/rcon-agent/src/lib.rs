//! The shell of a node: a session with a manager, a ledger on disk, one reconcile loop, and the local API.
//!
//! In flow assignments of the cluster and requests of this host's users; out flow containers (by `rcon-engine`), networks (by
//! `rcon-net`) and reports. The agent decides nothing for the cluster and knows neither Raft nor the replicated state: it speaks to
//! managers, also to one in its own process, through `proto/` alone ([`link`], [`cluster_side`]).

mod agent;
mod api;
mod cluster;
mod disk_use;
mod events;
mod file;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod host;
pub mod limits;
mod network;
mod observe;
pub mod operations;
mod peers;
pub mod session;
mod standby;
pub mod tasks;

pub use agent::{Agent, AgentOptions};
pub use api::{NodeContainersService, NodeVolumesService, StandbyService};
pub use cluster::{
    cluster_side::{self, ClusterSide, Entry, Founded},
    recall::RecallService,
    settings::{self, NodeSettings},
};
pub use network::{lingering, local::BridgeMtu, ports::holder_of_port};
pub use observe::{doctor::DiagnosisService, figures::sample_metrics};
pub use operations::{ImageCollection, Operations, SetLogFilter};
pub use peers::blobs::BlobsService;
pub use session::{
    address, ledger,
    link::{self, LocalManager},
};
