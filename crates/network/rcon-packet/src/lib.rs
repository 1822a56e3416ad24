//! Frames as values: parsing, segmenting, merging, checksums, VXLAN, flow queueing, and the tunnel's control protocol.
//!
//! Bytes come in, bytes and decisions go out. Nothing here reads a clock, a file, a socket or the environment, nothing is
//! `unsafe`, and no input makes it panic: what cannot be understood is refused with a reason, or passed on untouched.

pub mod announce;
pub mod checksum;
pub mod control;
pub mod echo;
pub mod ecn;
pub mod flow;
pub mod fragment;
pub mod frame;
pub mod icmp;
pub mod lookup;
pub mod merge;
pub mod probe;
pub mod queue;
pub mod segment;
pub mod virtio;
pub mod vxlan;
pub mod wireguard;
