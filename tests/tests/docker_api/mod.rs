//! The Docker Engine API, used by Docker's own clients and compared with a real Engine.

mod comparison;
mod containers;
mod differential;
mod reasons;
mod redaction;
mod resources;
mod sockets;
mod swarm;
