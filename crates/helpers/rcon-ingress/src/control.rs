//! The protocol between `rcond` and `rcond ingress`: lines of JSON over a root-only unix socket, one reply for each request.
//!
//! The whole configuration is sent each time ([`Tables`]), but a private key only when the proxy lacks it. `rcond` binds the ports and passes
//! the sockets, so the proxy needs no privilege. [`Client`] is the side of `rcond`, and of a successor.

mod wire;

use std::{collections::BTreeMap, fmt, io, net::SocketAddr, os::fd::OwnedFd, time::Duration};

use ipnet::IpNet;
use rcon_helper::{
    control::{self, unavailable, unexpected},
    handover,
};
use rcon_types::{Failure, htpasswd::Htpasswd};
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;

const ROLE: &str = "ingress";

/// The upper bounds of [`RouteStatus::durations`], in seconds.
pub const DURATION_BOUNDS: [f64; 8] = [0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 60.0];

/// Among [`Certificate::hosts`]: clients that name no host, or one without a certificate.
pub const DEFAULT_HOST: &str = "*";

/// The whole configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tables {
    /// The routes of all services.
    #[serde(deserialize_with = "wire::deserialize")]
    pub routes: Vec<Route>,
    /// The certificates of the routes' hosts.
    pub certificates: Vec<Certificate>,
    /// The responses to ACME's HTTP-01 challenges, by token.
    pub challenges: BTreeMap<String, String>,
    /// The thumbprint of the ACME account's key, or empty. With it, every token is answered, unless the host has only routes without TLS.
    pub thumbprint: String,
    /// Clients whose forwarding headers are kept, and which may send a header of the PROXY protocol.
    pub trusted_proxies: Vec<IpNet>,
    /// Whether `rcond peer-relay` has port 443, so that [`Port::SharedHttps`] takes the place of [`Port::Https`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_https: bool,
    /// Whether the node is being drained. The health path fails then, and routes are still served.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub node_drains: bool,
    /// The users for [`RouteOptions::auth`], by an id `NAME/VERSION`. With `None` the proxy keeps what it has under that id,
    /// or lists the id in [`Applied::missing`] and goes on with the previous version. A name occurs once.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, Option<Htpasswd>>,
}

/// Where the requests for a host and path prefix go.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// In lower case, without a final dot. A first label `*` matches any one label.
    pub host: String,
    /// `/`, or a prefix of whole segments without escapes.
    pub path: String,
    /// The service's name, for metrics and the access log.
    pub service: String,
    /// Whether requests without TLS are redirected to HTTPS.
    pub redirect: bool,
    /// Whether the tasks speak HTTP/2 without TLS, and not HTTP/1.1.
    pub h2c: bool,
    /// Empty while no task is serving.
    pub backends: Vec<Backend>,
    /// What it does besides forwarding.
    #[serde(skip_serializing_if = "is_default")]
    pub options: RouteOptions,
}

/// What a route does besides forwarding.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteOptions {
    /// Whether a cookie keeps a client on its [`Backend::task`].
    pub sticky: bool,
    /// The host to which all requests are redirected, with their path and query.
    pub redirect_to: Option<String>,
    /// Whether [`Route::path`] is removed from requests.
    pub strip: bool,
    /// The only clients that are served. An empty list refuses all.
    pub allow: Option<Vec<IpNet>>,
    /// A key of [`Tables::users`]. The route answers 503 while the proxy lacks those users.
    pub auth: Option<String>,
    /// Whether the tasks speak HTTP over TLS.
    pub https: bool,
    /// Whether TLS connections that name the host go to a task as they are. Of the other options only `allow` applies.
    pub passthrough: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A local task, or another node's address in the routing mesh. When any field changes, its connections are retired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Backend {
    /// Where to connect, from the proxy's network namespace.
    pub address: SocketAddr,
    /// The number of serving tasks there.
    pub weight: u32,
    /// Changes whenever those tasks do.
    pub generation: u64,
    /// Whether a new connection may still reach a task that is about to stop. Each is then used for one request, and other backends
    /// are preferred.
    pub draining: bool,
    /// For a sticky route: names the one task at `address`, alike on all nodes. Clients see it. With 0, no client is kept here.
    #[serde(default, skip_serializing_if = "is_default")]
    pub task: u64,
}

/// A certificate, and the hosts for which it is presented.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// Names its contents: a renewed certificate has another id.
    pub id: String,
    /// As in [`Route::host`], or [`DEFAULT_HOST`]. Until the proxy has the keys, each host keeps its previous certificate.
    pub hosts: Vec<String>,
    /// Needed only when [`Applied::missing`] has the id.
    pub keys: Option<Keys>,
}

/// PEM with a certificate chain, the leaf first, and its private key. `Debug` shows neither.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys(pub String);

impl fmt::Debug for Keys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Keys(..)")
    }
}

/// One of the proxy's two ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Port {
    /// Without TLS.
    Http,
    /// With TLS. It is closed while the proxy has nothing to serve there, so that clients try the next address.
    Https,
    /// The same through `rcond peer-relay`: its socket is that of [`rcon_helper::shared_port`].
    SharedHttps,
}

impl Port {
    /// The well-known number.
    #[must_use]
    pub const fn number(self) -> u16 {
        match self {
            Self::Http => 80,
            Self::Https | Self::SharedHttps => 443,
        }
    }
}

/// What the proxy lacks for tables that are now in force.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Applied {
    /// The ids of certificates whose keys it needs, and of [`Tables::users`] that it needs.
    pub missing: Vec<String>,
    /// Why keys that were sent cannot be used, by id.
    pub unusable: BTreeMap<String, String>,
    /// The ports for which it needs a socket: see [`Client::listen`].
    pub unbound: Vec<Port>,
    /// Whether requests may still run on retired connections: see [`Client::drain`].
    pub is_draining: bool,
}

/// The state of a proxy. Counters start at 0 with the process.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The process.
    pub pid: u32,
    /// The ports on which it listens.
    pub listening: Vec<Port>,
    /// Open connections of clients.
    pub connections: u64,
    /// Requests in progress, WebSockets included.
    pub requests: u64,
    /// The counters of each route.
    pub routes: Vec<RouteStatus>,
    /// Connections and requests that were refused, by reason in snake case. A reason that never applied is absent.
    pub refusals: BTreeMap<String, u64>,
    /// Lines that could not be written to the access log.
    pub access_log_drops: u64,
}

/// The counters of a route.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteStatus {
    /// As in [`Route::host`].
    pub host: String,
    /// As in [`Route::path`].
    pub path: String,
    /// As in [`Route::service`].
    pub service: String,
    /// Responses by the class of their status, from 1xx to 5xx.
    pub responses: [u64; 5],
    /// Responses whose head came within each of [`DURATION_BOUNDS`]; cumulative.
    pub durations: [u64; DURATION_BOUNDS.len()],
    /// The time until the head of all responses.
    pub duration_seconds: f64,
    /// Connections to backends that could not be opened, or broke before a response. Most are hidden by a retry.
    pub backend_errors: u64,
    /// Set while none of its backends serves, some refuse connections, or most responses are server errors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<Fault>,
    /// Whether one of its backends is known to accept connections, and new ones have had their first check. Absent while it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<bool>,
}

/// Why a backend does not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// It refuses connections.
    Refused,
    /// Of a route: some of its backends do, but not all.
    PartlyRefused,
    /// It accepts connections, but has never responded in the route's protocol.
    InvalidResponse,
    /// Of a route: most of the recent responses of its backends have a status 5xx.
    ServerErrors,
    /// Connections fail in another way.
    #[serde(other)]
    Unreachable,
}

/// A request of `rcond`, or of a successor.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Replaces the configuration. Answered with [`Reply::Applied`].
    SetTables(Tables),
    /// Answered with [`Reply::Done`] when the requests on retired connections have ended, or after [`crate::limits::RETIRE`].
    Drain,
    /// Answered with [`Reply::Done`]; listening sockets follow, as in [`rcon_helper::handover`].
    Listen,
    /// Answered with [`Reply::Status`].
    Status,
    /// Closes the ports and ends the process. Answered with [`Reply::Done`].
    Stop,
    /// Answered with [`Reply::Exported`]. A successor asks for that before [`Request::HandOver`].
    Export,
    /// Passes the listening sockets to a successor.
    HandOver,
}

/// The answer to a request.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The tables are in force.
    Applied(Applied),
    /// The request was carried out.
    Done,
    /// The state and counters.
    Status(Status),
    /// The tables in force, with all keys.
    Exported(Tables),
    /// The request was not carried out.
    Failed(Failure),
}

/// A connection to the control socket. Every method fails when the process refuses or does not answer; the connection is useless then.
#[derive(Debug)]
pub struct Client {
    stream: UnixStream,
    deadline: Duration,
}

impl Client {
    /// Uses a new connection to the control socket.
    #[must_use]
    pub fn new(stream: UnixStream) -> Self {
        Self { stream, deadline: control::DEADLINE }
    }

    /// Waits `deadline` for each reply.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Puts tables in force: no later request uses a connection to a backend that is not in them.
    pub async fn set_tables(&mut self, tables: Tables) -> Result<Applied, Failure> {
        match self.ask(&Request::SetTables(tables)).await? {
            Reply::Applied(applied) => Ok(applied),
            _ => Err(unexpected(ROLE)),
        }
    }

    /// Waits for the requests on retired connections, at most [`crate::limits::RETIRE`].
    pub async fn drain(&mut self) -> Result<(), Failure> {
        self.order(&Request::Drain).await
    }

    /// Passes a listening socket. The proxy accepts on it when this returns.
    pub async fn listen(mut self, port: Port, socket: OwnedFd) -> Result<(), Failure> {
        self.order(&Request::Listen).await?;
        let stream = self.stream.into_std().map_err(|error| unavailable(ROLE, &error))?;
        let given = tokio::task::spawn_blocking(move || handover::give(stream, &[(port, [socket])])).await;
        given.map_err(io::Error::other).flatten().map_err(|error| unavailable(ROLE, &error))
    }

    /// The state and counters.
    pub async fn status(&mut self) -> Result<Status, Failure> {
        match self.ask(&Request::Status).await? {
            Reply::Status(status) => Ok(status),
            _ => Err(unexpected(ROLE)),
        }
    }

    /// Closes the ports and the control socket. The process ends when its open requests have, or after [`crate::limits::STOP_DRAIN`].
    pub async fn stop(&mut self) -> Result<(), Failure> {
        self.order(&Request::Stop).await
    }

    /// The tables in force, with all keys.
    pub async fn export(&mut self) -> Result<Tables, Failure> {
        match self.ask(&Request::Export).await? {
            Reply::Exported(tables) => Ok(tables),
            _ => Err(unexpected(ROLE)),
        }
    }

    async fn order(&mut self, request: &Request) -> Result<(), Failure> {
        match self.ask(request).await? {
            Reply::Done => Ok(()),
            _ => Err(unexpected(ROLE)),
        }
    }

    async fn ask(&mut self, request: &Request) -> Result<Reply, Failure> {
        control::ask(ROLE, &mut self.stream, request, self.deadline).await
    }
}
