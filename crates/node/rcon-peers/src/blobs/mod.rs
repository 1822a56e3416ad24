//! Images between the nodes of a cluster: whoever lacks a blob asks the others before a registry, and a registry sends it once for all.
//!
//! [`ClusterImages`] asks, [`BlobsService`] answers on 2377/tcp. Which nodes there are is a manager's answer, kept for a moment ([`rcon_membership::members`]).
//! For each digest one node is in charge, the same by everybody's reckoning ([`claims`]): it says who brings the blob, and the others wait.
//! A pull asks a bounded number of nodes ([`candidates`]), and the others only for an image that is found nowhere else.
//! [`ImageCopies`] keeps the images of services on more than one node.

mod candidates;
mod claims;
mod cluster_images;
mod copies;
mod service;

pub use cluster_images::ClusterImages;
pub use copies::ImageCopies;
pub use service::BlobsService;
