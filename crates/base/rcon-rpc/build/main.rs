//! Generates the gRPC stubs; their messages are those of `rcon-proto`.

mod stubs;

use std::{error::Error, path::PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    // Relative to the crate: another checkout with the same target directory need not build this again.
    println!("cargo:rerun-if-changed=../../../proto");
    let files = [
        "control",
        "services",
        "secrets",
        "certificates",
        "session",
        "recall",
        "ca",
        "raft",
        "local",
        "volumes",
        "files",
        "images",
        "blobs",
        "builds",
        "usage",
        "diagnosis",
        "denials",
        "forward",
    ]
    .map(|name| root.join(format!("rcon/v1/{name}.proto")));
    let descriptors = protox::compile(files, [&root])?;
    prost_build::Config::new()
        .service_generator(Box::<stubs::Stubs>::default())
        .extern_path(".rcon.v1", "::rcon_proto::v1")
        .compile_fds(descriptors)?;
    Ok(())
}
