//! Networks: the inspect document, the row of `network ls`, its filters, and the rules between host and cluster networks.

pub mod api;
mod filter;
mod scope;
mod view;

pub use filter::Filter;
pub use scope::{cluster_spec, details, merge, spans_hosts};
pub use view::{object, of_cluster, row, services};
