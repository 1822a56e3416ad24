//! What `rcond relay` is told: the ports of this host to hold, and where to send what nftables cannot redirect.
//!
//! The words are JSON, one a line, over a unix socket: a [`RelayRequest`], then a [`RelayReply`].

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use rcon_types::Protocol;
use serde::{Deserialize, Serialize};

use crate::published::PublishedPort;

/// The socket's file below the run directory.
pub const SOCKET_FILE: &str = "relay.sock";

/// A port that nobody else on this host is to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeldPort {
    /// Of what; there are no sockets for SCTP on most hosts, and none is held.
    pub protocol: Protocol,
    /// Where; none: all addresses of both families. An unspecified one means all of its family.
    pub address: Option<IpAddr>,
    /// Its number.
    pub port: u16,
    /// Where to send what comes by IPv6; none: nowhere.
    pub door: Option<SocketAddr>,
}

/// What `rcond` asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RelayRequest {
    /// Hold these ports and no others from now on.
    Hold(BTreeSet<HeldPort>),
    /// Hand all sockets over: a successor asks, and gets them instead of a reply.
    HandOver,
}

/// What `rcond relay` says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RelayReply {
    /// The ports that it does not hold.
    pub refused: Vec<Refused>,
}

/// A port that cannot be held.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Refused {
    /// Which.
    pub port: HeldPort,
    /// Whether somebody else has it; else it is nobody's to have.
    pub busy: bool,
    /// What the kernel said.
    pub why: String,
}

impl From<&PublishedPort> for HeldPort {
    fn from(port: &PublishedPort) -> Self {
        Self { protocol: port.protocol, address: port.address, port: port.port, door: port.needs_relay().then(|| port.door()) }
    }
}
