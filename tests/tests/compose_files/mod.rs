//! Compose files as projects publish them: their data, their sidecars, their names and their hooks.

mod anonymous_volumes;
mod binds;
mod guards;
mod hooks;
mod keys;
mod names;
mod published;
mod relative_binds;
mod sidecars;
