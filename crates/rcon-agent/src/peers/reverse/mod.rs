//! Connections from managers to nodes behind NAT. The node dials each manager and offers it a stream; the manager uses that stream in
//! place of a TCP connection to the node's control port.

mod offering;
mod offers;
mod pipe;

pub use offering::offer_connections;
pub use offers::Offers;
