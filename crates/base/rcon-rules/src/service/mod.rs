//! The filters of services and tasks, and Docker's names for their enumerations.

mod filter;
pub mod words;

pub use filter::{ServiceFilter, TaskFilter};
