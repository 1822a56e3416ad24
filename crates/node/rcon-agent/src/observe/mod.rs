//! Diagnostics of this host: the network doctor, metrics and the health endpoint.

pub mod denials;
pub mod doctor;
pub mod figures;
pub mod health;
pub mod paths;
pub mod sample;
