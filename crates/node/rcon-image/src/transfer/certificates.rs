//! The certificates for one registry, from a directory laid out as Docker's `/etc/docker/certs.d/HOST[:PORT]`.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_types::text::{FILE_LIMIT_BYTES, decode_lossy, read_bytes};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

use crate::error::ImageError;

/// What a registry's directory has.
#[derive(Clone, Default)]
pub(crate) struct Certificates {
    /// From `*.crt`: trusted besides the system's roots.
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    /// The `*.crt` files without a certificate. They are named if verification fails.
    pub(crate) unusable: Vec<PathBuf>,
    /// The first `NAME.cert`, with `NAME.key`.
    pub(crate) client: Option<Arc<ClientCertificate>>,
}

/// What we present to a registry that asks for a certificate.
pub(crate) struct ClientCertificate {
    pub(crate) path: PathBuf,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
}

impl Certificates {
    /// A directory that does not exist has none. Blocks.
    pub(crate) fn read(dir: &Path) -> Result<Self, ImageError> {
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            other => other.map_err(ImageError::io("read", dir))?,
        };
        let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        files.sort();
        let mut found = Self::default();
        for path in files {
            match path.extension().and_then(|extension| extension.to_str()) {
                Some("crt") => match parse_certificates(&read_file(&path)?) {
                    none if none.is_empty() => found.unusable.push(path),
                    authorities => found.authorities.extend(authorities),
                },
                Some("cert") if found.client.is_none() => {
                    let key_path = path.with_extension("key");
                    found.client = Some(Arc::new(ClientCertificate::read(path, key_path)?));
                }
                _ => {}
            }
        }
        Ok(found)
    }
}

impl ClientCertificate {
    pub(super) fn read(path: PathBuf, key_path: PathBuf) -> Result<Self, ImageError> {
        let invalid = |path: &Path, reason: &str| ImageError::io("use", path)(io::Error::new(io::ErrorKind::InvalidData, reason));
        let chain = parse_certificates(&read_file(&path)?);
        if chain.is_empty() {
            return Err(invalid(&path, "it has no certificate"));
        }
        if !key_path.exists() {
            return Err(invalid(&path, "a client certificate needs a .key file of the same name; a CA certificate ends in .crt"));
        }
        let key = PrivateKeyDer::from_pem_slice(tidy_pem(&read_file(&key_path)?).as_bytes())
            .map_err(|_| invalid(&key_path, "it has no private key in PEM, or the key is encrypted"))?;
        Ok(Self { path, chain, key })
    }
}

pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, ImageError> {
    File::open(path).and_then(|file| read_bytes(file, FILE_LIMIT_BYTES)).map_err(ImageError::io("read", path))
}

/// The certificates of a file in PEM, or the one of a file in DER.
pub(super) fn parse_certificates(bytes: &[u8]) -> Vec<CertificateDer<'static>> {
    if x509_parser::parse_x509_certificate(bytes).is_ok() {
        return vec![CertificateDer::from(bytes.to_vec())];
    }
    let pem = tidy_pem(bytes);
    let sections = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
    sections.filter(|der| x509_parser::parse_x509_certificate(der).is_ok()).collect()
}

/// Undoes what editors and `cat` do to PEM: byte order marks, indentation, and files joined without a line break.
fn tidy_pem(bytes: &[u8]) -> String {
    let text = decode_lossy(bytes).replace("-----BEGIN", "\n-----BEGIN").replace('\u{feff}', "");
    text.lines().flat_map(|line| [line.trim(), "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &[u8])]) -> Result<Certificates, ImageError> {
        let dir = tempfile::tempdir().unwrap();
        for (name, content) in files {
            fs::write(dir.path().join(name), content).unwrap();
        }
        Certificates::read(dir.path())
    }

    #[test]
    fn authorities_are_read_however_they_were_saved() {
        let certificate = rcgen::generate_simple_self_signed(vec!["registry.test".to_owned()]).unwrap().cert;
        let pem = certificate.pem();
        let utf16 = format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (content, count) in [
            (format!("\u{feff}{}", pem.replace('\n', "\r\n")).into_bytes(), 1),
            ([b"# g\xe9n\xe9r\xe9\n", pem.as_bytes()].concat(), 1),
            (format!("  {}", pem.replace('\n', "\n  ")).into_bytes(), 1),
            (format!("{}\u{feff}{pem}", pem.trim()).into_bytes(), 2),
            (utf16, 1),
            (certificate.der().to_vec(), 1),
        ] {
            let found = read(&[("ca.crt", &content), ("other.txt", pem.as_bytes())]).unwrap();
            assert_eq!(found.authorities, vec![certificate.der().clone(); count], "{}", String::from_utf8_lossy(&content));
        }
        assert_eq!(read(&[("empty.crt", b""), ("text.crt", b"404 Not Found")]).unwrap().unusable.len(), 2);
    }

    #[test]
    fn a_client_certificate_needs_its_key() {
        let pair = rcgen::generate_simple_self_signed(vec!["client".to_owned()]).unwrap();
        let (certificate, key) = (pair.cert.pem(), pair.signing_key.serialize_pem());
        assert!(read(&[("client.cert", certificate.as_bytes()), ("client.key", key.as_bytes())]).unwrap().client.is_some());
        let refusal = read(&[("ca.cert", certificate.as_bytes())]).err().unwrap().failure();
        assert!(refusal.causes.concat().contains("ends in .crt"), "{refusal:?}");
    }
}
