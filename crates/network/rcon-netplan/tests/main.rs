//! The integration tests of `rcon-netplan`, as one program: each file beside this one is a module.

mod bridges;
mod convergence;
mod plan;
mod support;
