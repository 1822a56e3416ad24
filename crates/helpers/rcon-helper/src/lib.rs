//! What the processes beside the agent have in common: a control socket, one start at a time, and sockets that go to a successor.
//!
//! Each serves a unix socket in the run directory; whoever answers there is the running one. A successor is simply started: it takes the
//! sockets of the one that runs, serves them, takes the place of the control socket, and only then tells its predecessor to stop. So nobody
//! who speaks to either notices that a program was replaced.

mod confine;
pub mod control;
pub mod handover;
mod starting;

use rustix::process::{Resource, getrlimit, setrlimit};

pub use confine::{Allowed, NOBODY, confine};
pub use starting::Starting;

/// Allows this process as many descriptors as it may have without asking for a privilege.
pub fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "could not raise the open file limit");
    }
}
