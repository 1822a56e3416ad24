//! What managers, nodes and clients share about the encryption of overlays: who has chosen it, and who has confirmed it. Pure.

use std::net::IpAddr;

use rcon_types::{Failure, FailureKind};

use crate::{convert, v1};

/// The driver option.
const OPTION: &str = "encrypted";

impl v1::NetworkSpec {
    /// Whether it asks for encryption or declines it, so that no default applies.
    #[must_use]
    pub fn chooses_encryption(&self) -> bool {
        self.encrypted || self.options.contains_key(OPTION)
    }

    /// Sets both the field and the driver option.
    pub fn set_encrypted(&mut self, encrypted: bool) {
        self.encrypted = encrypted;
        self.options.insert(OPTION.to_owned(), if encrypted { "" } else { "false" }.to_owned());
    }
}

impl v1::Network {
    /// Whether it may carry cleartext that nobody asked for: it is plain although the cluster encrypts `by_default`, or a node has not
    /// confirmed its encryption.
    #[must_use]
    pub fn awaits_encryption(&self, by_default: bool) -> bool {
        self.pending_encryption.is_some() || (by_default && self.spec.as_ref().is_some_and(|spec| !spec.chooses_encryption()))
    }
}

impl v1::EncryptNetworkResponse {
    /// Checks that no node of the network was down.
    ///
    /// # Errors
    /// When one was, and so may still send cleartext.
    pub fn require_confirmed(&self) -> Result<(), Failure> {
        if self.down_nodes.is_empty() {
            return Ok(());
        }
        let (name, nodes) = (&self.name, self.down_nodes.join(", "));
        let message = format!("network `{name}` is encrypted, but these nodes are down and may still send cleartext: {nodes}");
        let hint = format!("when they are up, or removed with `rconctl node rm NODE`, run `rconctl network encrypt {name}`");
        Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
    }
}

/// A node's data address, unless it is private (RFC 1918, RFC 4193), shared (RFC 6598), link-local or a loopback address.
#[must_use]
pub fn public_address(data_address: &[u8]) -> Option<IpAddr> {
    let address = convert::ip("data_address", data_address).ok()??.to_canonical();
    let is_private = match address {
        IpAddr::V4(v4) => v4.is_private() || v4.is_link_local() || matches!(v4.octets(), [100, 64..=127, ..]),
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local(),
    };
    (!is_private && !address.is_loopback()).then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_shared_and_local_addresses_are_not_public() {
        let is_public = |text: &str| public_address(&convert::ip_bytes(text.parse::<IpAddr>().unwrap())).is_some();
        for text in ["10.0.0.1", "172.31.0.1", "192.168.0.1", "100.127.0.1", "169.254.0.1", "127.0.0.1", "fd00::1", "fe80::1", "::1"] {
            assert!(!is_public(text), "{text}");
        }
        for text in ["203.0.113.1", "172.32.0.1", "100.128.0.1", "2001:db8::1"] {
            assert!(is_public(text), "{text}");
        }
        assert_eq!(public_address(&[]), None);
    }
}
