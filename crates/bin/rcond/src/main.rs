//! `rcond`: configuration, then wiring, then signals. Its other roles are told by the first argument:
//!
//! - `rcond` is the agent, and a manager when its node is one;
//! - `rcond tunnel …` is the encrypted datapath;
//! - `rcond dns …` answers the containers' queries;
//! - `rcond relay …` holds the host's published ports;
//! - `rcond peer-paths …` chooses the paths to nodes that may need a relay;
//! - `rcond paths-broker` does for it what needs privileges;
//! - `rcond peer-relay …` forwards encrypted packets between nodes that have no direct path;
//! - `rcond ingress …` is the HTTP and HTTPS proxy for routes;
//! - `rcond unpack …` writes an image's layer to disk in a sandbox;
//! - `rcond repository` runs one operation on a backup repository;
//! - `rcond clear …` takes an agent's networks out of the kernel, for packages that are removed;
//! - `rcond doctor …` looks whether the host is fit for an agent;
//! - `rcond manual` prints the agent's manual page, for packages; `rcond manual settings` and `metrics` print pages of the manual.

mod attributes;
mod config;
mod daemon;
mod data_mount;
mod docker_sockets;
mod doctor;
#[cfg(target_env = "gnu")]
mod heap;
mod host_details;
mod local_services;
mod locking;
mod log_escape;
mod log_limit;
mod logging;
mod migrate;
mod node;
mod reference;
mod remap;
mod replica_mounts;
mod roles;
mod shared_port;
mod shutdown;
mod supervisor;

use std::process::ExitCode;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let _program = arguments.next();
    let role = arguments.next().and_then(|role| role.into_string().ok());
    if let Some(role @ ("tunnel" | "dns" | "relay" | "peer-paths" | "paths-broker" | "peer-relay" | "ingress" | "unpack")) = role.as_deref()
    {
        // Started as /proc/self/exe, it would be `exe` to `top`, `ss` and the doctor. It works under that name, too.
        let _ = std::fs::write("/proc/self/comm", format!("rcond-{role}"));
    }
    match role.as_deref() {
        Some("tunnel") => roles::tunnel(arguments.collect()),
        Some("dns") => roles::dns(arguments.collect()),
        Some("relay") => roles::relay(arguments.collect()),
        Some("peer-paths") => roles::peer_paths(arguments.collect()),
        Some("paths-broker") => roles::paths_broker(),
        Some("peer-relay") => roles::peer_relay(arguments.collect()),
        Some("ingress") => roles::ingress(arguments.collect()),
        Some("unpack") => roles::unpack(arguments.collect()),
        Some("repository") => rcon_repository::main(),
        Some("clear") => roles::clear(arguments.collect()),
        Some("doctor") => roles::doctor(arguments.collect()),
        Some("manual") => roles::manual(arguments.collect()),
        _ => roles::agent(),
    }
}
