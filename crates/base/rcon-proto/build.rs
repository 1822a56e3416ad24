//! Compiles `proto/rcon/v1/*.proto` with protox, so that no protoc is needed.

use std::{error::Error, fs, path::PathBuf};

/// They have secrets; `src/redacted.rs` says how they show themselves.
const SECRET: [&str; 28] = [
    "Alerting",
    "UpdateAlertsRequest",
    "BackupKeys",
    "BackupRepository",
    "RepositoryAccess",
    "RepositoryLocation",
    "RepositoryLogin",
    "BuildHead",
    "Cluster",
    "JoinToken",
    "GetJoinTokenResponse",
    "UpdateClusterResponse",
    "GetUnlockKeyResponse",
    "RotateAuthorityRequest",
    "SwarmUnlockRequest",
    "SwarmInitRequest",
    "SwarmInitResponse",
    "SwarmJoinRequest",
    "JoinRequest",
    "RegistryLogin",
    "SecretData",
    "ReleaseData",
    "PutSecretRequest",
    "AcmeOrder",
    "AcmeAccount",
    "CreateCertificateRequest",
    "CertificateKey",
    "StoreCertificateRequest",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    // Relative to the crate: another checkout with the same target directory need not build this again.
    println!("cargo:rerun-if-changed=../../../proto");
    let mut files = fs::read_dir(root.join("rcon/v1"))?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let descriptors = protox::compile(files, [&root])?;
    let secret = SECRET.map(|name| format!(".rcon.v1.{name}"));
    let mut config = prost_build::Config::new();
    // A leader holds several copies of each task, most of them without these.
    config.boxed(".rcon.v1.TaskStatus.listening").boxed(".rcon.v1.TaskOrigin.listen_wait");
    config.extern_path(".rcon.v1.SavedService", "crate::v1::SavedService");
    config.skip_debug(secret).bytes(["."]).btree_map(["."]).compile_fds(descriptors)?;
    Ok(())
}
