//! Alerts: when the problems of a cluster are worth a message, how each kind of receiver wants it, and the HTTP request.
//!
//! Only [`Sender`] does I/O. The leader's loops are in `rcon-manager`.

mod format;
pub mod limits;
mod send;
pub mod settings;
mod tracker;

pub use format::{Notification, Source};
pub use send::{SendError, Sender};
pub use tracker::Tracker;
