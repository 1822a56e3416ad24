//! Debian's docker-registry on a host of a lab: the real thing for pulls and pushes.

mod hub;
mod images;
mod tokens;
mod troublemaker;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Stdio},
};

use anyhow::ensure;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rcon_lab::Lab;

use crate::eventually;

pub use hub::Hub;
pub use images::{Layout, tool};
pub use tokens::{TokenRequest, TokenService};
pub use troublemaker::{Trouble, Troublemaker, response};

/// The account of a registry that wants one: user, password, and the password as htpasswd(1) writes it.
const ACCOUNT: [&str; 3] = ["ann", "secret", "$2y$05$pgDuLrwdYdZtagqtaS8rlO.EJinpthX0oah/3ZIS9Bj20SUywXGZm"];

/// Who may talk to a registry, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    /// Everybody, without TLS.
    None,
    /// [`Registry::USER`] with [`Registry::PASSWORD`], without TLS.
    Password,
    /// Everybody, with a certificate of an authority that nobody knows yet.
    Tls,
    /// Who has the certificate `client.cert` beside [`Registry::authority`]. The registry's own is self-signed, as its manual makes it.
    ClientCertificate,
    /// Who has a token of a service ([`Registry::tokens`]), which gives them to the same account; without TLS.
    Tokens,
}

/// A running registry; gone when dropped.
#[derive(Debug)]
pub struct Registry {
    /// HOST:PORT.
    pub address: String,
    /// PEM of its authority, where it has one.
    pub authority: Option<PathBuf>,
    /// Who gives tokens for it, where that is wanted.
    pub tokens: Option<TokenService>,
    /// The directory of its content.
    storage: PathBuf,
    process: Child,
}

impl Registry {
    /// Who may log in.
    pub const USER: &str = ACCOUNT[0];
    /// And how.
    pub const PASSWORD: &str = ACCOUNT[1];

    /// Whether this machine has one; says so where not.
    pub fn is_installed() -> bool {
        let missing = ["/usr/bin/docker-registry", "/usr/bin/skopeo", "/usr/bin/umoci", "/usr/bin/buildah"]
            .into_iter()
            .find(|path| !Path::new(path).exists());
        if let Some(path) = missing {
            eprintln!("SKIPPED: no {path}; the Debian package of that name has it");
        }
        missing.is_none()
    }

    /// Starts one on a host, at HOST:PORT, and waits until it answers.
    pub fn start(lab: &Lab, host: &str, address: &str, security: Security) -> Self {
        let directory = lab.directory().join(format!("registry-{}", address.replace(':', "-")));
        fs::create_dir_all(directory.join("data")).unwrap();
        let text = |path: &Path| path.display().to_string();
        let mut config = format!(
            "version: 0.1\nlog: {{level: warn}}\nstorage:\n  filesystem: {{rootdirectory: {}}}\n  delete: {{enabled: true}}\n",
            text(&directory.join("data"))
        );
        let (mut authority, mut tokens) = (None, None);
        let mut http = format!("http:\n  addr: {address}\n");
        match security {
            Security::None => {}
            Security::Password => {
                let accounts = directory.join("accounts");
                fs::write(&accounts, format!("{}:{}\n", ACCOUNT[0], ACCOUNT[2])).unwrap();
                config += &format!("auth:\n  htpasswd: {{realm: test, path: {}}}\n", text(&accounts));
            }
            Security::Tokens => {
                let service = TokenService::start(lab, host, address.split(':').next().unwrap());
                let certificate = directory.join("tokens.pem");
                fs::write(&certificate, &service.certificate).unwrap();
                config += &format!(
                    "auth:\n  token: {{realm: 'http://{}/token', service: {}, issuer: {}, rootcertbundle: {}}}\n",
                    service.address,
                    tokens::SERVICE,
                    tokens::ISSUER,
                    text(&certificate)
                );
                tokens = Some(service);
            }
            Security::ClientCertificate => {
                let [certificate, key, client] = self_sign(&directory, address.split(':').next().unwrap());
                http += &format!("  tls: {{certificate: {}, key: {}, clientcas: [{}]}}\n", text(&certificate), text(&key), text(&client));
                authority = Some(certificate);
            }
            Security::Tls => {
                let [ca, certificate, key] = certify(&directory, address.split(':').next().unwrap());
                http += &format!("  tls: {{certificate: {}, key: {}}}\n", text(&certificate), text(&key));
                authority = Some(ca);
            }
        }
        let path = directory.join("config.yml");
        fs::write(&path, config + &http).unwrap();
        let log = fs::File::create(directory.join("log")).unwrap();
        let mut command = lab.command(host, "docker-registry").unwrap();
        command.args(["serve", &text(&path)]).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let mut process = command.spawn().unwrap();
        eventually("the registry answers", || {
            if let Some(status) = process.try_wait()? {
                panic!("the registry ended, {status}: {}", fs::read_to_string(directory.join("log"))?);
            }
            let connect = format!(": < /dev/tcp/{}", address.replace(':', "/"));
            ensure!(lab.run(host, &["bash", "-c", &connect])?.status.success(), "nobody listens");
            Ok(())
        });
        Self { address: address.to_owned(), authority, tokens, storage: directory.join("data"), process }
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        // It may have ended with its host.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Certificates that are their own authorities, for a server and for a client: the files of the server's, its key, and the client's.
fn self_sign(directory: &Path, address: &str) -> [PathBuf; 3] {
    for (name, certificate, key) in [(address, "ca.crt", "server.key"), ("client", "client.cert", "client.key")] {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pair = KeyPair::generate().unwrap();
        fs::write(directory.join(certificate), params.self_signed(&pair).unwrap().pem()).unwrap();
        fs::write(directory.join(key), pair.serialize_pem()).unwrap();
    }
    ["ca.crt", "server.key", "client.cert"].map(|name| directory.join(name))
}

/// An authority, and a certificate of it for an address: their files, and that of the key.
fn certify(directory: &Path, address: &str) -> [PathBuf; 3] {
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(vec![address.to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    let files = ["ca.crt", "server.pem", "server.key"].map(|name| directory.join(name));
    for (path, pem) in files.iter().zip([authority.pem(), certificate.pem(), key.serialize_pem()]) {
        fs::write(path, pem).unwrap();
    }
    files
}
