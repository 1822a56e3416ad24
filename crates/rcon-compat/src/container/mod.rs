//! Containers: the inspect document, the row of `ps`, and its filters.

mod declared;
mod filter;
mod health;
pub mod host_config;
pub mod ports;
mod view;

pub use filter::{Filter, Selection};
pub(crate) use health::check_object;
pub use view::{is_up, object, row};
