//! The manager: control service, node sessions, certificate authority and the leader's loops, over the replicated state.
//!
//! Requests flow in from people (`Control`, `Services`, `Stacks`), nodes (`NodeSession`, `CertificateAuthority`) and other managers (`SessionReports`); each is
//! authorised against the certificate **and** the state ([`authorise`]), validated in pure code, and becomes a transaction that
//! `rcon-raft` replicates. Applied changes flow out on the sessions of the nodes that they concern. A manager never touches the kernel of its
//! host: that is the agent's, which it meets only through `proto/`.

mod admission;
mod alerts;
pub mod assignments;
pub mod authorise;
mod authority;
mod backups;
mod ca_service;
mod certificates;
pub mod change;
mod cluster_read;
mod control_service;
mod encryption;
mod fanout;
#[cfg(test)]
mod fixture;
mod floating;
mod images;
mod ingress;
pub mod initial;
mod leader;
pub mod limits;
pub mod liveness;
mod manager;
mod mesh;
pub mod network_spec;
mod observe;
mod overlaps;
mod peer_client;
mod problems;
mod random;
mod reachability;
mod reached_addresses;
mod recovery;
mod relays;
mod replica;
mod replication;
mod reports;
mod repository;
mod rotation;
mod secrets;
mod services;
mod session_service;
mod sessions;
mod shared;
mod stacks;
mod task_reports;
mod throttle;
mod tokens;
mod transaction;
mod verdicts;
mod version;

pub use backups::{StoreBackup, manual_backup};
pub use initial::{Founded, Founding, initial_transaction};
pub use manager::Manager;
pub use observe::sample_metrics;
pub use recovery::{Restored, alone, from_repository, on_new_host, unpack};
pub use repository::RunDataTask;
pub use shared::ManagerGate;
