//! Addresses of networks that live on one host: which subnet a new one gets, and which address a container.
//!
//! Nothing is remembered here. What is in use comes with each question, and the lowest that is free is the answer, as in Docker; so
//! whoever keeps who has what on disk, and asks about that, never gives an address twice.

mod error;
mod pool;
mod subnet;

pub use error::IpamError;
pub use pool::{Pool, lease};
pub use subnet::{Taken, check, choose, overlap};
