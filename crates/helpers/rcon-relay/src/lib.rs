//! The holder of a host's published ports: the `rcond relay` process.
//!
//! nftables leads published ports to their containers, and no byte of theirs comes here. But the kernel knows nothing of a port that is only
//! redirected, and would give it to the next process that asks: this one holds it. And nftables cannot redirect what is sent to `::1`, nor
//! IPv6 to a container that has none: that is taken here and sent on by IPv4, to a door that nftables redirects as any other port.
//!
//! In flows the set of ports from `rcond` ([`rcon_netplan::relay`]); out flow the ones that cannot be held. It runs on while `rcond` is away,
//! ends by itself some time after the last port is gone, and hands its sockets to a successor ([`rcon_helper::handover`]).

mod budget;
mod holder;
pub mod limits;
mod server;
mod sockets;
mod tcp;
mod udp;

pub use rcon_helper::StartError as RelayError;
pub use server::{Options, run, run_confined};
