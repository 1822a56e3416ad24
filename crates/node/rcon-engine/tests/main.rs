//! The integration tests of `rcon-engine`, as one program: each file beside this one is a module.

mod life;
mod limits;
mod lost_records;
mod recovery;
mod replicas;
mod storage;
mod support;
