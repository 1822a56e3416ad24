//! Containers: the inspect document, the row of `ps`, and its filters.

pub mod api;
pub mod command_line;
mod declared;
pub mod detach_keys;
pub mod device_requests;
mod filter;
mod health;
pub mod host_config;
pub mod ports;
mod view;

pub use filter::{Filter, Selection};
pub(crate) use health::check_object;
pub use view::{is_up, object, row, state_text};
