//! One request and its response: answered by the proxy, or forwarded to a task.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use bytes::Bytes;
use hyper::{
    Request, Response, StatusCode, Uri, Version,
    body::{Body, Incoming},
    header::{CONNECTION, CONTENT_TYPE, HeaderValue, LOCATION},
    http::{request::Parts, uri::PathAndQuery},
    upgrade::OnUpgrade,
};
use hyper_util::rt::TokioIo;
use rcon_types::MutexExt;

use crate::{
    access_log::Entry,
    backend::{self, Lease, SendError},
    body::{Content, RequestBody, ResponseBody},
    client::Peer,
    limits,
    rules::{
        head::{self, Framing},
        headers::{self, Hop, Origin},
        path,
        refusal::Refusal,
    },
    table::Route,
};

/// A request in progress. Dropping it frees what it holds, and writes its line of the access log.
pub(crate) struct Exchange {
    peer: Arc<Peer>,
    started: Instant,
    is_http1: bool,
    /// Whether the client has yet to take a part of the response.
    has_offer: bool,
    lease: Option<Lease>,
    log: Option<Box<Entry>>,
}

/// What is to be done with a request that is not refused.
enum Plan {
    Challenge(String),
    Redirect(Arc<Route>, HeaderValue),
    Forward(Arc<Route>, Box<Outgoing>),
}

struct Outgoing {
    request: Request<RequestBody>,
    hop: Hop,
    /// The client's side of a WebSocket.
    upgrade: Option<OnUpgrade>,
}

/// Routes a request at once, so that the future holds little.
pub(crate) fn begin(peer: Arc<Peer>, request: Request<Incoming>) -> impl Future<Output = Response<ResponseBody>> + Send + 'static {
    let (head, body) = request.into_parts();
    let is_trusted = peer.proxy.table.load().trusts(peer.address);
    let origin = Origin { address: peer.address_text.clone(), is_tls: peer.is_tls, is_trusted };
    let framing = Framing { has_body: !body.is_end_stream(), had_length: peer.watchdog.locked().begin_request() };
    let has_room = peer.proxy.admission.begin_request(&peer.requests, is_trusted);
    let log = peer.proxy.access_log.as_ref().map(|_| Box::new(Entry::new(&head, peer.address, is_trusted)));
    let is_http1 = head.version != Version::HTTP_2;
    let body = RequestBody::new(body, (!is_http1 && !head::is_grpc(&head)).then(|| peer.proxy.scaled(limits::CLOSING)));
    let mut exchange = Exchange { peer, started: Instant::now(), is_http1, has_offer: false, lease: None, log };
    let plan = if has_room { exchange.plan(head, body, &origin, framing) } else { Err(Refusal::TooManyRequests) };
    exchange.carry_out(plan)
}

impl Exchange {
    fn plan(&mut self, mut head: Parts, mut body: RequestBody, origin: &Origin, framing: Framing) -> Result<Plan, Refusal> {
        let authority = head::check(&head, framing)?;
        if let Some(log) = &mut self.log {
            log.host = Some(authority.clone());
        }
        let host = head::host_name(&authority)?;
        let table = self.peer.proxy.table.load();
        if let Some(response) = table.challenge(&host, head.uri.path()) {
            return Ok(Plan::Challenge(response));
        }
        let normal = path::normalise(head.uri.path())?;
        let route = Arc::clone(table.route(&host, &normal.key).ok_or(Refusal::NoRoute)?);
        if let Some(log) = &mut self.log {
            log.service = Some(route.spec.service.clone());
        }
        let target = target(&head.uri, normal.resolved)?;
        if route.spec.redirect && !origin.is_secure(&head.headers) {
            let location = HeaderValue::try_from(format!("https://{host}{target}")).map_err(|_| Refusal::Malformed)?;
            return Ok(Plan::Redirect(route, location));
        }
        let upgrade = if head::wants_websocket(&head) && !framing.has_body { head.extensions.remove::<OnUpgrade>() } else { None };
        let hop = match (&upgrade, route.spec.h2c) {
            (Some(_), _) => Hop::WebSocket,
            (None, true) => Hop::Http2,
            (None, false) => Hop::Http1,
        };
        let may_pause = hop == Hop::Http2 && head::is_grpc(&head);
        if !may_pause {
            body.limit_pauses(self.peer.proxy.scaled(limits::STALL));
        }
        headers::for_backend(&mut head.headers, origin, &authority, hop, framing.has_body);
        (head.uri, head.version) = if hop == Hop::Http2 {
            let uri = Uri::builder().scheme("http").authority(authority.as_bytes()).path_and_query(target).build();
            (uri.map_err(|_| Refusal::AmbiguousHost)?, Version::HTTP_2)
        } else {
            (target.into(), Version::HTTP_11)
        };
        head.extensions.clear();
        let request = Request::from_parts(head, body);
        Ok(Plan::Forward(route, Box::new(Outgoing { request, hop, upgrade })))
    }

    async fn carry_out(self, plan: Result<Plan, Refusal>) -> Response<ResponseBody> {
        match plan {
            Ok(Plan::Forward(route, outgoing)) => self.forward(route, outgoing).await,
            Ok(Plan::Challenge(response)) => self.finish(None, own(StatusCode::OK, response)),
            Ok(Plan::Redirect(route, location)) => {
                // Unlike 301, it keeps the method and the body.
                let mut response = own(StatusCode::PERMANENT_REDIRECT, "");
                response.headers_mut().insert(LOCATION, location);
                self.finish(Some(&route), response)
            }
            Err(refusal) => {
                self.peer.proxy.count(refusal);
                let (status, text) = refusal.response();
                let mut response = own(status, text);
                // What follows such a request on its connection cannot be trusted.
                if self.is_http1 && refusal != Refusal::NoRoute {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                self.finish(None, response)
            }
        }
    }

    async fn forward(mut self, route: Arc<Route>, outgoing: Box<Outgoing>) -> Response<ResponseBody> {
        let Outgoing { request, hop, upgrade } = *outgoing;
        let sent = backend::send(&self.peer.proxy.table, Arc::clone(&route), request, hop).await;
        let (mut response, lease) = match sent {
            Ok(sent) => sent,
            Err(error) => {
                if let SendError::Client(refusal) = error {
                    self.peer.proxy.count(refusal);
                }
                let (status, text) = error.response();
                return self.finish(Some(&route), own(status, text));
            }
        };
        if let Some(log) = &mut self.log {
            log.backend = Some(lease.address());
        }
        headers::for_client(response.headers_mut());
        // The task's version says nothing about the client's connection.
        *response.version_mut() = Version::HTTP_11;
        match upgrade.filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS) {
            Some(client) => {
                headers::upgrade_to_websocket(response.headers_mut());
                self.record(Some(&route), response.status());
                tokio::spawn(self.tunnel(client, hyper::upgrade::on(&mut response)));
                response.map(|_| ResponseBody::new(Content::Own(Bytes::new()), None))
            }
            None => {
                self.lease = Some(lease);
                self.finish(Some(&route), response.map(Content::Backend))
            }
        }
    }

    fn finish(mut self, route: Option<&Arc<Route>>, mut response: Response<Content>) -> Response<ResponseBody> {
        self.record(route, response.status());
        if self.is_http1 && self.peer.proxy.is_leaving.load(Relaxed) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response.map(|content| ResponseBody::new(content, Some(self)))
    }

    fn record(&mut self, route: Option<&Arc<Route>>, status: StatusCode) {
        if let Some(route) = route {
            route.metrics.count_response(status, self.started.elapsed());
        }
        if let Some(log) = &mut self.log {
            log.status = status.as_u16();
        }
    }

    /// Copies a WebSocket's bytes without a time limit; TCP keepalive finds a peer that is gone.
    async fn tunnel(mut self, client: OnUpgrade, backend: OnUpgrade) {
        let (Ok(client), Ok(backend)) = tokio::join!(client, backend) else { return };
        let copied = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(backend)).await;
        if let (Some(log), Ok((_, to_client))) = (&mut self.log, copied) {
            log.bytes = to_client;
        }
    }

    /// The response has a part for the client.
    pub(crate) fn offer(&mut self, bytes: usize) {
        if !std::mem::replace(&mut self.has_offer, true) {
            self.peer.watchdog.locked().offered();
        }
        if let Some(log) = &mut self.log {
            log.bytes += bytes as u64;
        }
    }

    /// The client is ready for the next part.
    pub(crate) fn taken(&mut self) {
        if std::mem::take(&mut self.has_offer) {
            self.peer.watchdog.locked().taken();
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.taken();
        let Peer { proxy, requests, watchdog, is_tls, .. } = &*self.peer;
        watchdog.locked().end_request(self.is_http1);
        proxy.admission.end_request(requests);
        if let (Some(log), Some(entry)) = (&proxy.access_log, &self.log) {
            log.add(entry, *is_tls, self.started.elapsed());
        }
    }
}

/// The path and query that the task gets.
fn target(uri: &Uri, resolved: Option<String>) -> Result<PathAndQuery, Refusal> {
    if let (None, Some(target)) = (&resolved, uri.path_and_query().filter(|target| target.as_str().starts_with('/'))) {
        return Ok(target.clone());
    }
    let path = resolved.unwrap_or_else(|| uri.path().to_owned());
    let target = uri.query().into_iter().fold(path, |path, query| format!("{path}?{query}"));
    target.try_into().map_err(|_| Refusal::Malformed)
}

fn own(status: StatusCode, text: impl Into<Bytes>) -> Response<Content> {
    let mut response = Response::new(Content::Own(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
