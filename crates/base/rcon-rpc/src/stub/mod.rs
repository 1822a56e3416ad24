//! What the generated clients and servers share (`build/stubs.rs`). Messages pass through tonic as trait objects, so that its code is
//! compiled once and not for each method.

pub mod client;
pub mod codec;
pub mod server;
