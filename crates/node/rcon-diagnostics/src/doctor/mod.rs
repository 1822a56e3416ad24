//! `rconctl network doctor`: why a container does not reach another, in words.
//!
//! The doctor runs where he is asked. He has each node tell what it knows ([`DiagnosisService`], served by all), sends probes from one
//! container's network to the other's ([`way`]), and leaves the verdict to a pure function ([`judge`]).

mod colleagues;
mod encryption;
mod examine;
mod from_node;
mod host_check;
mod judge;
mod mesh_probe;
mod mesh_verdict;
mod overlaps;
mod party;
mod path_check;
mod policy_facts;
mod policy_probe;
mod policy_service;
mod policy_verdict;
mod probe_target;
mod remedy;
mod service;
mod tasks;
mod throughput;
mod unconnected;
mod visible;
mod way;

pub use examine::DoctorService;
pub use policy_service::DiagnosisService;
pub use service::DiagnosisParts;
pub use throughput::ThroughputService;
