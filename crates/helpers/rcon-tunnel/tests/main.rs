//! The integration tests of `rcon-tunnel`, as one program: each file beside this one is a module, except the
//! programs that `Cargo.toml` lists.

mod datapath;
mod fail_closed;
mod fairness;
mod interop;
mod lab;
mod updates;
