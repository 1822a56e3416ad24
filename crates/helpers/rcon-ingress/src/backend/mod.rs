//! The side of the proxy that faces tasks: it chooses a backend for each request, and tries again where that is safe.

mod choice;
mod dial;
mod health;
mod pool;
mod probe;

use std::{error::Error, io, sync::Arc, time::Instant};

use arc_swap::ArcSwap;
use hyper::{
    Request, Response, StatusCode,
    body::{Body, Incoming},
};
use tokio::time::sleep;

use self::pool::{Need, Reuse};
pub(crate) use self::{
    choice::Backends,
    dial::detect_dead_peer,
    pool::{Lease, Pool},
    probe::probe_backends,
};
use crate::{
    body::RequestBody,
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

/// Sends a request to one of the route's backends, and waits for the response's head without a time limit. The lease must be kept until the
/// body has been read.
pub(crate) async fn send(
    table: &ArcSwap<Table>,
    mut route: Arc<Route>,
    mut request: Request<RequestBody>,
    hop: Hop,
) -> Result<(Response<Incoming>, Lease), SendError> {
    let is_repeatable = request.method().is_idempotent() && request.body().is_end_stream();
    let is_small = hop != Hop::WebSocket && request.body().size_hint().upper().is_some_and(|size| size <= limits::SMALL_BODY_BYTES);
    let dead_after = if is_small { limits::DEAD_BACKEND } else { limits::DEAD_PEER };
    let mut need = Need { hop, reuse: if is_repeatable { Reuse::Any } else { Reuse::Fresh }, dead_after };
    let (started, mut failed_connects, mut resends) = (Instant::now(), 0, 0);
    let mut now = started;
    loop {
        let mut lease = route.backends.choose(now).ok_or(SendError::NoBackend)?.lease(need, now);
        if lease.is_retired() && follow(table, &mut route) {
            continue;
        }
        let connected = if lease.is_connected() { Ok(()) } else { Box::pin(lease.connect()).await };
        if let Err(error) = connected {
            failed_connects += 1;
            route.metrics.count_backend_error();
            lease.note_failure(&route.spec.service, &error);
            if failed_connects >= limits::CONNECT_ATTEMPTS && started.elapsed() >= limits::CONNECT_RETRY {
                return Err(if error.kind() == io::ErrorKind::TimedOut { SendError::Silent } else { SendError::Refused });
            }
            drop(lease);
            if route.backends.are_all_failing(Instant::now()) {
                sleep(limits::CONNECT_PAUSE).await;
            }
        } else {
            let copy = is_repeatable.then(|| copy_of(&request));
            let (unsent, error) = match lease.send(request).await {
                Ok(response) if response.status() == StatusCode::SWITCHING_PROTOCOLS && hop != Hop::WebSocket => {
                    return Err(SendError::Broken);
                }
                Ok(response) => return Ok((response, lease)),
                Err(failed) => *failed,
            };
            if let Some(refusal) = error.as_ref().and_then(fault_of_client) {
                return Err(SendError::Client(refusal));
            }
            route.metrics.count_backend_error();
            let is_garbage = error.as_ref().is_some_and(hyper::Error::is_parse);
            request = unsent.or(copy).filter(|_| resends < limits::RESENDS && !is_garbage).ok_or(SendError::Broken)?;
            // The other idle connections may be as stale as this one.
            (need.reuse, resends) = (Reuse::Never, resends + 1);
        }
        follow(table, &mut route);
        now = Instant::now();
    }
}

/// Replaces the route by its newer version, if there is one that the request is fit for.
fn follow(table: &ArcSwap<Table>, route: &mut Arc<Route>) -> bool {
    let newer =
        table.load().same_route(&route.spec).filter(|newer| !Arc::ptr_eq(newer, route) && newer.spec.h2c == route.spec.h2c).cloned();
    newer.map(|newer| *route = newer).is_some()
}

fn copy_of(request: &Request<RequestBody>) -> Request<RequestBody> {
    let mut copy = Request::new(RequestBody::default());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    copy
}

/// For hyper's client, an error of the body that it sends is its user's.
fn fault_of_client(error: &hyper::Error) -> Option<Refusal> {
    let cause = error.source().filter(|_| error.is_user())?;
    let is_timeout = cause.downcast_ref::<io::Error>().is_some_and(|cause| cause.kind() == io::ErrorKind::TimedOut);
    Some(if is_timeout { Refusal::SlowClient } else { Refusal::Malformed })
}
