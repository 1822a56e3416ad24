//! How messages with secrets show themselves: without them. `build.rs` leaves their own `Debug` out.

use std::fmt;

use crate::v1;

impl fmt::Debug for v1::Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("id", &self.id)
            .field("version", &self.version)
            .field("epoch", &self.epoch)
            .field("feature_level", &self.feature_level)
            .field("root_certificates_pem", &self.root_certificates_pem)
            .field("certificate_life_s", &self.certificate_life_s)
            .field("is_locked", &!self.unlock_key.is_empty())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken")
            .field("id", &self.id)
            .field("role", &self.role)
            .field("expires_ms", &self.expires_ms)
            .field("uses_left", &self.uses_left)
            .field("standing", &self.standing)
            .finish_non_exhaustive()
    }
}

/// Writes nothing but the name of a message whose point is its secret.
macro_rules! names_alone {
    ($($message:ident),*) => {$(
        impl fmt::Debug for v1::$message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($message)).finish_non_exhaustive()
            }
        }
    )*};
}
names_alone!(
    Alerting,
    UpdateAlertsRequest,
    GetJoinTokenResponse,
    UpdateClusterResponse,
    GetUnlockKeyResponse,
    RotateAuthorityRequest,
    SwarmUnlockRequest
);
names_alone!(BackupRepository, RepositoryAccess, RepositoryLocation, RepositoryLogin);
impl fmt::Debug for v1::SwarmInitRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SwarmInitRequest").field("advertise_addr", &self.advertise_addr).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::SwarmInitResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SwarmInitResponse").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::SwarmJoinRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SwarmJoinRequest").field("manager_addresses", &self.manager_addresses).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::JoinRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinRequest").field("description", &self.description).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::RegistryLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryLogin").field("host", &self.host).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::BuildHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BuildHead").field("tags", &self.tags).field("target", &self.target).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::SecretData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretData").field("secret_id", &self.secret_id).field("data_version", &self.data_version).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::ReleaseData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReleaseData").field("length", &self.bytes.len()).finish_non_exhaustive()
    }
}
impl fmt::Debug for v1::PutSecretRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PutSecretRequest").field("kind", &self.kind).field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_or_token_is_in_what_a_log_would_show() {
        let secret = "5ecret5ecret";
        let bytes = || secret.as_bytes().to_vec().into();
        let text = || secret.to_owned();
        let shown = format!(
            "{:?}",
            (
                v1::Cluster { ca_key_pkcs8: bytes(), unlock_key: bytes(), ..Default::default() },
                v1::JoinToken { secret: bytes(), ..Default::default() },
                v1::GetJoinTokenResponse { token: text(), ..Default::default() },
                v1::UpdateClusterResponse { unlock_key: text(), ..Default::default() },
                v1::GetUnlockKeyResponse { unlock_key: text(), ..Default::default() },
                v1::RotateAuthorityRequest { key_pem: bytes(), ..Default::default() },
                v1::SwarmUnlockRequest { unlock_key: text() },
                v1::SwarmInitRequest { unlock_key: text(), ..Default::default() },
                v1::SwarmInitResponse { worker_token: text(), unlock_key: text(), ..Default::default() },
                v1::SwarmJoinRequest { token: text(), ..Default::default() },
                v1::JoinRequest { token_secret: bytes(), ..Default::default() },
                v1::RegistryLogin { secret: text(), ..Default::default() },
            )
        );
        assert!(!shown.contains(secret), "{shown}");
        let stored = v1::SecretData { data: bytes(), ..Default::default() };
        let shown = format!("{stored:?} {:?}", v1::PutSecretRequest { data: Some(bytes()), ..Default::default() });
        assert!(!shown.contains(secret), "{shown}");
        let shown = format!("{:?}", v1::CommitRelease { data: Some(v1::ReleaseData { bytes: bytes() }), ..Default::default() });
        assert!(!shown.contains(secret), "{shown}");
        let shown = format!("{:?}", v1::BuildHead { secrets: [("id".to_owned(), bytes())].into(), ..Default::default() });
        assert!(!shown.contains(secret), "{shown}");
    }
}
