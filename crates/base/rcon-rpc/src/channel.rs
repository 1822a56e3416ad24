//! Channels: what a generated client is made of.

use std::{
    fmt,
    path::Path,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use hyper_util::rt::TokioIo;
use rcon_identity::{Identity, IdentityError, JoinToken};
use rcon_types::{MutexExt, NodeId};
use tonic::{
    body::Body,
    codegen::{
        BoxFuture, Service,
        http::{HeaderValue, Request, Response, Uri},
    },
    transport::Endpoint,
};

use crate::{
    Address, ByteStream,
    client_check::{self, Announcement},
    deadline, dial, limits,
};

/// The request metadata that asks a manager to forward a call: a node's host name, its id, or the start of its id.
pub const NODE_HEADER: &str = "rcon-node";

/// A connection to one server, shared by its clones. It connects when first used and again when it broke; a request on a
/// server that cannot be reached fails within [`limits::CONNECT_TIMEOUT`]. Each request gets the deadline of its method.
///
/// A channel to a node outlives the certificate that it began with: once that is replaced, the next request has a connection of its own,
/// with the new certificate and the role in it. What runs on the old connection goes on there.
#[derive(Clone, Debug)]
pub struct Channel {
    inner: tonic::transport::Channel,
    /// Where the connection shows a certificate.
    line: Option<(Arc<Line>, u64)>,
    /// The value of [`NODE_HEADER`] for each request.
    node: Option<HeaderValue>,
    /// Set if the channel leads to the local socket of a daemon.
    announcement: Option<Announcement>,
}

/// A way to a node, and the connection that shows our certificate of now.
struct Line {
    identity: Arc<Identity>,
    dial: Box<dyn Fn() -> tonic::transport::Channel + Send + Sync>,
    /// With the count of replaced certificates when it was made.
    newest: Mutex<(u64, tonic::transport::Channel)>,
}

impl Line {
    /// The newest connection, made now if the certificate was replaced since the last one.
    fn newest(&self) -> (u64, tonic::transport::Channel) {
        let mut newest = self.newest.locked();
        let replaced = self.identity.replaced();
        if newest.0 != replaced {
            *newest = (replaced, (self.dial)());
        }
        newest.clone()
    }
}

impl fmt::Debug for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Line").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// How a client finds out that the host at the other end of a connection is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// It sends a ping after it has received nothing for this long.
    pub idle: Duration,
    /// It closes the connection if the answer takes longer than this.
    pub timeout: Duration,
    /// Whether it also pings while no request is open.
    pub while_unused: bool,
}

impl Default for Keepalive {
    fn default() -> Self {
        Self { idle: limits::CLIENT_KEEPALIVE, timeout: limits::CLIENT_KEEPALIVE_TIMEOUT, while_unused: true }
    }
}

/// A channel to a node of the cluster: to `expected`, or to whichever is at that address. Must be called inside a tokio runtime.
///
/// # Errors
/// When TLS cannot be set up.
pub fn connect(address: &Address, identity: &Arc<Identity>, expected: Option<NodeId>) -> Result<Channel, IdentityError> {
    connect_with(address, identity, expected, Keepalive::default())
}

/// [`connect`] for a connection with regular traffic of its own, which needs fewer pings.
///
/// # Errors
/// When TLS cannot be set up.
pub fn connect_with(
    address: &Address,
    identity: &Arc<Identity>,
    expected: Option<NodeId>,
    keepalive: Keepalive,
) -> Result<Channel, IdentityError> {
    let config = identity.client_config(expected)?;
    let address = address.clone();
    Ok(with_certificate(identity, move || {
        let (address, config) = (address.clone(), Arc::clone(&config));
        transport(pinging(keepalive), move || dial::tls(address.clone(), Arc::clone(&config)))
    }))
}

/// A channel that calls `dial` again whenever the certificate of `identity` has been replaced.
pub(crate) fn with_certificate(identity: &Arc<Identity>, dial: impl Fn() -> tonic::transport::Channel + Send + Sync + 'static) -> Channel {
    let replaced = identity.replaced();
    let inner = dial();
    let newest = Mutex::new((replaced, inner.clone()));
    let line = Line { identity: Arc::clone(identity), dial: Box::new(dial), newest };
    Channel { inner, line: Some((Arc::new(line), replaced)), node: None, announcement: None }
}

/// A channel to a manager of the cluster that the token is of. Any other server is refused in the handshake, so the secret is
/// never sent to it. Must be called inside a tokio runtime.
///
/// # Errors
/// When TLS cannot be set up.
pub fn connect_joining(address: &Address, token: &JoinToken) -> Result<Channel, IdentityError> {
    let config = rcon_identity::joining_config(token)?;
    let address = address.clone();
    Ok(Channel::plain(transport(across_hosts(), move || dial::tls(address.clone(), Arc::clone(&config)))))
}

/// A channel to the agent of this host. Must be called inside a tokio runtime.
#[must_use]
pub fn connect_unix(path: &Path) -> Channel {
    let path = path.to_owned();
    Channel::over(move || dial::unix(path.clone())).with_format()
}

impl Channel {
    /// A channel within this host, over whatever `connect` gives, each time a connection is needed.
    pub(crate) fn over<F, Connecting, S>(connect: F) -> Self
    where
        F: Fn() -> Connecting + Send + 'static,
        Connecting: Future<Output = Result<S, dial::ConnectError>> + Send + 'static,
        S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin + 'static,
    {
        Self::plain(transport(within_host(), connect))
    }

    /// A channel that shows no certificate.
    pub(crate) const fn plain(inner: tonic::transport::Channel) -> Self {
        Self { inner, line: None, node: None, announcement: None }
    }

    /// Makes it a channel to the local socket of a daemon, which must have this program's format.
    pub(crate) fn with_format(self) -> Self {
        Self { announcement: Some(Announcement::Format), ..self }
    }

    /// The same connection, for calls that a daemon of another format serves too. Only for an upgrade or a restore: such a daemon may
    /// ignore fields, so the calls must mean the same to the previous release.
    #[must_use]
    pub fn for_any_format(&self) -> Self {
        Self { announcement: self.announcement.map(|_| Announcement::AnyFormat), ..self.clone() }
    }

    /// The same connection, with [`NODE_HEADER`] in each request. `None` if `node` cannot be the value of a header.
    #[must_use]
    pub fn forwarded_to(&self, node: &str) -> Option<Self> {
        Some(Self { node: Some(node.parse().ok()?), ..self.clone() })
    }
}

/// Connections that the kernel ends with whoever is at their other end. Nobody asks whether that one lives: where much is started at once,
/// an agent may well be silent for seconds.
pub(crate) fn within_host() -> Endpoint {
    // The name is no address: it only fills the `:authority` of requests.
    Endpoint::from_static("http://rcon")
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES)
        .http2_max_header_list_size(limits::MAX_HEADER_BYTES)
}

/// Connections to hosts that may vanish without a word.
pub(crate) fn across_hosts() -> Endpoint {
    pinging(Keepalive::default())
}

pub(crate) fn pinging(keepalive: Keepalive) -> Endpoint {
    within_host()
        .http2_keep_alive_interval(keepalive.idle)
        .keep_alive_timeout(keepalive.timeout)
        .keep_alive_while_idle(keepalive.while_unused)
}

/// HTTP/2 over whatever `connect` gives.
pub(crate) fn transport<F, Connecting, S>(endpoint: Endpoint, connect: F) -> tonic::transport::Channel
where
    F: Fn() -> Connecting + Send + 'static,
    Connecting: Future<Output = Result<S, dial::ConnectError>> + Send + 'static,
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin + 'static,
{
    let connector: Connector = Box::new(move |_| {
        let connecting = connect();
        Box::pin(async move { Ok(TokioIo::new(Box::new(connecting.await?) as Box<dyn ByteStream>)) })
    });
    boxed_transport(&endpoint, connector)
}

type Connector = Box<dyn Fn(Uri) -> BoxFuture<TokioIo<Box<dyn ByteStream>>, dial::ConnectError> + Send>;

/// Not generic, so that the HTTP/2 client is compiled once.
#[inline(never)]
fn boxed_transport(endpoint: &Endpoint, connector: Connector) -> tonic::transport::Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(connector))
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        if let Some((line, made)) = &mut self.line
            && *made != line.identity.replaced()
        {
            (*made, self.inner) = line.newest();
        }
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let path = request.uri().path().to_owned();
        deadline::add(&path, request.headers_mut());
        if let Some(node) = &self.node {
            request.headers_mut().insert(NODE_HEADER, node.clone());
        }
        let announcement = self.announcement.or_else(|| Announcement::between_nodes(&path));
        let has_format = announcement.is_some_and(|announcement| announcement.add_to(&mut request));
        let (is_local, responding) = (self.announcement.is_some(), self.inner.call(request));
        Box::pin(
            async move { responding.await.map(|response| if has_format { client_check::explain(response, is_local) } else { response }) },
        )
    }
}
