//! Programs installed with `cargo install`.
