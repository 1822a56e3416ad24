//! Handshakes with `openssl s_server`, for chains that `openssl req` makes.

use std::{
    fs,
    io::{BufRead, BufReader},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use rustls::{ClientConnection, pki_types::pem::PemObject};

use super::*;

const RSA: &str = "rsa:2048";
const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";
const LEAF: &str = "-addext basicConstraints=CA:FALSE";
const CA: &str = "-addext basicConstraints=critical,CA:TRUE";

fn has_openssl() -> bool {
    let found = Command::new("openssl").arg("version").output().is_ok_and(|output| output.stdout.starts_with(b"OpenSSL 3"));
    if !found {
        eprintln!("SKIPPED: no OpenSSL 3; Debian's package openssl has it");
    }
    found
}

/// Writes `NAME.crt` and `NAME.key`, for the host `NAME.test`.
fn issue(directory: &Path, name: &str, key: &str, options: &str) {
    let line = format!(
        "req -x509 -nodes -days 2 -subj /CN={name} -addext subjectAltName=DNS:{name}.test -keyout {name}.key -out {name}.crt \
         -newkey {key} {options}"
    );
    let output = Command::new("openssl").args(line.split_whitespace()).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

/// `ca`, and `server` issued by it.
fn chain(ca_key: &str, server_key: &str, server_options: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    issue(directory.path(), "ca", ca_key, "");
    issue(directory.path(), "server", server_key, &format!("-CA ca.crt -CAkey ca.key {server_options}"));
    directory
}

/// Connects to `server`, with trust in `ca`. The error is the reason that a user reads.
fn handshake(directory: &Path, server_options: &str) -> Result<(), String> {
    let line = format!("s_server -www -accept 127.0.0.1:0 -cert server.crt -key server.key {server_options}");
    let mut command = Command::new("openssl");
    command.args(line.split_whitespace()).current_dir(directory).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut server = command.spawn().unwrap();
    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let address = lines.find_map(|line| Some(line.ok()?.strip_prefix("ACCEPT ")?.to_owned()));
    let outcome = address.ok_or_else(|| format!("openssl {line} did not listen")).and_then(|address| connect(directory, address));
    server.kill().unwrap();
    server.wait().unwrap();
    outcome
}

fn connect(directory: &Path, host: String) -> Result<(), String> {
    let mut socket = TcpStream::connect(&host).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let authorities = vec![CertificateDer::from_pem_file(directory.join("ca.crt")).unwrap()];
    let certificates = Certificates { authorities, ..Certificates::default() };
    let endpoint = Endpoint { host, prefix: String::new(), plain: false, verify: true, mirror: false, certificates };
    let mut client = ClientConnection::new(Arc::new(client_config(&endpoint).unwrap()), "server.test".try_into().unwrap()).unwrap();
    client.complete_io(&mut socket).map(drop).map_err(|error| {
        let reason = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()).and_then(distrust);
        reason.unwrap_or_else(|| error.to_string())
    })
}

#[test]
fn chains_that_go_accepts_are_accepted_with_both_versions_of_tls() {
    if !has_openssl() {
        return;
    }
    for (ca_key, server_key, options, hash) in [
        (P521, P256, LEAF, "-sha256"),
        (P521, P256, LEAF, "-sha384"),
        (P521, P521, CA, "-sha512"),
        (P384, P256, LEAF, "-sha512"),
        (P256, P256, LEAF, "-sha512"),
        (RSA, P256, CA, "-sha256"),
    ] {
        let directory = chain(ca_key, server_key, &format!("{options} {hash}"));
        for version in ["-tls1_2", "-tls1_3"] {
            assert_eq!(handshake(directory.path(), version), Ok(()), "{ca_key}, {server_key}, {options} {hash} {version}");
        }
    }
    let directory = chain(P256, P256, LEAF);
    for options in ["-tls1_3 -groups P-521", "-tls1_2 -sigalgs ECDSA+SHA512"] {
        assert_eq!(handshake(directory.path(), options), Ok(()), "{options}");
    }
}

#[test]
fn a_ca_flag_or_an_added_algorithm_skips_no_other_check() {
    if !has_openssl() {
        return;
    }
    for (key, options) in [(P521, LEAF), (P384, LEAF), (P256, LEAF), (P256, CA)] {
        let directory = chain(key, P256, &format!("{options} -sha512"));
        // Another key under the same name.
        issue(directory.path(), "ca", key, "");
        assert!(handshake(directory.path(), "").unwrap_err().contains("signature"), "{key} {options}");
    }
    let directory = chain(P256, P256, &format!("{CA} -addext extendedKeyUsage=clientAuth"));
    assert!(handshake(directory.path(), "").unwrap_err().contains("server authentication"));

    let directory = directory.path();
    for (constraint, is_trusted) in [("server.test", true), ("other.test", false)] {
        issue(directory, "middle", P256, &format!("-CA ca.crt -CAkey ca.key {CA} -addext nameConstraints=permitted;DNS:{constraint}"));
        issue(directory, "server", P256, &format!("-CA middle.crt -CAkey middle.key {CA}"));
        assert_eq!(handshake(directory, "-cert_chain middle.crt").is_ok(), is_trusted, "{constraint}");
    }
    fs::remove_file(directory.join("middle.crt")).unwrap();
    assert!(handshake(directory, "").unwrap_err().contains("unknown authority"));
}

#[test]
fn an_unsupported_algorithm_is_reported_in_words() {
    if !has_openssl() {
        return;
    }
    let directory = chain("ed448", P256, LEAF);
    let reason = handshake(directory.path(), "").unwrap_err();
    assert!(reason.contains("unsupported algorithm") && !reason.contains('['), "{reason}");
}
