//! PEM text as people save and paste it. Pure. No error quotes the text, which may hold a key.

use rcon_proto::certificates::MAX_PEM_BYTES;
use rcon_types::{Failure, FailureKind};
use rustls::{RootCertStore, pki_types::CertificateDer};

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";

/// The roots in a file for `--acme-ca`.
///
/// # Errors
/// When it has none, or a damaged one.
pub fn read_roots(pem: &[u8]) -> Result<RootCertStore, Failure> {
    let mut roots = RootCertStore::empty();
    for (position, der) in certificates("the CA file", &String::from_utf8_lossy(pem))?.into_iter().enumerate() {
        roots.add(der).map_err(|_| invalid(format!("certificate {} of the CA file is damaged", position + 1)))?;
    }
    Ok(roots)
}

/// The certificates of a file, at least one.
pub(crate) fn certificates(file: &str, text: &str) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let blocks = blocks(file, text)?;
    let found: Vec<_> = blocks.iter().filter(|block| block.tag() == CERTIFICATE).map(|block| block.contents().to_vec().into()).collect();
    if !found.is_empty() {
        return Ok(found);
    }
    let hint = match blocks.first().map(pem::Pem::tag) {
        Some("PKCS7") => "convert it with `openssl pkcs7 -print_certs`",
        Some(tag) if tag.ends_with("CERTIFICATE REQUEST") => "it has a signing request; use the file that the CA has returned",
        Some(tag) if tag.ends_with("PRIVATE KEY") => "it has a private key; are the files swapped?",
        _ => "it needs a line `-----BEGIN CERTIFICATE-----`; `openssl x509` converts other formats",
    };
    Err(invalid(format!("{file} has no certificate")).hint(hint))
}

/// The blocks of a file. Indentation, empty lines, `\n` as in JSON, and text between the blocks are ignored.
pub(crate) fn blocks(file: &str, text: &str) -> Result<Vec<pem::Pem>, Failure> {
    if text.len() > MAX_PEM_BYTES {
        return Err(invalid(format!("{file} has more than {} KiB", MAX_PEM_BYTES >> 10)));
    }
    if text.contains("-----BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(invalid(format!("{file} has a key with a passphrase")).hint("remove it with `openssl pkey -in FILE -out NEW`"));
    }
    // The library would take the lines before an empty one for headers.
    let words = text.replace("\\r", " ").replace("\\n", " ").split_whitespace().collect::<Vec<_>>().join(" ");
    let damaged =
        || invalid(format!("{file} has a damaged or incomplete PEM block")).hint("copy it again, from each BEGIN line to its END line");
    let blocks = pem::parse_many(&words).map_err(|_| damaged())?;
    // It also skips a block that lacks one of those lines, which would shorten a chain.
    if ["--BEGIN", "--END"].iter().any(|marker| words.matches(marker).count() != blocks.len()) {
        return Err(damaged());
    }
    Ok(blocks)
}

pub(crate) fn encode(tag: &str, der: &[u8]) -> String {
    pem::encode_config(&pem::Pem::new(tag, der), pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF))
}

pub(crate) fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
