//! Nodes: the inspect document, the row of `node ls`, and its filters.

mod filter;
mod view;

pub use filter::Filter;
pub(crate) use view::capitalised;
pub use view::{object, pretty, row};
