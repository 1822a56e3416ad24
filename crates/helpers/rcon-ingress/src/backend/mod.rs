//! The side of the proxy that faces tasks: it chooses a backend for each request, and tries again where that is safe.

mod check;
mod choice;
mod dial;
mod health;
mod http2;
mod pool;
mod probe;
mod responses;
mod tls;

use std::{io, sync::Arc, time::Instant};

use arc_swap::ArcSwap;
use hyper::{Request, Response, StatusCode, body::Body};
use rcon_identity::rustls::pki_types::ServerName;
use rcon_types::MutexExt;
use tokio::{net::TcpStream, time::sleep};

use self::pool::{Cause, Need, Reuse};
pub(crate) use self::{
    check::check_backends,
    choice::Backends,
    dial::detect_dead_peer,
    pool::{Lease, Pool},
    probe::probe_backends,
    responses::Responses,
};
use crate::{
    body::{Content, RequestBody},
    interim::Interim,
    limits,
    rules::{headers::Hop, refusal::Refusal},
    table::{Route, Table},
};

/// Why a request has no response from a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendError {
    NoBackend,
    Refused,
    Silent,
    Broken,
    /// The request's body did not arrive.
    Client(Refusal),
}

impl SendError {
    pub(crate) const fn response(self) -> (StatusCode, &'static str) {
        match self {
            Self::NoBackend => (StatusCode::SERVICE_UNAVAILABLE, "the service has no task that is running and healthy\n"),
            Self::Refused => (StatusCode::BAD_GATEWAY, "the service does not accept connections on the route's port\n"),
            Self::Silent => (StatusCode::GATEWAY_TIMEOUT, "the service cannot be reached\n"),
            Self::Broken => (StatusCode::BAD_GATEWAY, "the service sent no valid response in the route's protocol\n"),
            Self::Client(refusal) => refusal.response(),
        }
    }
}

/// How a request is to reach a task.
pub(crate) struct Delivery {
    pub(crate) hop: Hop,
    /// The SNI, if the task speaks TLS.
    pub(crate) tls_name: Option<ServerName<'static>>,
    /// The task that a sticky cookie names, or 0.
    pub(crate) task: u64,
    pub(crate) interim: Arc<Interim>,
}

/// Sends a request to one of the route's backends, and waits for the response's head without a time limit. The lease must be kept until the
/// body has been read.
pub(crate) async fn send(
    table: &ArcSwap<Table>,
    mut route: Arc<Route>,
    mut request: Request<RequestBody>,
    delivery: Delivery,
) -> Result<(Response<Content>, Lease), SendError> {
    let Delivery { hop, tls_name, task, interim } = delivery;
    let is_repeatable = request.method().is_idempotent() && request.body().is_end_stream();
    let size = request.body().size_hint();
    let is_small = hop == Hop::Http1 && size.upper().is_some_and(|size| size <= limits::SMALL_BODY_BYTES);
    let dead_after = if is_small || hop == Hop::Http2 { limits::DEAD_BACKEND } else { limits::DEAD_PEER };
    let reuse = match hop {
        Hop::Http2 if size.lower() > limits::POOL_BODY_BYTES => Reuse::Exclusive,
        _ if is_repeatable => Reuse::Any,
        _ => Reuse::Fresh,
    };
    let (mut need, mut resends) = (Need { hop, reuse, tls_name, dead_after }, 0);
    loop {
        let mut lease = acquire(table, &mut route, &need, task).await?;
        let copy = is_repeatable.then(|| copy_of(&request));
        let (unsent, cause) = match lease.send(request, &interim).await {
            Ok(response) if response.status() == StatusCode::SWITCHING_PROTOCOLS && hop != Hop::Upgrade => return Err(SendError::Broken),
            Ok(response) => {
                if let Some(responses) = route.responses.get(lease.backend()) {
                    responses.locked().record(response.status());
                }
                return Ok((response, lease));
            }
            Err(failed) => *failed,
        };
        if let Cause::Client(refusal) = cause {
            return Err(SendError::Client(refusal));
        }
        route.metrics.count_backend_error();
        request = unsent.or(copy).filter(|_| resends < limits::RESENDS && cause != Cause::Garbage).ok_or(SendError::Broken)?;
        resends += 1;
        if need.reuse != Reuse::Exclusive {
            // The other idle connections may be as stale as this one.
            need.reuse = Reuse::Never;
        }
        follow(table, &mut route);
    }
}

/// Opens a TCP connection to one of the route's backends. As with a WebSocket, a task that is withdrawn does not wait for its end.
pub(crate) async fn connect(table: &ArcSwap<Table>, mut route: Arc<Route>) -> Result<TcpStream, SendError> {
    let need = Need { hop: Hop::Upgrade, reuse: Reuse::Exclusive, tls_name: None, dead_after: limits::DEAD_PEER };
    acquire(table, &mut route, &need, 0).await?.take_socket().ok_or(SendError::Broken)
}

/// Tries backends until one has a connection.
async fn acquire(table: &ArcSwap<Table>, route: &mut Arc<Route>, need: &Need, task: u64) -> Result<Lease, SendError> {
    let (started, mut failed_connects) = (Instant::now(), 0);
    let (mut now, mut sticky_attempts) = (started, limits::STICKY_ATTEMPTS);
    loop {
        let own = route.backends.of_task(task, now).filter(|_| sticky_attempts > 0);
        let is_own = own.is_some();
        let mut lease = own.or_else(|| route.backends.choose(now)).ok_or(SendError::NoBackend)?.lease(need.clone(), now);
        if lease.is_retired() && follow(table, route) {
            continue;
        }
        let connected = if lease.is_connected() { Ok(()) } else { Box::pin(lease.connect()).await };
        let Err(error) = connected else { return Ok(lease) };
        if is_own {
            sticky_attempts = if started.elapsed() < limits::CONNECT_RETRY { sticky_attempts - 1 } else { 0 };
        } else {
            failed_connects += 1;
        }
        route.metrics.count_backend_error();
        lease.note_failure(&route.spec.service, &error);
        if failed_connects >= limits::CONNECT_ATTEMPTS && started.elapsed() >= limits::CONNECT_RETRY {
            return Err(if error.kind() == io::ErrorKind::TimedOut { SendError::Silent } else { SendError::Refused });
        }
        drop(lease);
        if is_own || route.backends.are_all_failing(Instant::now()) {
            sleep(limits::CONNECT_PAUSE).await;
        }
        follow(table, route);
        now = Instant::now();
    }
}

/// Replaces the route by its newer version, if there is one that the request is fit for.
fn follow(table: &ArcSwap<Table>, route: &mut Arc<Route>) -> bool {
    let protocol = |route: &Route| (route.spec.h2c, route.spec.options.https, route.spec.options.passthrough);
    let newer =
        table.load().successor(&route.spec).filter(|newer| !Arc::ptr_eq(newer, route) && protocol(newer) == protocol(route)).cloned();
    newer.map(|newer| *route = newer).is_some()
}

fn copy_of(request: &Request<RequestBody>) -> Request<RequestBody> {
    let mut copy = Request::new(RequestBody::default());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    // The spelling of the headers.
    *copy.extensions_mut() = request.extensions().clone();
    copy
}
