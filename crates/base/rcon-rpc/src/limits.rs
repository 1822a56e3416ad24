//! Every bound of this crate, in one place. Deadlines of requests are in [`crate::deadline`].

use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit};

/// The largest message either side takes, in bytes: tonic's own default, four times the largest transaction. Whoever sends
/// more (snapshots, images) cuts it into chunks.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// The largest list that a client puts together from batches, in bytes.
pub const MAX_LIST_BYTES: usize = 1 << 30;
/// How long a client waits for the next batch. The server has the whole list before it sends the first.
pub const BATCH_TIMEOUT: Duration = Duration::from_secs(30);
/// How long it may take to reach a peer: name, TCP and TLS together.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long nothing may come back before another connection is begun beside the first; until [`CONNECT_TIMEOUT`] that makes eight at most.
pub const CONNECT_AGAIN: Duration = Duration::from_millis(250);
/// The largest TCP segment, in both directions: what every path of IPv6 carries (RFC 8200 §5, less the headers of IPv6 and TCP). Nodes hear
/// each other also where the path between them swallows what is larger.
pub const MAX_SEGMENT_BYTES: u32 = 1280 - 40 - 20;
/// How many addresses of one node are tried.
pub const MAX_SET_ADDRESSES: usize = 32;
/// How long an address is tried alone before the next (RFC 8305 §5).
pub const ADDRESS_HEAD_START: Duration = Duration::from_millis(250);
/// The same for a node's preferred address that worked last time: a busy node should not get several handshakes from each client.
pub const PROVEN_HEAD_START: Duration = Duration::from_millis(750);
/// The same when another address worked last time.
pub const FAILED_HEAD_START: Duration = Duration::from_millis(50);
/// How long the preferred address may still win after another has answered. It is longer than [`CONNECT_AGAIN`], so that the end of a
/// partition does not move a connection to a worse address by chance.
pub const PREFERRED_GRACE: Duration = Duration::from_millis(300);
/// How many addresses of one host name are tried.
pub const MAX_ADDRESSES_TRIED: usize = 4;
/// How long a client may take for its TLS handshake: by then it has given up itself.
pub const HANDSHAKE_TIMEOUT: Duration = CONNECT_TIMEOUT;
/// How many clients may be in their handshake at a moment; for one more, whoever has the most loses the oldest.
/// The nodes of a lost manager come in a burst, and each that is dropped wastes a signature and backs off. See [`max_handshakes`].
pub const MAX_HANDSHAKES: usize = 1024;
/// How many clients without a certificate (joiners) may be connected at a moment; shared in the same way.
pub const MAX_ANONYMOUS: usize = 64;
/// How long a client without a valid certificate may stay.
pub const ANONYMOUS_LIFE: Duration = Duration::from_secs(60);
/// How often a connection looks whether its certificate is over: the host's clock may be set at any time.
pub const CERTIFICATE_LOOK: Duration = Duration::from_secs(60);
/// How many clients of the unix socket may be connected at a moment without restriction; see [`max_local`].
pub const MAX_LOCAL: usize = 4096;
/// How many more are served, except for requests that wait indefinitely. For one more, the oldest of these is disconnected.
pub const MAX_LOCAL_OVERFLOW: usize = 128;
/// Connections that are accepted and not yet served.
pub const ACCEPTED_QUEUE: usize = 32;
/// Requests in flight on one connection.
pub const MAX_STREAMS: u32 = 1024;
/// The largest header list of a request or a response, in bytes; a failure with all its causes fits.
pub const MAX_HEADER_BYTES: u32 = 16 * 1024;
/// The window of one stream, in bytes: large enough that a snapshot fills a link of 1 Gbit/s and 8 ms.
pub const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
/// The window of one connection, in bytes.
pub const CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// After how much silence a client asks whether the connection lives. In a partition TCP tries again after 0.2, 0.6, 1.4 and 3 s: the connection must be
/// given up within a second of the third, or a node is back later than that. `TCP_THIN_LINEAR_TIMEOUTS` was measured to change nothing.
pub const CLIENT_KEEPALIVE: Duration = Duration::from_millis(300);
/// How long it waits for the answer.
pub const CLIENT_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a server asks; it only has to find connections to hosts that vanished.
pub const SERVER_KEEPALIVE: Duration = Duration::from_secs(10);
/// How long it waits for the answer.
pub const SERVER_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long open requests may go on after a server is told to stop.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// How long the accept loop rests after the system refused a connection (no more descriptors).
pub const ACCEPT_REST: Duration = Duration::from_millis(100);
/// The buffer of each direction of an in-process connection, in bytes.
pub const IN_PROCESS_BUFFER_BYTES: usize = 256 * 1024;

/// The most characters of a status message.
pub const MAX_STATUS_MESSAGE: usize = 512;
/// The most characters of a failure's message or hint.
pub const MAX_FAILURE_TEXT: usize = 1024;
/// The most characters of one cause.
pub const MAX_CAUSE: usize = 512;
/// The most causes.
pub const MAX_CAUSES: usize = 6;
/// The most bytes of a failure in the details of a status: base64 of it leaves room in [`MAX_HEADER_BYTES`].
pub const MAX_DETAIL_BYTES: usize = 8 * 1024;

/// [`MAX_LOCAL`], or a quarter of this process's limit of open files if that is less: clients must not use up its descriptors.
#[must_use]
pub fn max_local() -> usize {
    MAX_LOCAL.min(open_files() / 4)
}

/// [`MAX_HANDSHAKES`], or an eighth of this process's limit of open files if that is less.
#[must_use]
pub fn max_handshakes() -> usize {
    (open_files() / 8).clamp(1, MAX_HANDSHAKES)
}

fn open_files() -> usize {
    getrlimit(Resource::RLIMIT_NOFILE).ok().and_then(|(soft, _)| usize::try_from(soft).ok()).unwrap_or(usize::MAX)
}
