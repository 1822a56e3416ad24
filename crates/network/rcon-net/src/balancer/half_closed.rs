//! Keeps the address translation of a TCP connection that one side has closed.
//!
//! A client may shut down its sending side and wait for the answer. Conntrack forgets such a connection after a minute of silence, and
//! the answer then comes from an address that the client does not know.

use std::io;

use crate::sysctl;

const SETTING: &str = "net/netfilter/nf_conntrack_tcp_timeout_close_wait";
const KERNEL_DEFAULT_SECONDS: &str = "60";
/// Not the five days of an open connection: the entry also stays when the client has gone and its server never closes.
const SECONDS: &str = "3600";

/// Raises the timeout in the calling thread's namespace, unless somebody has chosen another one there.
pub(crate) fn keep() -> io::Result<()> {
    if sysctl::read(SETTING).as_deref() == Some(KERNEL_DEFAULT_SECONDS) { sysctl::write(SETTING, SECONDS) } else { Ok(()) }
}
