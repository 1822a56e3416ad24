//! The integration tests of `rcon-shim`, as one program: each file beside this one is a module.

mod common;
mod confinement;
mod life;
mod limits;
mod streams;
