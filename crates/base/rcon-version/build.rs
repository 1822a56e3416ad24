//! Adds the commit of the checkout to the version, and has Cargo do that again after the next commit.

#[path = "src/checkout.rs"]
mod checkout;

use std::path::Path;

fn main() {
    // Build scripts run in the directory of their package.
    let build = checkout::describe(env!("CARGO_PKG_VERSION"), Path::new("../../.."));
    println!("cargo::rustc-env=RCON_BUILD_VERSION={}", build.version);
    println!("cargo::rerun-if-changed=build.rs");
    for path in build.inputs {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}
