//! Everything that users can do with this host's containers, images, volumes and networks.
//!
//! In: protobuf messages. Out: protobuf messages, streams of them, and [`Failure`]s. Every front end goes through [`Operations`], so
//! validation, locking and events are the same for all of them. Nothing here knows the transport.

mod archive;
pub(crate) mod backups;
mod build;
pub(crate) mod caretaker;
mod confinement;
mod containers;
mod events;
mod host_networks;
mod images;
mod life;
mod linked;
mod membership;
mod networks;
mod places;
mod ports;
mod shutdown;
pub(crate) mod starter;
mod stats;
mod streams;
mod system;
mod transfers;
mod usage;
mod view;
mod volumes;

use futures::stream::BoxStream;
use rcon_types::Failure;

pub use archive::Upload;
pub(crate) use archive::with_queue;
pub(crate) use build::BuildParts;
pub use build::{BuildFailure, BuildFailureCause, BuildSettings, Builds, Session, Source};
pub(crate) use containers::tasks::SERVICE_NAME_LABEL;
pub use containers::tasks::{TaskContainer, TaskRun};
pub use containers::{Containers, origin::Origin};
pub use host_networks::HostNetworks;
pub use images::{ImageCollection, Images};
pub use membership::MembershipStatus;
pub use networks::Networks;
pub use rcon_engine::{FileOwner, WaitCondition};
pub use shutdown::stop_containers;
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
