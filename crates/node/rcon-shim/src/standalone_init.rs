//! The init of containers as a program of its own. `build.rs` compiles it; it is no module of the shim.

mod init;

fn main() -> std::process::ExitCode {
    init::main(std::env::args_os().skip(1).collect())
}
