//! A task for the tests: an HTTP/1.1 and h2c server that describes each request in its response.

use std::{
    convert::Infallible,
    fmt::Write,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use http_body_util::{BodyExt, Either, Full};
use hyper::{Request, Response, body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use tokio::{net::TcpListener, sync::Semaphore};

/// `/echo` streams the request's body back, `/socket` is a WebSocket that echoes bytes, and `/hold` waits for [`Task::release`].
/// The description ends in `END`.
pub(super) struct Task {
    name: &'static str,
    pub(super) address: SocketAddr,
    accepted: AtomicUsize,
    closed: AtomicUsize,
    requests: AtomicUsize,
    held: Semaphore,
}

impl Task {
    pub(super) async fn start(name: &'static str) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let [accepted, closed, requests] = [0; 3].map(AtomicUsize::new);
        let task = Arc::new(Self { name, address: listener.local_addr().unwrap(), accepted, closed, requests, held: Semaphore::new(0) });
        tokio::spawn(Arc::clone(&task).accept(listener));
        task
    }

    pub(super) fn accepted(&self) -> usize {
        self.accepted.load(SeqCst)
    }

    pub(super) fn closed(&self) -> usize {
        self.closed.load(SeqCst)
    }

    pub(super) fn requests(&self) -> usize {
        self.requests.load(SeqCst)
    }

    pub(super) fn release(&self) {
        self.held.close();
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            stream.set_nodelay(true).unwrap();
            let (task, number) = (Arc::clone(&self), self.accepted.fetch_add(1, SeqCst));
            tokio::spawn(async move {
                let own = Arc::clone(&task);
                let service = service_fn(move |request| Arc::clone(&own).answer(number, request));
                let _ = auto::Builder::new(TokioExecutor::new()).serve_connection_with_upgrades(TokioIo::new(stream), service).await;
                task.closed.fetch_add(1, SeqCst);
            });
        }
    }

    async fn answer(
        self: Arc<Self>,
        number: usize,
        request: Request<Incoming>,
    ) -> Result<Response<Either<Full<Bytes>, Incoming>>, Infallible> {
        self.requests.fetch_add(1, SeqCst);
        if request.uri().path() == "/echo" {
            return Ok(Response::new(Either::Right(request.into_body())));
        }
        if request.uri().path() == "/socket" {
            tokio::spawn(async move {
                let (mut input, mut output) = tokio::io::split(TokioIo::new(hyper::upgrade::on(request).await.unwrap()));
                let _ = tokio::io::copy(&mut input, &mut output).await;
            });
            let response = Response::builder().status(101).header("connection", "upgrade").header("upgrade", "websocket");
            return Ok(response.header("sec-websocket-accept", "proof").body(Either::Left(Full::default())).unwrap());
        }
        if request.uri().path() == "/hold" {
            let _ = self.held.acquire().await;
        }
        let (head, body) = request.into_parts();
        let mut text = format!("{} connection {number}\n{} {} {:?}\n", self.name, head.method, head.uri, head.version);
        for (name, value) in &head.headers {
            writeln!(text, "{name}: {}", value.to_str().unwrap()).unwrap();
        }
        let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        write!(text, "body: {}\nEND", String::from_utf8_lossy(&body)).unwrap();
        Ok(Response::new(Either::Left(Full::from(text))))
    }
}
