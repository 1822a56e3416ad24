//! The connections to one backend.
//!
//! The routing mesh picks a task for each connection, so a pool for a node with several tasks keeps several connections and uses them in
//! turn. A retired pool keeps none.

use std::{
    collections::VecDeque,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use hyper::{
    Request, Response,
    body::Incoming,
    client::conn::{http1, http2},
    header::{CONNECTION, HeaderValue},
};
use rcon_types::MutexExt;

use super::{dial, health::Health};
use crate::{body::RequestBody, control::Backend, limits, rules::headers::Hop};

#[derive(Debug)]
pub(crate) struct Pool {
    pub(super) backend: Backend,
    pub(super) health: Mutex<Health>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The least recently used first.
    idle: VecDeque<Http1>,
    /// The least recently used first. Each lease holds a further reference.
    shared: VecDeque<Arc<Http2>>,
    leases: usize,
    avoid_until: Option<Instant>,
    is_retired: bool,
}

#[derive(Debug)]
struct Http1 {
    sender: http1::SendRequest<RequestBody>,
    opened: Instant,
    used: Instant,
    dead_after: Duration,
}

#[derive(Debug)]
struct Http2 {
    sender: http2::SendRequest<RequestBody>,
    opened: Instant,
}

enum Connection {
    Http1(Http1),
    Http2(Arc<Http2>),
}

/// Which open connections a request may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    Any,
    /// None that the task may be closing as idle just now.
    Fresh,
    Never,
}

/// The connection that a request needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Need {
    pub(super) hop: Hop,
    pub(super) reuse: Reuse,
    /// For HTTP/1.1: when a task that takes no data counts as gone.
    pub(super) dead_after: Duration,
}

/// A request's use of a pool. Dropping it returns the connection.
pub(crate) struct Lease {
    pool: Arc<Pool>,
    need: Need,
    connection: Option<Connection>,
    is_retired: bool,
}

/// The request if nothing of it was sent, and the error if there was a connection.
pub(super) type Failed = Box<(Option<Request<RequestBody>>, Option<hyper::Error>)>;

impl Pool {
    pub(crate) fn new(backend: Backend) -> Self {
        Self { backend, health: Mutex::default(), state: Mutex::default() }
    }

    /// Closes the idle connections, and the others after their requests.
    pub(crate) fn retire(&self) {
        let mut state = self.state.locked();
        state.is_retired = true;
        state.idle.clear();
        state.shared.clear();
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.state.locked().leases > 0
    }

    /// Drops the connections that are closed or too old.
    pub(crate) fn sweep(&self, now: Instant) {
        let mut state = self.state.locked();
        state.idle.retain(|idle| !idle.sender.is_closed() && now - idle.opened < limits::POOL_AGE);
        state.shared.retain(|shared| !shared.sender.is_closed() && now - shared.opened < limits::POOL_AGE);
    }

    pub(super) fn is_failing(&self, now: Instant) -> bool {
        self.state.locked().avoid_until.is_some_and(|until| now < until)
    }

    pub(super) fn avoid_until(&self, until: Instant) {
        self.state.locked().avoid_until = Some(until);
    }

    pub(super) fn lease(self: &Arc<Self>, need: Need, now: Instant) -> Lease {
        let mut state = self.state.locked();
        state.leases += 1;
        let connection = match (need.hop, need.reuse) {
            (Hop::WebSocket, _) | (_, Reuse::Never) => None,
            (Hop::Http1, _) => state.take_idle(self.spread(), need, now).map(Connection::Http1),
            (Hop::Http2, _) => state.take_shared(self.spread()).map(Connection::Http2),
        };
        Lease { pool: Arc::clone(self), need, connection, is_retired: state.is_retired }
    }

    /// How many connections it takes to reach most of the backend's tasks.
    fn spread(&self) -> usize {
        if self.backend.weight > 1 { (self.backend.weight as usize).saturating_mul(4).min(limits::POOL_SPREAD) } else { 1 }
    }
}

impl State {
    fn take_idle(&mut self, spread: usize, need: Need, now: Instant) -> Option<Http1> {
        while self.idle.front().is_some_and(|idle| idle.sender.is_closed()) {
            self.idle.pop_front();
        }
        if self.idle.len() < spread {
            return None;
        }
        // One is returned as soon as its response has ended or is given up, which its own task may not have noticed yet.
        let fits = |idle: &Http1| {
            idle.sender.is_ready()
                && idle.dead_after == need.dead_after
                && (need.reuse == Reuse::Any || now - idle.used < limits::POOL_FRESH)
        };
        let index = self.idle.iter().position(fits)?;
        self.idle.remove(index)
    }

    fn take_shared(&mut self, spread: usize) -> Option<Arc<Http2>> {
        self.shared.retain(|shared| !shared.sender.is_closed());
        if self.shared.len() < spread {
            return None;
        }
        let index = self.shared.iter().position(has_room)?;
        let shared = self.shared.remove(index)?;
        self.shared.push_back(Arc::clone(&shared));
        Some(shared)
    }
}

/// For a connection in the pool, whose own reference is no stream.
fn has_room(shared: &Arc<Http2>) -> bool {
    Arc::strong_count(shared) <= limits::POOL_STREAMS
}

impl Lease {
    pub(crate) fn address(&self) -> SocketAddr {
        self.pool.backend.address
    }

    /// Whether the pool was retired before the lease began, so that nobody waits for it.
    pub(super) fn is_retired(&self) -> bool {
        self.is_retired
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    pub(super) async fn connect(&mut self) -> io::Result<()> {
        let (address, opened) = (self.address(), Instant::now());
        if self.need.hop != Hop::Http2 {
            let dead_after = self.need.dead_after;
            let sender = dial::http1(address, self.need.hop, dead_after).await?;
            self.connection = Some(Connection::Http1(Http1 { sender, opened, used: opened, dead_after }));
            return Ok(());
        }
        let shared = Arc::new(Http2 { sender: dial::http2(address).await?, opened });
        let mut state = self.pool.state.locked();
        // Of many requests that have dialled at once, most use their connection alone.
        let is_needed = state.shared.len() < self.pool.spread() || !state.shared.iter().any(has_room);
        if is_needed && !state.is_retired && !self.pool.backend.draining {
            state.shared.push_back(Arc::clone(&shared));
        }
        self.connection = Some(Connection::Http2(shared));
        Ok(())
    }

    /// Makes other backends preferred for a while. Only a pool's first failure is logged.
    pub(super) fn note_failure(&self, service: &str, error: &io::Error) {
        let is_first = self.pool.state.locked().avoid_until.is_none();
        if is_first {
            tracing::warn!(service, backend = %self.address(), %error, "could not connect to a backend");
        }
        self.pool.health.locked().connect_failed(error.kind(), Instant::now());
        let pause = if error.kind() == io::ErrorKind::ConnectionRefused { limits::AVOID_REFUSED } else { limits::AVOID_SILENT };
        self.pool.avoid_until(Instant::now() + pause);
    }

    pub(super) async fn send(&mut self, mut request: Request<RequestBody>) -> Result<Response<Incoming>, Failed> {
        let sent = match &mut self.connection {
            Some(Connection::Http1(connection)) => {
                if self.pool.backend.draining && self.need.hop == Hop::Http1 {
                    request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                connection.sender.try_send_request(request).await
            }
            Some(Connection::Http2(shared)) => shared.sender.clone().try_send_request(request).await,
            None => return Err(Box::new((Some(request), None))),
        };
        match &sent {
            Ok(_) => self.pool.health.locked().responded(),
            Err(error) if error.error().is_user() => {}
            Err(error) => self.pool.health.locked().broke(error.error().is_parse(), Instant::now()),
        }
        sent.map_err(|mut error| {
            // An HTTP/2 connection that has sent GOAWAY refuses new streams long before it is closed.
            if let Some(Connection::Http2(failed)) = self.connection.take().filter(|_| !error.error().is_user()) {
                self.pool.state.locked().shared.retain(|shared| !Arc::ptr_eq(shared, &failed));
            }
            Box::new((error.take_message(), Some(error.into_error())))
        })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.pool.state.locked();
        state.leases -= 1;
        let is_kept = self.need.hop == Hop::Http1 && !state.is_retired && !self.pool.backend.draining;
        if let Some(Connection::Http1(connection)) = self.connection.take().filter(|_| is_kept) {
            if state.idle.len() >= limits::POOL_IDLE {
                state.idle.pop_front();
            }
            state.idle.push_back(Http1 { used: Instant::now(), ..connection });
        }
    }
}
