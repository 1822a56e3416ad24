//! What managers, nodes and clients must agree on about the certificates of routes: limits, names and wording.

use std::fmt;

use crate::v1;

/// The container label of a job with the path of the certificate that it writes.
pub const FILE_LABEL: &str = "rcon.certificate.file";
/// The most bytes of a user's chain, and of the key.
pub const MAX_PEM_BYTES: usize = 64 << 10;
/// The most certificates in one `NodeSession.GetCertificates`.
pub const KEYS_PER_REQUEST: usize = 16;
/// The longest name, which is that of a host (RFC 1035).
const MAX_NAME: usize = 253;

/// Checks the name of a certificate.
///
/// # Errors
/// The rule, for people.
pub fn check_name(name: &str) -> Result<(), String> {
    crate::secrets::check_safe_name("certificate", name, MAX_NAME)
}

impl v1::Template {
    /// The file that the node hands to the managers when a task of this job has exited with 0.
    #[must_use]
    pub fn certificate_file(&self) -> Option<&str> {
        self.task.as_ref().filter(|_| self.mode().is_job())?.container.as_ref()?.labels.get(FILE_LABEL).map(String::as_str)
    }
}

impl v1::CertificateState {
    /// As in tables, JSON and metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Valid => "valid",
            Self::Failed => "failed",
            Self::Expired => "expired",
        }
    }
}

impl v1::CertificateSource {
    /// As in tables, JSON and metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Acme => "acme",
            Self::User => "user",
        }
    }
}

impl v1::CertificateProblemKind {
    /// As in JSON and metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::NoEmail => "no-email",
            Self::Dns => "dns",
            Self::OtherServer => "other-server",
            Self::PortClosed => "port-closed",
            Self::RateLimited => "rate-limited",
            Self::CaUnavailable => "ca-unavailable",
            Self::Refused => "refused",
            Self::Expiry => "expiry",
        }
    }
}

impl v1::CertificateProblem {
    /// A problem with its remedy.
    #[must_use]
    pub fn new(kind: v1::CertificateProblemKind, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { kind: kind.into(), message: message.into(), hint: hint.into() }
    }
}

impl fmt::Debug for v1::AcmeOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeOrder").field("started_ms", &self.started_ms).field("url", &self.url).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::AcmeAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeAccount").field("directory", &self.directory).field("url", &self.url).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::CreateCertificateRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreateCertificateRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::CertificateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateKey").field("id", &self.id).field("version", &self.version).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::StoreCertificateRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreCertificateRequest").field("task_id", &self.task_id).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_private_key_is_in_debug_output() {
        let key = "5ecret5ecret";
        let order = v1::AcmeOrder { key_pkcs8: key.into(), ..Default::default() };
        let messages = (
            v1::Certificate { order: Some(order), ..Default::default() },
            v1::AcmeAccount { key_pkcs8: key.into(), ..Default::default() },
            v1::CreateCertificateRequest { chain_pem: key.into(), key_pem: key.into(), ..Default::default() },
            v1::StoreCertificateRequest { pem: key.into(), ..Default::default() },
            v1::CertificateKey { pem: key.into(), ..Default::default() },
        );
        assert!(!format!("{messages:?}").contains(key));
    }
}
