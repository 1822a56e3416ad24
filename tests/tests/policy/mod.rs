//! Network policy on real nodes. The test process is both the client and the server, on threads in the containers' network namespaces.

mod changes;
mod connections;
mod denials;
mod dns;
mod egress;
mod front_ends;
mod internal;
mod leaks;
mod matrix;
mod model;
mod probe;
mod prober;
pub mod servers;
mod setup;
mod stopped;
mod upstream;
