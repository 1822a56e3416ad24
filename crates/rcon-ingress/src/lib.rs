//! The HTTP and HTTPS proxy of an ingress node (`rcond ingress`).

pub mod control;
pub mod limits;
