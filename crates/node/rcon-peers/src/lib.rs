//! Calls between the nodes of a cluster: cached connections, image blobs, volume moves, and reconnection to nodes that are down.
//!
//! In: the list of members. Out: gRPC calls on 2377/tcp, all through [`client::Peers`].

pub mod blobs;
mod cache;
pub mod client;
mod dial;
mod limits;
pub mod proxy;
pub mod recall;
pub mod reverse;
pub mod volumes;
