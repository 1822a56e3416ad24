//! What network policy has denied: read from the kernel by address, kept by name, and gathered from all nodes.
//!
//! The tally is in memory. After a restart it has what the kernel still knows: the flows between containers that are still there.

mod collector;
mod counters;
mod gather;
mod tally;

pub use collector::Collector;
pub use gather::DenialsService;
pub(crate) use tally::Series;
