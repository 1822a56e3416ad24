//! Services and tasks: inspect documents, the rows of `service ls` and `service ps`, and their filters.

mod filter;
pub mod words;

pub use filter::{ServiceFilter, TaskFilter};
