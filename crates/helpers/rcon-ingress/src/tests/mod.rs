//! The proxy on the loopback, driven through its control socket, between real clients and real servers.

mod checks;
mod lifecycle;
mod load_balancer;
mod options;
mod passthrough;
mod pools;
mod protocols;
mod refusals;
mod requests;
mod streams;
mod task;

use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    Request, Response,
    body::{Body, Frame, Incoming},
    client::conn::http2,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcon_identity::rustls::{ClientConfig, RootCertStore, pki_types::CertificateDer};
use rcon_types::htpasswd::Htpasswd;
use tempfile::TempDir;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UnixStream},
    sync::mpsc,
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use self::task::Task;
use crate::{
    access_log::AccessLog,
    control::{Applied, Backend, Certificate, Client, Keys, Port, Route, RouteOptions, Status, Tables},
    process::{self, Server},
    proxy::Proxy,
};

const SHOP: &str = "shop.example";
const BLOG: &str = "blog.example";
/// Ends a test that hangs.
const DEADLINE: Duration = Duration::from_secs(120);
/// A tick with which no time limit for clients is reached.
const LONG_TICK: Duration = Duration::from_secs(600);

/// A proxy with both ports, and a certificate for [`SHOP`] and [`BLOG`].
struct Site {
    directory: TempDir,
    process: JoinHandle<io::Result<()>>,
    tables: Tables,
    root: CertificateDer<'static>,
    http: SocketAddr,
    https: SocketAddr,
}

impl Site {
    async fn start(routes: Vec<Route>) -> Self {
        Self::start_with(routes, LONG_TICK, 4096).await
    }

    async fn start_with(routes: Vec<Route>, tick: Duration, capacity: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let process = spawn(&directory, tick, capacity).await;
        let (certificate, root) = certificate("first");
        let listeners = [TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap()];
        let [http, https] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        let tables = Tables { routes, certificates: vec![certificate], ..Tables::default() };
        let mut site = Self { directory, process, tables, root, http, https };
        assert_eq!(site.change(|_| {}).await, Applied { unbound: vec![Port::Http, Port::Https], ..Applied::default() });
        // As `rcond` does, which sends each key once.
        site.tables.certificates[0].keys = None;
        for (port, listener) in [Port::Http, Port::Https].into_iter().zip(listeners) {
            site.control().await.listen(port, listener.into_std().unwrap().into()).await.unwrap();
        }
        site
    }

    async fn control(&self) -> Client {
        Client::new(UnixStream::connect(socket(&self.directory)).await.unwrap()).with_deadline(DEADLINE)
    }

    async fn change(&mut self, change: impl FnOnce(&mut Tables)) -> Applied {
        change(&mut self.tables);
        self.control().await.set_tables(self.tables.clone()).await.unwrap()
    }

    async fn status(&self) -> Status {
        self.control().await.status().await.unwrap()
    }

    async fn tls(&self, name: &'static str, protocol: &str) -> io::Result<TlsStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.root.clone()).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(rcon_identity::crypto_provider())).with_safe_default_protocol_versions();
        let mut config = builder.unwrap().with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        let stream = TcpStream::connect(self.https).await?;
        stream.set_nodelay(true)?;
        TlsConnector::from(Arc::new(config)).connect(name.try_into().unwrap(), stream).await
    }

    /// An HTTP/2 connection whose handshake names [`SHOP`].
    async fn http2(&self) -> Http2 {
        let stream = self.tls(SHOP, "h2").await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        Http2(sender)
    }

    /// Sends bytes to the port without TLS, and returns all that comes back until the proxy closes.
    async fn raw(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(self.http).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        rest_of(&mut stream).await
    }

    /// One request for [`SHOP`] without TLS. `headers` are whole lines.
    async fn plain(&self, method_and_target: &str, headers: &str) -> String {
        self.raw(&format!("{method_and_target} HTTP/1.1\r\nHost: {SHOP}\r\nConnection: close\r\n{headers}\r\n")).await
    }
}

#[derive(Clone)]
struct Http2(http2::SendRequest<Frames>);

impl Http2 {
    async fn send(&mut self, request: Request<Frames>) -> Response<Incoming> {
        within(self.0.send_request(request)).await.unwrap()
    }

    /// The body of a response that must have the status 200.
    async fn get(&mut self, url: &str) -> String {
        text(self.send(Request::get(url).body(Frames(None)).unwrap()).await).await
    }
}

/// A body that a test writes frame by frame, or none.
struct Frames(Option<mpsc::Receiver<Frame<Bytes>>>);

impl Body for Frames {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.as_mut().map_or(Poll::Ready(None), |frames| frames.poll_recv(context).map(|frame| frame.map(Ok)))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }
}

fn socket(directory: &TempDir) -> PathBuf {
    directory.path().join("ingress.sock")
}

/// Starts a proxy as the process does, but for its namespace and privileges.
async fn spawn(directory: &TempDir, tick: Duration, capacity: usize) -> JoinHandle<io::Result<()>> {
    let mut proxy = Proxy::new(capacity, Some(AccessLog::open(&directory.path().join("log")).unwrap())).unwrap();
    proxy.tick = tick;
    let socket = socket(directory);
    let (started, proxy) = tokio::task::spawn_blocking(move || (process::start(&socket, &proxy).unwrap(), proxy)).await.unwrap();
    tokio::spawn(Server::run(proxy, started))
}

fn certificate(id: &str) -> (Certificate, CertificateDer<'static>) {
    certificate_for(id, &[SHOP, BLOG])
}

fn certificate_for(id: &str, hosts: &[&str]) -> (Certificate, CertificateDer<'static>) {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(hosts.clone()).unwrap();
    let keys = Keys(format!("{}{}", made.cert.pem(), made.signing_key.serialize_pem()));
    (Certificate { id: id.to_owned(), hosts, keys: Some(keys) }, made.cert.der().clone())
}

/// One user with the password `secret`, hashed by libxcrypt.
pub(crate) fn htpasswd(user: &str) -> Htpasswd {
    Htpasswd::parse(format!("{user}:$2y$04$DpB85x.TqViYxhdNPSWrcOxDWhYvqTDRctnIG0PoIlWlKg1wl8IVq").as_bytes()).unwrap()
}

fn backend(address: SocketAddr) -> Backend {
    Backend { address, weight: 1, generation: 0, draining: false, task: 0 }
}

/// A route that is served on both ports.
fn route(host: &str, path: &str, addresses: &[SocketAddr]) -> Route {
    let backends = addresses.iter().copied().map(backend).collect();
    Route { host: host.to_owned(), path: path.to_owned(), service: "web".to_owned(), backends, ..Route::default() }
}

async fn within<T>(future: impl Future<Output = T>) -> T {
    timeout(DEADLINE, future).await.expect("it did not happen in time")
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    within(async {
        while !condition().await {
            sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

async fn text(response: Response<Incoming>) -> String {
    let status = response.status();
    let body = String::from_utf8(within(response.into_body().collect()).await.unwrap().to_bytes().into()).unwrap();
    assert_eq!(status, 200, "{body}");
    body
}

async fn rest_of(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut text = String::new();
    within(stream.read_to_string(&mut text)).await.unwrap();
    text
}

/// Reads up to and including `end`.
async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(within(stream.read_u8()).await.unwrap_or_else(|error| panic!("{error} after `{text}`")).into());
    }
    text
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "not all of {parts:?} are in:\n{text}");
}
