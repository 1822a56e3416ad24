//! The integration tests of `rcon-state`, as one program: each file beside this one is a module.

mod logins;
mod migrate;
mod operations;
mod properties;
mod services;
