//! Ports that a container publishes on its host, and how Docker's flags say it.
//!
//! Text comes in ([`Publication::from_flag`] for `-p`, [`ContainerPort::from_expose_flag`] for `--expose`), values or a [`PortError`] in
//! Docker's words go out. Which port of the host is free is not known here.

mod flag;
mod range;
#[cfg(test)]
mod tests;

use std::{fmt, net::IpAddr, str::FromStr};

use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use range::PortRange;

/// What has ports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// Streams.
    #[default]
    Tcp,
    /// Datagrams.
    Udp,
    /// Messages in streams.
    Sctp,
}

/// A port inside a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ContainerPort {
    /// Never 0.
    pub port: u16,
    /// Of what.
    pub protocol: Protocol,
}

/// One port of a container, and where on its host it is to be reached.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Publication {
    /// The address of the host; none: whatever the host has for this, which is usually all of them. An unspecified one means all of its
    /// family.
    pub address: Option<IpAddr>,
    /// The host's ports to choose from; none: any that is free.
    pub host: Option<PortRange>,
    /// The port inside.
    pub container: ContainerPort,
}

/// Why a flag makes no sense.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PortError {
    /// A part of the long form without `=`.
    #[error("invalid publish opts format (should be name=value but got '{0}')")]
    Option(String),
    /// The host's address is none.
    #[error("invalid IP address: {0}")]
    Address(String),
    /// There is no port of the container.
    #[error("no port specified: {0}<empty>")]
    Empty(String),
    /// Neither a port nor a range of them.
    #[error("invalid containerPort: {0}")]
    Container(String),
    /// Neither a port nor a range of them.
    #[error("invalid hostPort: {0}")]
    Host(String),
    /// Several ports of the container, and another number of the host's.
    #[error("invalid ranges specified for container and host Ports: {container} and {host}")]
    Ranges {
        /// Inside.
        container: String,
        /// Outside.
        host: String,
    },
    /// Not one of the three.
    #[error("invalid proto: {0}")]
    Protocol(String),
    /// `--expose` takes ports of the container alone.
    #[error("invalid port format for --expose: {0}")]
    Expose(String),
}

impl Protocol {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];

    /// The word for it, which is nft's, too.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }

    /// Its number in an IP header (IANA, "Protocol Numbers").
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Tcp => 6,
            Self::Udp => 17,
            Self::Sctp => 132,
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Protocol {
    type Err = PortError;

    fn from_str(text: &str) -> Result<Self, PortError> {
        let known = Self::ALL.into_iter().find(|protocol| protocol.as_str().eq_ignore_ascii_case(text));
        known.ok_or_else(|| PortError::Protocol(text.to_owned()))
    }
}

impl fmt::Display for ContainerPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.port, self.protocol)
    }
}

/// `80/tcp`, or `80` for the same.
impl FromStr for ContainerPort {
    type Err = PortError;

    fn from_str(text: &str) -> Result<Self, PortError> {
        match Self::from_expose_flag(text)?[..] {
            [port] => Ok(port),
            _ => Err(PortError::Container(text.to_owned())),
        }
    }
}
