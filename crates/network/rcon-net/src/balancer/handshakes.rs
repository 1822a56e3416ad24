//! Lets a TCP handshake that its backend does not answer move to another backend.
//!
//! Conntrack pins a connection to the backend of its first SYN, and a retransmission does not renew that entry. With the kernel's
//! timeout, a client of a dead backend retries in vain for two minutes, and so does any later connection that reuses its port.

use std::io;

use crate::sysctl;

const SETTING: &str = "net/netfilter/nf_conntrack_tcp_timeout_syn_sent";
const KERNEL_DEFAULT_SECONDS: &str = "120";
/// Longer than the round trip of any usable path: the setting applies to all connections through the namespace.
const SECONDS: &str = "2";

/// Shortens the timeout in the calling thread's namespace, unless somebody has chosen another one there.
pub(super) fn expire_unanswered() -> io::Result<()> {
    if sysctl::read(SETTING).as_deref() == Some(KERNEL_DEFAULT_SECONDS) { sysctl::write(SETTING, SECONDS) } else { Ok(()) }
}
