//! Clusters of real `rcond` processes for the tests: made in a lab, asked through `rconctl` as a person would, gone at the end.
//!
//! What flows in are the programs of one build (`RCON_BIN_DIR`, or those beside the test). Nothing but [`history`] talks gRPC and
//! nothing looks into a daemon: a test sees what a user sees.

mod cluster;
mod condition;
mod database;
mod debian;
mod docker;
pub mod history;
mod namespace;
mod older;
mod programs;
mod rconctl;
mod readme;
pub mod registry;
mod secrecy;
mod seeds;
mod services;
mod simulated_nodes;
mod sshd;
mod standby;
mod terminal;

pub use cluster::{Cluster, IMAGE, machine_can};
pub use condition::{eventually, eventually_within, within};
pub use database::Database;
pub use debian::Debian;
pub use docker::{Client, DOCKER_SOCKET, Docker, HttpResponse};
pub use namespace::inside;
pub use older::{PREVIOUS_RELEASE, older_build};
pub use programs::{Programs, bind_program};
pub use rconctl::{Node, Rconctl};
pub use readme::commands;
pub use secrecy::assert_stacks_are_encrypted;
pub use seeds::seeds;
pub use services::Task;
pub use sshd::Laptop;
pub use standby::Standby;
pub use terminal::Terminal;
