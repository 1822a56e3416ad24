//! The integration tests of `rcon-raft`, as one program: each file beside this one is a module.

mod cluster;
mod full_disk;
mod joining;
mod rollback;
mod support;
mod transfer;
mod upgrade;
