//! Networks in the Docker Engine API. A parameter `minor` is the N of the API version 1.N.

mod create;
mod document;

pub use create::CreateRequest;
pub use document::{Described, containers, document, find, peers};
