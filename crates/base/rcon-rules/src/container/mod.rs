//! The syntax and validation of container options.

pub mod names;
pub mod options;
