//! Nodes: the inspect document, the row of `node ls`, and its filters.

mod view;

pub(crate) use view::capitalised;
pub use view::{object, pretty, row};
