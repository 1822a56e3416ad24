//! The limits of the API.

use std::time::Duration;

/// The largest request line and headers together, in bytes. Filters and registry credentials are in them.
pub const MAX_HEAD_BYTES: usize = 256 * 1024;

/// How long a connection may wait for the head of its next request; Docker's value.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(300);

/// The largest JSON body, in bytes.
pub const MAX_JSON_BYTES: usize = 4 * 1024 * 1024;

/// How long a client may take to send a JSON body.
pub const JSON_TIMEOUT: Duration = Duration::from_secs(30);

/// JSON bodies up to this size do not count against [`JSON_BUDGET_BYTES`], so large ones cannot keep them out.
pub const SMALL_JSON_BYTES: usize = 32 * 1024;

/// The memory that all larger JSON bodies in transit may use together, in bytes.
pub const JSON_BUDGET_BYTES: usize = 64 * 1024 * 1024;

/// How long an upload of an archive may stall.
pub const UPLOAD_IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// How much of a body that its handler has left unread is read before the response, in bytes; Docker's value.
pub const MAX_UNREAD_BODY_BYTES: usize = 256 * 1024;

/// How long the response waits for that.
pub const UNREAD_BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a client may go on sending after its connection's last response.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(300);

/// How long it may stall in that time.
pub const LINGER_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long input is discarded after an attach or exec has ended, so that the client can read the end of the output.
pub const SESSION_LINGER_TIMEOUT: Duration = Duration::from_secs(3);

/// How many clients beyond a socket's limit may finish sending their requests at once, and for how long.
pub const REFUSED_CLIENTS: (usize, Duration) = (16, Duration::from_secs(2));

/// The most clients of a read-only socket.
pub const MAX_READ_ONLY_CLIENTS: usize = 256;

/// The longest key of a filter, in bytes. It is copied for each of its values.
pub const MAX_FILTER_KEY_BYTES: usize = 64;

/// The most filters in a request to a read-only socket. One that is a pattern can take 64 KiB when compiled.
pub const MAX_READ_ONLY_FILTERS: usize = 256;

/// How long requests in progress may go on when the daemon stops.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// The most clients of the full socket: half as many as the gRPC socket takes, since each uses two descriptors.
#[must_use]
pub fn max_clients() -> usize {
    rcon_rpc::limits::max_local() / 2
}
/// How soon after a client's lookup of a tag the write of a service counts as its result.
pub const LOOKUP_LIFETIME: Duration = Duration::from_secs(10);
/// The most such lookups that are remembered.
pub const REMEMBERED_LOOKUPS: usize = 256;
/// How long an update takes to compare a tag, which the user may not want looked up, with the service's image.
pub const UNPIN_LOOKUP: Duration = Duration::from_secs(10);
