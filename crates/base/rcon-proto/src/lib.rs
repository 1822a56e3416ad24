//! The messages of `proto/rcon/v1/`, and how they become the types of `rcon-types` and back.
//!
//! Bytes of foreign origin are parsed here once: `TryFrom` and the functions of [`convert`] refuse what cannot be an id,
//! an address or a prefix, so that later code never checks again. No gRPC here: the stubs are in `rcon-rpc`.

pub mod addresses;
pub mod alerts;
pub mod assignments;
pub mod backups;
pub mod batches;
pub mod binds;
pub mod certificates;
pub mod cluster_ports;
pub mod convert;
pub mod devices;
pub mod encryption;
pub mod fingerprint;
pub mod format;
pub mod heartbeat;
pub mod lease;
pub mod limits;
pub mod listening;
pub mod mounts;
pub mod network_dns;
pub mod pieces;
pub mod policy;
pub mod policy_support;
pub mod ports;
pub mod reachability;
mod redacted;
pub mod relays;
pub mod replication;
pub mod repository;
pub mod routes;
mod saved_service;
pub mod secrets;
pub mod seeds;
mod service_field;
pub mod services;
pub mod sidecars;
pub mod volumes;

/// The generated messages.
#[allow(missing_docs, clippy::all)]
pub mod v1 {
    pub use crate::saved_service::{SavedService, SavedServiceFields};

    include!(concat!(env!("OUT_DIR"), "/rcon.v1.rs"));
}

pub use bytes::Bytes;
pub use prost::Message;
