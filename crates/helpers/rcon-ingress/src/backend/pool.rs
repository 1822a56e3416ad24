//! The connections to one backend.
//!
//! The routing mesh picks a task for each connection, so a pool for a node with several tasks keeps several connections and uses them in
//! turn. A retired pool keeps none.

use std::{
    collections::VecDeque,
    error::Error,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use hyper::{
    Request, Response,
    client::conn::http1,
    header::{CONNECTION, EXPECT, HeaderValue},
};
use rcon_identity::rustls::pki_types::ServerName;
use rcon_types::MutexExt;
use tokio::net::TcpStream;

use super::{
    dial::{self, Stream},
    health::Health,
    http2::{Http2, Upload},
    tls,
};
use crate::{
    body::{Content, RequestBody},
    control::Backend,
    interim::Interim,
    limits,
    rules::{headers::Hop, refusal::Refusal},
};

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
    tls_name: Option<ServerName<'static>>,
}

enum Connection {
    /// Before any handshake.
    New(TcpStream),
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
    /// None, and no other request gets the new one.
    Exclusive,
}

/// The connection that a request needs.
#[derive(Debug, Clone)]
pub(super) struct Need {
    pub(super) hop: Hop,
    pub(super) reuse: Reuse,
    /// The SNI, if the task speaks TLS. A server may refuse requests for another host on that connection.
    pub(super) tls_name: Option<ServerName<'static>>,
    /// When a task that takes no data counts as gone.
    pub(super) dead_after: Duration,
}

/// A request's use of a pool. Dropping it returns the connection.
pub(crate) struct Lease {
    pool: Arc<Pool>,
    need: Need,
    connection: Option<Connection>,
    upload: Option<Upload>,
    is_retired: bool,
}

/// Has the request if nothing of it was sent.
pub(super) type Failed = Box<(Option<Request<RequestBody>>, Cause)>;

/// Why a connection gave no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Broken,
    /// The task speaks another protocol.
    Garbage,
    /// The request's body did not arrive.
    Client(Refusal),
}

impl Cause {
    pub(super) fn of_body(error: io::ErrorKind) -> Self {
        Self::Client(if error == io::ErrorKind::TimedOut { Refusal::SlowClient } else { Refusal::Malformed })
    }

    /// For hyper's client, an error of the body that it sends is its user's.
    fn of_http1(error: &hyper::Error) -> Self {
        match error.source().filter(|_| error.is_user()) {
            Some(cause) => Self::of_body(cause.downcast_ref::<io::Error>().map_or(io::ErrorKind::Other, io::Error::kind)),
            None if error.is_parse() => Self::Garbage,
            None => Self::Broken,
        }
    }
}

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
        state.shared.retain(|shared| shared.is_usable() && now - shared.opened < limits::POOL_AGE);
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
            (Hop::Upgrade, _) | (_, Reuse::Never | Reuse::Exclusive) => None,
            (Hop::Http1, _) => state.take_idle(self.spread(), &need, now).map(Connection::Http1),
            (Hop::Http2, _) => state.take_shared(self.spread(), &need).map(Connection::Http2),
        };
        Lease { pool: Arc::clone(self), need, connection, upload: None, is_retired: state.is_retired }
    }

    /// How many connections it takes to reach most of the backend's tasks.
    fn spread(&self) -> usize {
        if self.backend.weight > 1 { (self.backend.weight as usize).saturating_mul(4).min(limits::POOL_SPREAD) } else { 1 }
    }
}

impl State {
    fn take_idle(&mut self, spread: usize, need: &Need, now: Instant) -> Option<Http1> {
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
                && idle.tls_name == need.tls_name
                && (need.reuse == Reuse::Any || now - idle.used < limits::POOL_FRESH)
        };
        let index = self.idle.iter().position(fits)?;
        self.idle.remove(index)
    }

    fn take_shared(&mut self, spread: usize, need: &Need) -> Option<Arc<Http2>> {
        self.shared.retain(|shared| shared.is_usable());
        if self.shared.len() < spread {
            return None;
        }
        let index = self.shared.iter().position(|shared| has_room(shared, need))?;
        let shared = self.shared.remove(index)?;
        self.shared.push_back(Arc::clone(&shared));
        Some(shared)
    }
}

/// For a connection in the pool, whose own reference is no stream.
fn has_room(shared: &Arc<Http2>, need: &Need) -> bool {
    shared.is_usable() && shared.tls_name == need.tls_name && Arc::strong_count(shared) <= shared.max_streams()
}

impl Lease {
    pub(super) fn backend(&self) -> &Backend {
        &self.pool.backend
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.pool.backend.address
    }

    pub(crate) fn task(&self) -> u64 {
        self.pool.backend.task
    }

    /// Lets an HTTP/2 upload outlive the lease: a task may answer first and read then. A gRPC call ends with its response.
    pub(crate) fn detach_upload(&mut self) {
        if let Some(upload) = self.upload.as_mut().filter(|upload| upload.has_pause_limit) {
            upload.task.detach_all();
        }
    }

    /// Whether the pool was retired before the lease began, so that nobody waits for it.
    pub(super) fn is_retired(&self) -> bool {
        self.is_retired
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    pub(super) async fn connect(&mut self) -> io::Result<()> {
        self.connection = Some(Connection::New(dial::connect(self.address(), self.need.hop, self.need.dead_after).await?));
        Ok(())
    }

    /// The socket that [`Self::connect`] has opened.
    pub(super) fn take_socket(&mut self) -> Option<TcpStream> {
        let Connection::New(socket) = self.connection.take_if(|connection| matches!(connection, Connection::New(_)))? else { return None };
        self.pool.health.locked().connected();
        Some(socket)
    }

    async fn handshake(&self, socket: TcpStream) -> Result<Connection, Cause> {
        let Need { hop, reuse, dead_after, tls_name } = self.need.clone();
        let cause = |error: io::Error| if error.kind() == io::ErrorKind::InvalidData { Cause::Garbage } else { Cause::Broken };
        let stream: Box<dyn Stream> = match tls_name.clone() {
            Some(name) => Box::new(Box::pin(tls::handshake(socket, name, hop)).await.map_err(cause)?),
            None => Box::new(socket),
        };
        if hop != Hop::Http2 {
            let (sender, opened) = (dial::http1(stream).await.or(Err(Cause::Broken))?, Instant::now());
            return Ok(Connection::Http1(Http1 { sender, opened, used: opened, dead_after, tls_name }));
        }
        let shared = Arc::new(Http2::open(stream, tls_name).await?);
        let mut state = self.pool.state.locked();
        // Of many requests that have dialled at once, most use their connection alone.
        let is_needed = state.shared.len() < self.pool.spread() || !state.shared.iter().any(|shared| has_room(shared, &self.need));
        let may_keep = !state.is_retired && !self.pool.backend.draining && state.shared.len() < limits::POOL_IDLE;
        if is_needed && may_keep && reuse != Reuse::Exclusive {
            state.shared.push_back(Arc::clone(&shared));
        }
        Ok(Connection::Http2(shared))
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

    pub(super) async fn send(&mut self, mut request: Request<RequestBody>, interim: &Arc<Interim>) -> Result<Response<Content>, Failed> {
        if let Some(socket) = self.take_socket() {
            let opened = Box::pin(self.handshake(socket)).await;
            match opened {
                Ok(connection) => self.connection = Some(connection),
                Err(cause) => return Err(self.fail(Box::new((Some(request), cause)))),
            }
        }
        let sent = match &mut self.connection {
            Some(Connection::Http1(connection)) => {
                // A task that refuses an expected body would read it as the next request, if it is on its way already.
                if self.need.hop == Hop::Http1 && (self.pool.backend.draining || request.headers().contains_key(EXPECT)) {
                    request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                    self.need.reuse = Reuse::Exclusive;
                }
                let interim = Arc::clone(interim);
                hyper::ext::on_informational(&mut request, move |early| interim.push(early.status(), early.headers().clone()));
                match connection.sender.try_send_request(request).await {
                    Ok(response) => Ok(response.map(Content::Http1)),
                    Err(mut error) => Err(Box::new((error.take_message(), Cause::of_http1(error.error())))),
                }
            }
            Some(Connection::Http2(shared)) => Box::pin(shared.send(request, interim, &mut self.upload)).await,
            Some(Connection::New(_)) | None => Err(Box::new((Some(request), Cause::Broken))),
        };
        sent.inspect(|_| self.pool.health.locked().responded()).map_err(|failed| self.fail(failed))
    }

    fn fail(&mut self, failed: Failed) -> Failed {
        self.connection = None;
        if !matches!(failed.1, Cause::Client(_)) {
            self.pool.health.locked().broke(failed.1 == Cause::Garbage, Instant::now());
        }
        failed
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.pool.state.locked();
        state.leases -= 1;
        let is_kept =
            self.need.hop == Hop::Http1 && self.need.reuse != Reuse::Exclusive && !state.is_retired && !self.pool.backend.draining;
        if let Some(Connection::Http1(connection)) = self.connection.take().filter(|_| is_kept) {
            if state.idle.len() >= limits::POOL_IDLE {
                state.idle.pop_front();
            }
            state.idle.push_back(Http1 { used: Instant::now(), ..connection });
        }
    }
}
