//! TLS to other servers than registries, such as log collectors, with the same rules for certificates.

use std::{io, path::PathBuf, sync::Arc};

use rustls::ClientConfig;

use crate::{
    error::ImageError,
    transfer::{
        certificates::{Certificates, ClientCertificate, parse_certificates, read_file},
        registry::tls_config,
    },
};

/// The files of a TLS client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// Authorities that are trusted besides the system's.
    pub authorities: Option<PathBuf>,
    /// The client's certificate and its key.
    pub client: Option<(PathBuf, PathBuf)>,
    /// Whether the server's certificate is verified.
    pub verify: bool,
}

impl TlsFiles {
    /// Reads the files. Blocks.
    ///
    /// # Errors
    /// When a file is no regular file, cannot be read or has the wrong content.
    pub fn client_config(&self) -> io::Result<ClientConfig> {
        let invalid = |path: &PathBuf, reason: &str| io::Error::other(format!("`{}` {reason}", path.display()));
        let unreadable = |error: ImageError| {
            let failure = error.failure();
            io::Error::other([vec![failure.message], failure.causes].concat().join(": "))
        };
        // Opening a FIFO would block.
        let mut paths = self.authorities.iter().chain(self.client.iter().flat_map(|(certificate, key)| [certificate, key]));
        if let Some(path) = paths.find(|path| !path.is_file()) {
            return Err(invalid(path, "does not exist or is no regular file"));
        }
        let mut certificates = Certificates::default();
        if let Some(path) = &self.authorities {
            certificates.authorities = parse_certificates(&read_file(path).map_err(unreadable)?);
            if certificates.authorities.is_empty() {
                return Err(invalid(path, "has no certificate"));
            }
        }
        if let Some((certificate, key)) = self.client.clone() {
            certificates.client = Some(Arc::new(ClientCertificate::read(certificate, key).map_err(unreadable)?));
        }
        tls_config(self.verify, &certificates).map_err(io::Error::other)
    }
}
