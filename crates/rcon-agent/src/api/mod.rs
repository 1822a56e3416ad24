//! The local API: what `rconctl` asks over the unix socket. Each service is thin: it parses, calls the agent's parts and prints views.

mod containers;
mod events;
mod files;
mod host_networks;
mod images;
mod node_volumes;
mod streams;
mod swarm;
mod system;
mod transfers;
mod usage;
mod volumes;

pub use containers::ContainersService;
pub use files::FilesService;
pub use host_networks::HostNetworksService;
pub use images::ImagesService;
pub use node_volumes::NodeVolumesService;
pub use swarm::SwarmService;
pub use system::{SetLogFilter, SystemService};
pub use usage::DiskUsageService;
pub use volumes::VolumesService;
