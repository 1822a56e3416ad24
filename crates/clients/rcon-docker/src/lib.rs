//! The Docker Engine API, on unix sockets.
//!
//! In: HTTP requests of Docker's clients. Out: calls to [`rcon_operations::Operations`] and to the cluster's control API, and their results
//! in Docker's shapes. Conversions are pure functions of `rcon-compat`; this crate routes, streams and chooses status codes.

mod api;
mod build;
mod cluster;
mod containers;
#[cfg(fuzzing)]
pub mod fuzzing;
mod http;
mod images;
pub mod limits;
mod networks;
mod read_only;
mod router;
mod server;
mod swarm;
mod system;
mod unsupported;
mod volumes;

pub use api::{Access, Api};
pub use server::serve;
