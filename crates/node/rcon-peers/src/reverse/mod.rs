//! Connections from managers to nodes that they cannot dial. The node dials each manager and offers it a stream; the manager uses that
//! stream in place of a TCP connection to the node's control port. Other nodes reach it through a manager ([`through_managers`]).

mod offering;
mod offers;
mod pipe;
mod requests;
mod stream;

pub(super) use offering::connect_to_self;
pub use offering::offer_connections;
pub use offers::Offers;
pub(super) use pipe::{QUEUE, pipe};
pub(super) use stream::{open, through_managers};
