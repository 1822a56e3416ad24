//! Images: the inspect document, the rows of `image ls`, and its filters.

pub mod api;
mod filter;
pub mod kept;
mod view;
pub mod volumes;

pub use filter::Shown;
pub use view::{object, rows};
