//! Generates the gRPC stubs; their messages are those of `rcon-proto`.

mod stubs;

use std::{error::Error, path::PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    // Relative to the crate: another checkout with the same target directory need not build this again.
    println!("cargo:rerun-if-changed=../../../proto");
    let mut files = std::fs::read_dir(root.join("rcon/v1"))?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let descriptors = protox::compile(files, [&root])?;
    prost_build::Config::new()
        .service_generator(Box::<stubs::Stubs>::default())
        .extern_path(".rcon.v1", "::rcon_proto::v1")
        .compile_fds(descriptors)?;
    Ok(())
}
