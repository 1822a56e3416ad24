//! Calls to the other nodes of the cluster.

pub mod blobs;
pub mod volumes;
