//! Why a subnet or an address cannot be had.

use std::net::IpAddr;

use ipnet::IpNet;
use rcon_types::{Failure, FailureKind, MacAddr, failure::Reason};
use thiserror::Error;

/// The `by` of [`IpamError::InUse`] where an interface has the address.
pub(super) const BY_GATEWAY: &str = "in use by the gateway";
pub(super) const BY_CONTAINER: &str = "in use by another container";

/// A refusal, with what is in the way.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum IpamError {
    /// No room for a gateway and a container.
    #[error("subnet {0} is too small: it has no room for a gateway and a container")]
    TooSmall(IpNet),
    /// Loopback, multicast and the like.
    #[error("subnet {0} cannot be used: it is loopback, multicast or link-local")]
    NotForHosts(IpNet),
    /// Somebody else has these addresses.
    #[error("subnet {prefix} overlaps with {other}, which is {by}")]
    Overlaps {
        /// What was asked for.
        prefix: IpNet,
        /// What is there.
        other: IpNet,
        /// Whose that is, in words.
        by: String,
    },
    /// Every pool overlaps with something.
    #[error("no address pool is free on this host: 172.17 to 172.31 and 192.168 all overlap with other networks or routes")]
    NoSubnet,
    /// An address that lies elsewhere, or names the network itself.
    #[error("{what} {address} is not a host address in {prefix}")]
    Outside {
        /// Gateway, range or reserved address.
        what: &'static str,
        /// Which.
        address: IpAddr,
        /// Where it should be.
        prefix: IpNet,
    },
    /// One address for two purposes.
    #[error("address {0} is reserved twice")]
    ReservedTwice(IpAddr),
    /// Asked for, and in no subnet of the network.
    #[error("address {0} is in no subnet of the network")]
    InNoSubnet(IpAddr),
    /// Asked for, and the gateway's, reserved, or another container's.
    #[error("address {address} is {by}")]
    InUse {
        /// Which.
        address: IpAddr,
        /// Whose, in words.
        by: &'static str,
    },
    /// Two containers of one network cannot have one Ethernet address.
    #[error("MAC address {0} is in use by another container")]
    MacInUse(MacAddr),
    /// Nothing is left.
    #[error("the network has no free address left")]
    Exhausted,
}

impl IpamError {
    /// The refusal as a failure of this kind, with its reason.
    #[must_use]
    pub fn failure(&self, kind: FailureKind) -> Failure {
        let reason = match self {
            Self::Overlaps { .. } => Some(Reason::SubnetOverlap),
            Self::InUse { by: BY_GATEWAY | BY_CONTAINER, .. } | Self::MacInUse(_) => Some(Reason::AddressInUse),
            _ => None,
        };
        Failure { reason, ..Failure::from_error(kind, self) }
    }
}
