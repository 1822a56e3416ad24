//! `rconctl certificate create`

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use clap::Args as ClapArgs;
use rcon_proto::{
    certificates::{MAX_PEM_BYTES, check_name},
    v1,
};
use rcon_types::text::{decode_lossy, read_bytes};

use super::client;
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::{Outcome, Report, invalid, local},
};

/// The first bytes of a DER sequence of 128 bytes or more: X.509, PKCS #8 and PKCS #12.
const DER: [[u8; 2]; 3] = [[0x30, 0x80], [0x30, 0x81], [0x30, 0x82]];

/// Examples: rconctl certificate create --cert chain.pem --key key.pem wildcard; rconctl certificate create --replace --cert both.pem wildcard
///
/// Routes whose hosts it is valid for use it, and get no certificate from the CA until it expires. Upload its successor with
/// --replace, or let a job renew it.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name: letters, digits, `-`, `_` and `.`
    name: String,
    /// PEM file with the certificate and its issuers, or - for standard input
    #[arg(long, value_name = "FILE")]
    cert: PathBuf,
    /// PEM file with the private key, without a passphrase (default: the file of --cert)
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Replace a certificate of this name, and update the services that mount it
    #[arg(long)]
    replace: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    check_name(&args.name).map_err(invalid)?;
    let chain_pem = read("--cert", &args.cert)?;
    let key_pem = match args.key.filter(|key| *key != args.cert) {
        Some(key) => read("--key", &key)?,
        None => chain_pem.clone(),
    };
    let request = v1::CreateCertificateRequest { name: args.name.clone(), chain_pem, key_pem, replace: args.replace };
    warnings(&Box::pin(client(agent).create(request)).await?.into_inner().warnings);
    line(args.name)
}

/// PEM blocks are ASCII, so the encoding of the text between them does not matter.
fn read(flag: &str, file: &Path) -> Result<String, Report> {
    let bytes = if file.as_os_str() == "-" {
        read_bytes(io::stdin().lock(), MAX_PEM_BYTES)
    } else {
        File::open(file).and_then(|file| read_bytes(file, MAX_PEM_BYTES))
    };
    // The path is not quoted: it may be the key itself, given by mistake.
    let bytes = bytes.map_err(|error| local(format!("could not read the file of {flag}"), &error))?;
    if DER.iter().any(|start| bytes.starts_with(start)) {
        let hint = "convert it with `openssl x509 -inform der`, `openssl pkey -inform der` or `openssl pkcs12 -nodes`";
        return Err(invalid(format!("the file of {flag} is binary, not PEM")).with_hint(hint.to_owned()));
    }
    Ok(decode_lossy(&bytes))
}
