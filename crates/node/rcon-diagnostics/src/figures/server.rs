//! The page of figures, and whether this host is well, over HTTP, where the configuration asks for it. Whoever reaches the address may read it: it names
//! networks and nodes.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Bytes, Incoming},
    header::CONTENT_TYPE,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use rcon_types::{Failure, FailureKind};
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    time::{sleep, timeout},
};
use tracing::{debug, warn};

use super::Figures;
use crate::health::{Health, Verdict};

/// Readers at a time; others wait.
const READERS: usize = 8;
/// A reader may take this long for a question, and for a connection as a whole.
const QUESTION: Duration = Duration::from_secs(10);
const CONNECTION: Duration = Duration::from_secs(300);
/// What Prometheus calls its format.
const FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";
/// What is said of the host's health (RFC 8259).
const JSON: &str = "application/json";

/// Takes the address.
///
/// # Errors
/// When somebody else has it, or the host has not.
pub async fn listen(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        Failure::new(FailureKind::FailedPrecondition, error.to_string())
            .during(format!("could not serve metrics at {address}"))
            .hint("choose another address with `metrics_address` in rcond.toml, or leave it out")
    })
}

/// Answers for ever.
pub async fn serve(listener: TcpListener, figures: Figures, health: Health) {
    let readers = Arc::new(Semaphore::new(READERS));
    loop {
        // Never closed.
        let Ok(reader) = readers.clone().acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                warn!(%error, "could not accept a metrics connection; retrying");
                sleep(Duration::from_secs(1)).await;
                continue;
            }
        };
        let (figures, health) = (figures.clone(), health.clone());
        rcon_spawn::task(async move {
            let _reader = reader;
            let answered = service_fn(move |request| answer(figures.clone(), health.clone(), request));
            let mut server = hyper::server::conn::http1::Builder::new();
            // Whoever has asked and has nothing more to say, as `nc` does, still wants the answer.
            server.timer(TokioTimer::new()).header_read_timeout(QUESTION).half_close(true);
            let connection = server.serve_connection(TokioIo::new(stream), answered);
            if let Ok(Err(error)) = timeout(CONNECTION, connection).await {
                debug!(%error, "a metrics client disconnected");
            }
        });
    }
}

async fn answer(figures: Figures, health: Health, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let (status, format, text) = match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics") => match figures.page().await {
            Ok(page) => (StatusCode::OK, FORMAT, page),
            Err(failure) => (StatusCode::SERVICE_UNAVAILABLE, FORMAT, format!("{failure}\n")),
        },
        (&(Method::GET | Method::HEAD), "/healthz" | "/livez") => told(&health.alive()),
        (&(Method::GET | Method::HEAD), "/readyz") => told(&health.ready()),
        _ => (StatusCode::NOT_FOUND, FORMAT, "available paths: /metrics, /healthz and /readyz\n".to_owned()),
    };
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(format));
    Ok(response)
}

/// A verdict as probes read it: by the status alone, people by the rest.
fn told(verdict: &Verdict) -> (StatusCode, &'static str, String) {
    let status = if verdict.is_ok() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    // It is made of texts alone.
    (status, JSON, serde_json::to_string(verdict).unwrap_or_default() + "\n")
}
