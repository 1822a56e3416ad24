//! Builds the init of containers as a static program, for a shim that is linked dynamically.
//!
//! The init runs inside images that may have no C library. A static shim is its own init; any other, such as the one that `cargo install`
//! builds, embeds the program made here and prints it for `rcon-shim export-init`.

use std::{env, error::Error, fs, path::PathBuf, process::Command};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=src/init.rs");
    println!("cargo::rerun-if-changed=src/standalone_init.rs");
    let output = PathBuf::from(env::var("OUT_DIR")?).join("init");
    if env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default().split(',').any(|feature| feature == "crt-static") {
        return Ok(fs::write(output, "")?);
    }
    let mut rustc = Command::new(env::var("RUSTC")?);
    rustc.args(["src/standalone_init.rs", "--edition=2024", "--target", &env::var("TARGET")?, "-o"]).arg(output);
    for option in ["target-feature=+crt-static", "relocation-model=static", "panic=abort", "opt-level=s", "strip=symbols"] {
        rustc.args(["-C", option]);
    }
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.args(["-C", &format!("linker={linker}")]);
    }
    if !rustc.status()?.success() {
        let remedy = "install the static C library (Debian: libc6-dev, Fedora: glibc-static)";
        return Err(format!("could not build the static init of containers; if linking failed, {remedy}").into());
    }
    Ok(())
}
