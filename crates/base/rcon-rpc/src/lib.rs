//! gRPC for rcon: generated stubs, authenticated channels and servers, deadlines, and how a failure crosses the wire.
//!
//! Three ways to be called, one set of handlers: mutual TLS on TCP ([`serve`], [`connect`]), the unix socket of this host
//! ([`serve_unix`], [`connect_unix`]), and memory, between two parts of one process ([`in_process`]). A handler asks
//! [`caller`] who is there. What a caller may do is not decided here.
//!
//! Only this crate depends on tonic; others use it as `rcon_rpc::tonic`.

pub mod address;
mod address_set;
pub mod batches;
pub mod caller;
pub mod channel;
mod client_check;
mod custom;
pub mod deadline;
mod dial;
pub mod forward;
pub mod http_proxy;
mod in_process;
mod incoming;
pub mod limits;
mod local_server;
mod member_probe;
mod named;
mod places;
pub mod probe_network;
mod race;
pub mod server;
mod service;
pub mod status;
mod stub;
mod transports;

/// The generated clients and servers.
#[allow(missing_docs, clippy::all)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/rcon.v1.rs"));
}

pub use address::Address;
pub use address_set::{AddressSet, connect_any};
pub use caller::{Caller, caller, remote_address, renewing_caller};
pub use channel::{Channel, Keepalive, connect, connect_joining, connect_unix, connect_with};
pub use custom::{Authenticated, Dialer, connect_custom};
pub use dial::{ConnectError, first_to_answer, resolve};
pub use in_process::in_process;
pub use local_server::{LocalSocket, serve_listener, serve_unix};
pub use member_probe::probe_member;
pub use named::Named;
pub use race::Race;
pub use server::{ServeError, serve, serve_also};
pub use status::{failure_to_status, status_to_failure};
pub use tonic::{self, service::Routes};
pub use transports::{ByteStream, connect_stream, probe, probe_greeting};

/// The standard port of the cluster: all control, Raft, the authority and blobs.
pub const DEFAULT_PORT: u16 = 2377;
