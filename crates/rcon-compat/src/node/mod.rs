//! Nodes: the inspect document, the row of `node ls`, and its filters.

mod filter;
mod view;

pub use filter::Filter;
pub use view::{object, pretty, row};
