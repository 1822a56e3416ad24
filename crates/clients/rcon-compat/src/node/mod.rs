//! Nodes: the inspect document, the row of `node ls`, and its filters.

mod view;

pub use rcon_rules::node::Filter;
pub(crate) use view::capitalised;
pub use view::{object, pretty, row};
