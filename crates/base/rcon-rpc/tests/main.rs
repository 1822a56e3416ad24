//! The integration tests of `rcon-rpc`, as one program: each file beside this one is a module.

mod client_check;
mod common;
mod local;
mod network;
