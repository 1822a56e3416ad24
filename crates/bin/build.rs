//! Links debug builds of `rcond` and `rconctl` at a fixed address. Tests start them thousands of times, and each start would apply
//! several hundred thousand relocations. Release builds stay position-independent.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=../build.rs");
    if var("PROFILE").as_deref() == Ok("debug") && var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu")) {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
