//! Images: the inspect document, the rows of `image ls`, and its filters.

pub mod api;
mod filter;
mod view;

pub use filter::Shown;
pub use view::{object, rows};
