//! The TLS configuration for an endpoint: which certificates are trusted, and which one we present.

#[cfg(test)]
mod handshakes;

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use super::{algorithms::provider, chain::verify_chain};
use crate::transfer::{RegistryError, certificates::Certificates, endpoint::Endpoint};

/// Verifies a server against a set of certificates, or accepts any for an insecure registry.
#[derive(Debug)]
struct Verifier {
    trust: Option<Trust>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    /// Why the right authority may be missing.
    notes: Vec<String>,
}

/// Blocks. A host without root certificates is no error until a certificate cannot be verified.
pub(super) fn client_config(endpoint: &Endpoint) -> Result<ClientConfig, RegistryError> {
    tls_config(endpoint.verify, &endpoint.certificates)
}

/// As [`client_config`], for any server.
pub(crate) fn tls_config(verify: bool, certificates: &Certificates) -> Result<ClientConfig, RegistryError> {
    let provider = Arc::new(provider());
    let trust = verify.then(|| Trust::new(rustls_native_certs::load_native_certs().certs, certificates));
    let verifier = Arc::new(Verifier { trust, algorithms: provider.signature_verification_algorithms });
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| RegistryError::Other(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let Some(client) = &certificates.client else { return Ok(builder.with_no_client_auth()) };
    builder
        .with_client_auth_cert(client.chain.clone(), client.key.clone_key())
        .map_err(|error| RegistryError::Other(format!("`{}` and its key cannot be used: {error}", client.path.display())))
}

/// Why a server's certificate was refused, if that is what an error says.
pub(super) fn distrust(error: &Error) -> Option<String> {
    match error {
        // Only `Trust::verify` makes these.
        Error::General(reason) => Some(reason.clone()),
        Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => Some("its chain has an unsupported algorithm; use RSA, ECDSA on P-256, P-384 or P-521 with SHA-2, or Ed25519".to_owned()),
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            Some("a signature in its chain is invalid, or made with an RSA key of fewer than 2048 bits".to_owned())
        }
        Error::InvalidCertificate(reason) => Some(reason.to_string()),
        _ => None,
    }
}

impl Trust {
    fn new(system: Vec<CertificateDer<'static>>, own: &Certificates) -> Self {
        let mut notes: Vec<String> = own.unusable.iter().map(|path| format!("`{}` has no certificate", path.display())).collect();
        if system.is_empty() {
            notes.push("this host has no root certificates: install the package ca-certificates".to_owned());
        }
        let certificates = [system, own.authorities.clone()].concat();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { certificates, roots, notes }
    }

    fn verify(
        &self,
        (server, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        name: &ServerName<'_>,
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(server)?;
        // `openssl req -x509` makes a certificate that is its own authority. Go and OpenSSL accept it from a server; webpki does not.
        if self.certificates.iter().any(|trusted| trusted.as_ref() == server.as_ref()) {
            check_dates(server, now)?;
        } else {
            let chain = verify_chain((server, intermediates), &self.roots, now, algorithms.all);
            chain.map_err(|error| match error {
                Error::InvalidCertificate(CertificateError::UnknownIssuer) => self.unknown_authority(),
                Error::InvalidCertificate(CertificateError::Other(_) | CertificateError::BadSignature) if is_self_issued(server) => {
                    self.unknown_authority()
                }
                other => other,
            })?;
        }
        verify_server_name(&parsed, name)
    }

    fn unknown_authority(&self) -> Error {
        Error::General([vec!["it is signed by an unknown authority".to_owned()], self.notes.clone()].concat().join("; "))
    }
}

fn is_self_issued(certificate: &[u8]) -> bool {
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| parsed.subject().as_raw() == parsed.issuer().as_raw())
}

fn check_dates(certificate: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now < parsed.validity().not_before.timestamp() => Err(CertificateError::NotValidYet),
        now if now > parsed.validity().not_after.timestamp() => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trust) = &self.trust {
            trust.verify((server, intermediates), name, now, &self.algorithms)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trust {
            Some(_) => verify_tls12_signature(message, certificate, signature, &self.algorithms),
            // The signature proves nothing without trust, and checking it would refuse X.509 v1 certificates.
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trust {
            Some(_) => verify_tls13_signature(message, certificate, signature, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    /// As `openssl req -x509` makes it; valid during 2030.
    fn self_signed() -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec!["registry.test".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (params.not_before, params.not_after) = (date_time_ymd(2030, 1, 1), date_time_ymd(2031, 1, 1));
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    fn verify(trust: &Trust, server: &CertificateDer<'_>, name: &str, year: i32) -> Result<(), String> {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(date_time_ymd(year, 6, 1).unix_timestamp().unsigned_abs()));
        let algorithms = provider().signature_verification_algorithms;
        trust.verify((server, &[]), &ServerName::try_from(name).unwrap(), now, &algorithms).map_err(|error| distrust(&error).unwrap())
    }

    #[test]
    fn an_installed_self_signed_certificate_is_trusted_for_its_name_and_its_dates() {
        let installed = self_signed();
        let trust = Trust::new(Vec::new(), &Certificates { authorities: vec![installed.clone()], ..Certificates::default() });
        assert_eq!(verify(&trust, &installed, "registry.test", 2030), Ok(()));
        for (name, year) in [("other.test", 2030), ("registry.test", 2029), ("registry.test", 2031)] {
            assert!(verify(&trust, &installed, name, year).is_err(), "{name} {year}");
        }
        assert!(verify(&trust, &self_signed(), "registry.test", 2030).unwrap_err().contains("unknown authority"));
    }

    #[test]
    fn a_refusal_names_missing_roots_and_unusable_files() {
        let trust = Trust::new(Vec::new(), &Certificates { unusable: vec!["/certs/ca.crt".into()], ..Certificates::default() });
        let reason = verify(&trust, &self_signed(), "registry.test", 2030).unwrap_err();
        assert!(reason.contains("`/certs/ca.crt` has no certificate") && reason.contains("ca-certificates"), "{reason}");
    }
}
