//! The encrypted datapath: Ethernet frames from TAPs, VXLAN inside WireGuard, UDP to the other nodes, and back.
//!
//! `rcond tunnel` calls [`run`]. What comes in over the control socket ([`rcon_packet::control`]) are whole tables; they are
//! kept in a file, so that a tunnel that starts again needs nobody. Plain threads, blocking calls, no tokio. No code path
//! sends an inner frame that is not sealed: without a session a frame is queued for the handshake or dropped and counted.
//!
//! ```text
//! TAP --transmit--> queue by flow (backlog), cut, VXLAN (outgoing), seal (sealed) --port--> the other nodes
//! TAP <--writev---- merge, check, open (receive) <----------------------------------port---
//! ```
//!
//! Both ways, each peer's packets wait in a `lane` of their own.
//!
//! The kernel copies each byte four times more than on a plain overlay, twice into pages that it may zero first. That is only about an eighth of
//! a stream's CPU time, so io_uring, zero-copy sends and packet rings gain less than a tenth. The cipher and the network stack's work per send and
//! per acknowledgement cost more.

mod backlog;
mod confine;
mod congestion;
mod control_server;
mod counters;
mod datapath;
mod error;
mod exchange;
mod forwarding;
#[cfg(fuzzing)]
pub mod fuzzing;
mod handover;
mod identity;
mod lane;
mod limits;
mod namespace;
mod options;
mod outgoing;
mod path;
mod peer;
mod port;
mod receive;
mod scheduling;
mod sealed;
mod shared;
mod state_file;
mod steering;
mod tap;
mod threads;
mod timers;
mod transmit;
mod tunnel;
mod wg_socket;

pub use confine::confine;
pub use error::TunnelError;
pub use options::Options;
pub use tunnel::Tunnel;

use std::time::Duration;

use nix::sys::{
    prctl,
    signal::{SigSet, SigmaskHow, Signal, pthread_sigmask},
    signalfd::{SfdFlags, SignalFd},
};
use rcon_udp as udp;

/// Runs the tunnel until it is told to stop (SIGTERM, SIGINT, [`Stop`](rcon_packet::control::Command::Stop)) or has handed over.
///
/// If a tunnel already serves the control socket, its descriptors are taken over and it ends. Call it before any other thread is
/// started, since it takes those signals away from all.
///
/// # Errors
/// When the control socket cannot be had, or a thread of the datapath failed.
pub fn run(options: Options) -> Result<(), TunnelError> {
    let failed = |errno: nix::Error| TunnelError::Thread { operation: "listen for signals", source: errno.into() };
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGTERM);
    signals.add(Signal::SIGINT);
    pthread_sigmask(SigmaskHow::SIG_BLOCK, Some(&signals), None).map_err(failed)?;
    let signal = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC).map_err(failed)?;
    // Each queue of each TAP is an open file.
    rcon_helper::raise_descriptor_limit();
    // Buffers are large and mostly untouched; with transparent huge pages each would be resident from its first frame on.
    if let Err(error) = prctl::set_thp_disable(true) {
        tracing::debug!(%error, "transparent huge pages stay on");
    }
    let tunnel = Tunnel::start(options)?;
    while threads::wait_readable([&signal, tunnel.over()], Duration::from_secs(3600)) == [false, false] {}
    tunnel.stop()
}
