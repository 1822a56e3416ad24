//! `ADD` of a URL. The download uses the certificates and proxies that the node has for registries.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use futures::StreamExt;
use rcon_build::graph::HttpSource;
use rcon_types::{Failure, FailureKind};
use ring::digest::{Context, SHA256, SHA384, SHA512};
use tokio::{fs::File, io::AsyncWriteExt};

use super::{Remotes, address::WebAddress, file_error, invalid};

/// Stores the file in `directory`, and returns its digest and time. As in Docker, it has mode 0600 and the time of `Last-Modified`.
pub async fn download(source: &HttpSource, directory: &Path, remotes: &Remotes) -> Result<String, Failure> {
    let address = WebAddress::of(&source.url).ok_or_else(|| invalid("the URL starts with neither `http://` nor `https://`".to_owned()))?;
    let path = directory.join(&source.file_name);
    let mut file = File::create(&path).await.map_err(file_error("create", &path))?;
    let received = remotes.bounded(receive(source, &address, &mut file, remotes)).await.flatten();
    let (digest, modified) = received.map_err(|failure| failure.during(format!("could not download {:?}", address.to_string())))?;
    if let Some(expected) = source.checksum.as_ref().filter(|expected| **expected != digest) {
        return Err(invalid(format!("digest mismatch: {:?} has {digest}, not {expected}", address.to_string()))
            .hint("if the file was meant to change, update `--checksum`"));
    }
    let file = file.into_std().await;
    file.set_modified(modified)
        .and_then(|()| file.set_permissions(Permissions::from_mode(0o600)))
        .and_then(|()| fs::set_permissions(directory, Permissions::from_mode(0o755)))
        .map_err(file_error("write", &path))?;
    Ok(format!("{digest} {}", modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()))
}

async fn receive(
    source: &HttpSource,
    address: &WebAddress<'_>,
    file: &mut File,
    remotes: &Remotes,
) -> Result<(String, SystemTime), Failure> {
    let authorization = remotes.credentials.for_download(address).filter(|_| address.login.is_none());
    let (mut body, modified) = remotes.parts.transfers.download_file(&source.url, authorization.as_deref()).await.map_err(|error| {
        // The hints of that error are about registries.
        error
            .failure()
            .hint("check the URL, and that the node reaches and trusts it; the secret `HTTP_AUTH_TOKEN_<host>` is sent as a bearer token")
    })?;
    let (name, algorithm) = match source.checksum.as_deref().and_then(|checksum| checksum.split_once(':')) {
        Some((name @ "sha384", _)) => (name, &SHA384),
        Some((name @ "sha512", _)) => (name, &SHA512),
        _ => ("sha256", &SHA256),
    };
    let write_failed = |error| file_error("write", Path::new(&source.file_name))(error);
    let (mut hash, mut size_bytes) = (Context::new(algorithm), 0);
    while let Some(piece) = body.next().await {
        let piece = piece.map_err(|error| Failure::from_error(FailureKind::Unavailable, &error).hint("build again"))?;
        size_bytes += piece.len() as u64;
        remotes.check_size(size_bytes)?;
        hash.update(&piece);
        file.write_all(&piece).await.map_err(write_failed)?;
    }
    file.flush().await.map_err(write_failed)?;
    Ok((format!("{name}:{}", hex::encode(hash.finish())), modified.unwrap_or(UNIX_EPOCH)))
}
