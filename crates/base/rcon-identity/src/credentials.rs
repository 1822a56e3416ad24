//! A node's TLS credentials in the form in which `rcond` passes them to its helper processes.

use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

use crate::{CertificateChain, Identity, IdentityError, Membership, NodeKey, RootBundle};

/// A node's private key, certificate and roots, as PEM; see [`Identity::credentials`].
///
/// The key is not encrypted: send this only over a root-only control socket, and never write it to disk.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    key: String,
    certificate: String,
    roots: String,
}

impl Credentials {
    pub(crate) fn new(key: &NodeKey, certificate: &CertificateChain, roots: &RootBundle) -> Self {
        Self { key: key.to_pem().to_string(), certificate: certificate.to_pem(), roots: roots.to_pem() }
    }

    /// The identity that they describe.
    ///
    /// # Errors
    /// When a part cannot be parsed, or the parts do not belong together.
    pub fn identity(&self) -> Result<Identity, IdentityError> {
        Identity::new(Membership {
            key: NodeKey::from_pem(&self.key)?,
            certificate: CertificateChain::from_pem(&self.certificate)?,
            roots: RootBundle::from_pem(&self.roots)?,
        })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(redacted)")
    }
}

impl Drop for Credentials {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}
