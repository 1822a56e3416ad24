//! What the proxy decides about a request or a connection, without I/O or a clock.

pub(crate) mod head;
pub(crate) mod headers;
pub(crate) mod path;
pub(crate) mod refusal;
pub(crate) mod watchdog;
