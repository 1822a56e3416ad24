//! Secrets and configs: inspect documents, rows, filters, the syntax of `--secret` and `--config`, and templates in their data.

pub mod reference;
mod view;

pub use view::{object, pretty, row};
