//! Networks that other people's plugins make, by the Container Network Interface (CNI specification 1.0,
//! github.com/containernetworking/cni/blob/spec-v1.0.0/SPEC.md).
//!
//! In flow a list of plugins as an administrator wrote it and a container's namespace; out flows what the plugins say that they have made.
//! Nothing here touches the kernel: the plugins do, and what they say is believed no further than it can be checked.

mod call;
mod conflist;
mod outcome;
mod plugs;
#[cfg(test)]
mod tests;

pub use conflist::Conflist;
pub(crate) use conflist::Wishes;
pub(crate) use outcome::lease;
pub use plugs::{Plug, Plugs};
