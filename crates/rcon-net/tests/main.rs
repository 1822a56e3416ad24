//! The integration tests of `rcon-net`, as one program: each file beside this one is a module.

mod announcing;
mod bridges;
mod guard;
mod host;
mod impostors;
mod looking;
mod macvlan;
mod mesh;
mod plain_overlay;
mod published;
mod scale;
mod support;
mod unruly_containers;
mod vips;
