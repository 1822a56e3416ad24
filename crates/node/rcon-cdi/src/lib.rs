//! The Container Device Interface (CDI): specification files, the devices that they define, and their edits to an OCI specification.
//!
//! In: the text of files ([`Specification::parse`]), and a container's device requests. Out: the devices of a host ([`Catalog`]), and the
//! edited OCI specification ([`Catalog::inject`]). Nothing here reads a file.
//!
//! The CDI project's crate is not used: it does its own I/O, and always brings `jsonschema`, `clap` and the unmaintained `serde_yaml`.

mod catalog;
mod edits;
mod inject;
mod limits;
mod specification;
#[cfg(test)]
mod tests;

pub use catalog::{Catalog, SpecFile};
pub use inject::HostNode;
pub use limits::{MAX_FILE_BYTES, MAX_FILES};
pub use specification::Specification;
