//! The request for a container, as a node reads it. Pure.
//!
//! A node converts the request's limits and privileges into the runtime's types with [`resources`] and [`security`], and checks them
//! against its host. A manager runs the same code in [`check`] against a host that can do everything, and so refuses exactly those
//! services that every node would reject.

mod check;
mod convert;
#[cfg(test)]
mod tests;

pub use check::{check, check_shared_network};
pub use convert::{resources, security};
