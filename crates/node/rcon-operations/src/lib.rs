//! Everything that users can do with this host's containers, images, volumes and networks.
//!
//! In: protobuf messages. Out: protobuf messages, streams of them, and [`Failure`]s. Every front end goes through [`Operations`], so
//! validation, locking and events are the same for all of them. Nothing here knows the transport.

mod archive;
pub mod backups;
mod build;
pub mod caretaker;
mod confinement;
mod containers;
mod events;
mod host_networks;
mod images;
mod life;
pub mod limits;
mod linked;
mod membership;
mod networks;
mod places;
mod ports;
mod shutdown;
pub mod starter;
mod stats;
mod streams;
mod system;
mod transfers;
mod usage;
mod view;
mod volumes;

use futures::stream::BoxStream;
use rcon_types::Failure;

pub use archive::{Upload, with_queue};
pub use build::{BuildFailure, BuildFailureCause, BuildParts, BuildSettings, Builds, Session, Source};
pub use containers::{
    Containers,
    origin::Origin,
    tasks::{Primary, SERVICE_NAME_LABEL, TaskContainer, TaskRun},
};
pub use host_networks::HostNetworks;
pub use images::{ImageCollection, Images};
pub use membership::MembershipStatus;
pub use networks::Networks;
pub use rcon_engine::{FileOwner, WaitCondition};
pub use shutdown::{interrupt_containers, stop_containers};
pub use system::{SetLogFilter, System};
pub use volumes::Volumes;

/// A stream of messages in either direction. A failure is its last item.
pub type Messages<T> = BoxStream<'static, Result<T, Failure>>;

/// The operations of one host. Clones share everything.
#[derive(Clone)]
pub struct Operations {
    /// Containers, their processes, streams and files.
    pub containers: Containers,
    /// Images, and transfers to and from registries.
    pub images: Images,
    /// Image builds and their cache.
    pub builds: Builds,
    /// Volumes of this host and, on a manager, of the other nodes.
    pub volumes: Volumes,
    /// Networks of this host and of the cluster.
    pub networks: Networks,
    /// Information on the host, its disk usage and its events.
    pub system: System,
}
