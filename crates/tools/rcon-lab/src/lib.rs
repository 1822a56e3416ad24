//! A lab: several hosts on one machine, each a set of namespaces with a real `rcond` in it, joined by a fabric that can be made
//! to fail.
//!
//! A host has network, mount, PID, UTS and cgroup namespaces of its own, a private `/run`, and a first process that only
//! reaps. Killing that process is the power-off. The fabric is made the same way, with a bridge inside. What flows in are calls
//! of the tests, of the demo and of `./dev lab`; what flows out are namespaces, processes and recorded frames. A lab never touches the machine's own addresses,
//! devices, firewall or cgroups, and takes itself down whole also after a crash: every process of it is in its cgroups.
//!
//! A host may also be a virtual machine with a kernel of its own ([`VirtualMachine`]), where the machine's lacks something; it may have a
//! [Debian](debian) of its own, too, whose init runs the agent.
//!
//! A host may be at a [`Site`]: in a LAN behind a router with NAT.
//!
//! [`Lab`] makes the hosts, runs commands on them and inflicts their faults; [`capture`] records and judges what the fabric carries.

mod addressing;
mod binaries;
mod boot;
pub mod capture;
pub mod cgroup;
mod command;
mod daemon;
pub mod debian;
mod disk;
mod docker;
pub mod dockerfiles;
mod errand;
mod error;
mod faults;
mod lab;
pub mod limits;
mod load;
mod minio;
mod names;
mod nat;
pub mod network;
pub mod nginx;
mod options;
mod pebble;
pub mod process;
pub mod proxy;
mod record;
pub mod registry_guard;
mod restic;
pub mod role;
pub mod rootfs;
mod vm;
pub mod wait;
mod watchdog;
mod workload;

pub use addressing::Families;
pub use binaries::{Binaries, profile_directory};
pub use docker::DockerEngine;
pub use errand::Finished;
pub use error::LabError;
pub use faults::Direction;
pub use lab::{FabricStatus, HostStatus, Lab, Status};
pub use load::{Load, LoadReport};
pub use minio::Minio;
pub use nat::{Nat, Site};
pub use nginx::Nginx;
pub use options::{DIRECTORY_VARIABLE, Daemon, DataDisk, HostOptions, ID_VARIABLE, LabName, LabOptions, Machine};
pub use pebble::Pebble;
pub use restic::find_restic;
pub use vm::{FileSystem, Processor, VirtualMachine, arm64_package};
pub use workload::{Workload, WorkloadImage};
