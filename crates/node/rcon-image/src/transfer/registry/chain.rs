//! Verifies a server's certificate chain with webpki, also when the server's own certificate says `CA:TRUE`.
//!
//! `openssl req -x509 -CA` writes that flag. Go and OpenSSL ignore it at the end of a chain; webpki refuses it and has no option. So webpki
//! gets a copy with the flag cleared, and the signature is verified over the original bytes. All of its other checks apply unchanged.

use rustls::{
    Error, RootCertStore,
    client::verify_server_cert_signed_by_trust_anchor,
    pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::{oid_registry::OID_X509_EXT_BASIC_CONSTRAINTS, parse_x509_certificate};

/// Whether a chain leads from a server's certificate to a root. The name is not checked.
pub(super) fn verify_chain(
    (server, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
    roots: &RootCertStore,
    now: UnixTime,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Result<(), Error> {
    let Some(copy) = WithoutCaFlag::of(server) else {
        return verify_server_cert_signed_by_trust_anchor(&ParsedCertificate::try_from(server)?, roots, intermediates, now, algorithms);
    };
    let wrapped = Vec::from_iter(algorithms.iter().map(|&algorithm| OverOriginal { algorithm, copy: &copy }));
    let algorithms = Vec::from_iter(wrapped.iter().map(|algorithm| algorithm as &dyn SignatureVerificationAlgorithm));
    verify_server_cert_signed_by_trust_anchor(&ParsedCertificate::try_from(&copy.certificate)?, roots, intermediates, now, &algorithms)
}

/// A certificate in which one byte, the `cA` flag of the basic constraints (RFC 5280, section 4.2.1.9), is cleared.
#[derive(Debug)]
struct WithoutCaFlag {
    certificate: CertificateDer<'static>,
    /// The signed part of `certificate`.
    changed_tbs: Vec<u8>,
    /// What the issuer has signed.
    original_tbs: Vec<u8>,
}

impl WithoutCaFlag {
    /// None if the flag is not set.
    fn of(original: &[u8]) -> Option<Self> {
        let tbs = parse_x509_certificate(original).ok()?.1.tbs_certificate;
        let constraints = tbs.get_extension_unique(&OID_X509_EXT_BASIC_CONSTRAINTS).ok()??.value;
        // SEQUENCE { BOOLEAN TRUE, … }
        let [0x30, _, 0x01, 0x01, flag @ 0xff, ..] = constraints else { return None };
        let cleared = |part: &[u8]| {
            let mut copy = part.to_vec();
            copy[part.element_offset(flag)?] = 0;
            Some(copy)
        };
        let original_tbs: &[u8] = tbs.as_ref();
        Some(Self { certificate: cleared(original)?.into(), changed_tbs: cleared(original_tbs)?, original_tbs: original_tbs.to_vec() })
    }
}

/// An algorithm that verifies the signature of the changed certificate over its original bytes.
#[derive(Debug)]
struct OverOriginal<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    copy: &'a WithoutCaFlag,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let signed = if message == self.copy.changed_tbs { &self.copy.original_tbs[..] } else { message };
        self.algorithm.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
