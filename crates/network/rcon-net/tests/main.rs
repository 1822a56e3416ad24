//! The integration tests of `rcon-net`, as one program: each file beside this one is a module.

mod announcing;
mod bridges;
mod connection_limit;
mod fence;
mod firewalled;
mod floating;
mod guard;
mod host;
mod impostors;
mod looking;
mod macvlan;
mod mesh;
mod own_settings;
mod plain_overlay;
mod published;
mod scale;
mod stopped;
mod support;
mod unruly_containers;
mod vips;
