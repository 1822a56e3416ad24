//! The limits and intervals of the proxy. `docs/limits.md` states those that users meet.

use std::time::Duration;

pub use rcon_helper::control::{DEADLINE as CONTROL, MAX_LINE as CONTROL_LINE};

/// How often a client's connection is checked against the time limits below.
pub const TICK: Duration = Duration::from_secs(1);
/// For the TLS handshake, for the first request's head, and for each later HTTP/1.1 head from its first byte.
pub const HEAD: Duration = Duration::from_secs(10);
/// A connection without a request is closed after this. Load balancers in front usually keep theirs for 60 s.
pub const IDLE: Duration = Duration::from_secs(75);
/// How long a client may send nothing of a request's body, or read nothing of a response. A gRPC request may pause for any time.
pub const STALL: Duration = Duration::from_secs(60);
/// How long a connection without requests may take to close, and an HTTP/2 upload that is no longer read may go on.
pub const CLOSING: Duration = Duration::from_secs(10);
/// The size of a request's line and headers.
pub const HEAD_BYTES: usize = 64 * 1024;
/// The headers of an HTTP/1.1 request. Up to this number hyper parses them without an allocation.
pub const HEADERS: usize = 100;
/// The headers of a task's HTTP/1.1 response.
pub const RESPONSE_HEADERS: usize = 500;
/// Concurrent streams of an HTTP/2 connection.
pub const STREAMS: u32 = 128;
/// What an HTTP/2 peer may send ahead on one stream.
pub const STREAM_WINDOW: u32 = 512 * 1024;
/// What a client may always send ahead on all streams of its connection.
pub const CLIENT_WINDOW: u32 = 1024 * 1024;
/// What all clients together may send ahead beyond that, so that unread streams block no others.
pub const WINDOW_BUDGET: usize = 256 * 1024 * 1024;
/// What an HTTP/2 connection reads before the unread frames of its streams are merged.
pub const READ_BURST: usize = 32 * 1024;
/// The size up to which they are merged.
pub const FRAME_BYTES: usize = 16 * 1024;
/// The pieces of a body that wait to be written on one HTTP/2 stream.
pub const QUEUED_FRAMES: usize = 32;
/// The 1xx responses that are forwarded for one request. Their headers may have [`HEAD_BYTES`] together.
pub const INTERIM_RESPONSES: usize = 1000;
/// How long a task has to answer `Expect: 100-continue` before the proxy does. Clients usually wait for 1 s.
pub const CONTINUE: Duration = Duration::from_millis(250);
/// What is buffered in each direction of an HTTP/1.1 connection, and for sending on an HTTP/2 stream.
pub const BUFFER_BYTES: usize = 128 * 1024;
/// What a client's socket holds that is not sent yet. A small amount keeps the streams of an HTTP/2 connection from delaying each other.
pub const UNSENT_BYTES: u32 = 128 * 1024;

/// Connections that wait to be accepted; `net.core.somaxconn` may lower it.
pub const BACKLOG: i32 = 4096;
/// The pause after `accept` has failed, as it does without descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections of all clients, and also their concurrent requests. Each takes a descriptor, so a low open file limit lowers it.
pub const CONNECTIONS: usize = 16_384;
/// One address, or one IPv6 /64, gets this fraction of [`CONNECTIONS`], unless it is a trusted proxy.
pub const CLIENT_SHARE: usize = 8;

/// For a connection to a backend; it allows for one lost SYN.
pub const CONNECT: Duration = Duration::from_millis(2500);
/// How long refused connections are tried again: a task without a health check gets traffic before it listens.
pub const CONNECT_RETRY: Duration = Duration::from_secs(2);
/// The pause before a backend is tried that has failed already.
pub const CONNECT_PAUSE: Duration = Duration::from_millis(50);
/// Backends that a request tries even after [`CONNECT_RETRY`].
pub const CONNECT_ATTEMPTS: u32 = 3;
/// How often a request tries the task that its cookie names, within [`CONNECT_RETRY`]. Another task does not have its session.
pub const STICKY_ATTEMPTS: u32 = 10;
/// How long other backends are preferred to one that refused a connection.
pub const AVOID_REFUSED: Duration = Duration::from_millis(500);
/// The same for one that did not answer; its node is probably down.
pub const AVOID_SILENT: Duration = Duration::from_secs(10);
/// The pause between rounds of probes.
pub const PROBE: Duration = Duration::from_secs(1);
/// Concurrent probes, and also concurrent checks.
pub const PROBES: usize = 64;
/// The responses of one backend by which a route is judged, and the most requests of one check.
pub const RECENT_RESPONSES: u32 = 16;
/// The fewest responses that show that a route fails.
pub const FAILING_RESPONSES: u32 = 3;
/// For each request of a check, up to the head of its response.
pub const CHECK: Duration = Duration::from_secs(2);
/// The time between new tables and the check of their new backends, in which other nodes follow the same change.
pub const CHECK_DELAY: Duration = Duration::from_millis(50);
/// The least pause between checks of a backend.
pub const CHECK_PAUSE: Duration = Duration::from_secs(2);
/// After so many checks, a backend that has never given a valid response is left alone.
pub const UNANSWERED_CHECKS: u32 = 3;
/// Connections that must break before a backend's first response to count as a fault: those of three requests with their resends.
pub const BREAKS: u32 = 3 * (RESENDS + 1);
/// How long an invalid response counts as a fault. Probes send no request, so they cannot end it.
pub const INVALID_RESPONSE: Duration = Duration::from_secs(60);
/// How often an idempotent request without a body is sent again when its connection breaks before the response.
pub const RESENDS: u32 = 2;
/// A peer that acknowledges nothing, or keeps its TCP window closed, for this long is gone. Silent connections are probed after half of it.
pub const DEAD_PEER: Duration = Duration::from_secs(60);
/// The same for a backend whose window cannot close: one that speaks HTTP/2, or gets no large body. So a lost node delays few requests.
pub const DEAD_BACKEND: Duration = Duration::from_secs(10);
/// A body that fits the window of a task that does not read yet.
pub const SMALL_BODY_BYTES: u64 = 16 * 1024;
/// The TCP maximum segment size of a WebSocket's connection to a backend. The task's node can read it from the task's socket, and so tells
/// a WebSocket from a request that it has to wait for. It is below that of every usual path, and must never change.
pub const WEBSOCKET_MSS: u32 = 1111;

/// Idle HTTP/1.1 connections to one backend.
pub const POOL_IDLE: usize = 256;
/// The most connections that are opened only to reach all tasks of a node.
pub const POOL_SPREAD: usize = 32;
/// A connection to a backend gets no new request after this, so that the tasks of a node share the load over time.
pub const POOL_AGE: Duration = Duration::from_secs(60);
/// A request that cannot be sent again only takes a connection that was used this recently. Common servers close theirs after 2 s or more.
pub const POOL_FRESH: Duration = Duration::from_secs(1);
/// Requests on one HTTP/2 connection to a backend: the least that RFC 9113 §6.5.2 recommends servers to allow.
pub const POOL_STREAMS: usize = 100;
/// An HTTP/2 connection to a backend gets no new request once the task has taken nothing of a body for this long.
pub const POOL_STALL: Duration = Duration::from_millis(250);
/// A body that is known to be larger gets an HTTP/2 connection of its own: it could fill the default window (RFC 9113 §6.9.2).
pub const POOL_BODY_BYTES: u64 = 65_535;
/// How often closed and old connections are removed from the pools.
pub const POOL_SWEEP: Duration = Duration::from_secs(5);
/// How long requests on a retired pool hold back the applied revision. The leader waits 2 s for that.
pub const RETIRE: Duration = Duration::from_secs(1);
/// How often that is looked at, and whether a process that ends has connections left.
pub const DRAIN_POLL: Duration = Duration::from_millis(5);

/// After a handover, connections go on for this long before they are told to close. Not every HTTP/2 client repeats what GOAWAY refuses.
pub const HANDOVER_GRACE: Duration = Duration::from_secs(30);
/// After that, how long WebSockets and other open requests keep the old process.
pub const HANDOVER_DRAIN: Duration = Duration::from_secs(3600);
/// How long open requests keep a process that was told to stop.
pub const STOP_DRAIN: Duration = Duration::from_secs(10);

/// The most threads that serve requests.
pub const THREADS: usize = 8;
/// The size at which the access log is rotated. One older file is kept.
pub const ACCESS_LOG_BYTES: u64 = 32 * 1024 * 1024;
/// What may wait to be written to the access log; further lines are dropped and counted.
pub const ACCESS_LOG_BUFFER: usize = 4 * 1024 * 1024;
/// How often the access log is written.
pub const ACCESS_LOG_FLUSH: Duration = Duration::from_millis(200);

/// For a predecessor's answer to a request that is passed on to it.
pub const CONTROL_PREDECESSOR: Duration = Duration::from_secs(3);
/// Concurrent connections to the control socket.
pub const CONTROL_CONNECTIONS: usize = 256;

/// The size of a PROXY header, and of a TLS ClientHello while a passthrough route exists: one full TLS record.
pub const PREAMBLE_BYTES: usize = 16 * 1024 + 5;
/// In how many pieces each may arrive. It is parsed again for each.
pub const PREAMBLE_PIECES: usize = 512;
/// What is buffered in each direction of a passthrough connection.
pub const PASSTHROUGH_BYTES: usize = 16 * 1024;
/// The size of the `Authorization` header for a route with `auth`.
pub const CREDENTIALS_BYTES: usize = 1024;
/// How long a request waits for the check of its password.
pub const LOGIN: Duration = Duration::from_secs(20);
/// A failed check is followed by a pause of this many times its duration, so failures take at most a quarter of one core.
pub const LOGIN_PAUSE_FACTOR: u32 = 3;
/// The queues in which clients wait for a check. Each client has one, by a hash of its address.
pub const LOGIN_QUEUES: usize = 1024;
/// Successful logins that are remembered for one htpasswd file.
pub const LOGINS: usize = 16_384;
