//! YAML text to [`Node`](crate::node::Node)s and back.

mod read;
mod write;

pub use read::read;
pub use write::{write, write_in_order};
