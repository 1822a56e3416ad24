//! What all servers share: HTTP/2 settings, deadlines, and an end that comes even when a client does not let go.

use std::{
    convert::Infallible,
    future::Future,
    pin::{Pin, pin},
    task::{Context, Poll},
};

use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{
    Status,
    codegen::http::{Request, Response},
    service::Routes,
    transport::Server,
};
use tower::Layer;

use crate::{
    ServeError,
    caller::Connection,
    client_check, deadline, failure_to_status,
    incoming::{Accepted, End},
    limits,
};

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Where clients are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clients {
    /// The kernel ends their connections with them. One that is silent may have been stopped by a Ctrl-Z, and goes on later.
    OnThisHost,
    /// They may vanish without a word: they are asked whether they live.
    OnOthers,
}

/// Handlers, and the queue of connections that are ready for them.
pub(crate) struct Service {
    clients: Clients,
    routes: Routes,
    accepted: mpsc::Receiver<Accepted>,
    end: watch::Sender<bool>,
}

/// Tells the connections of a server when they must end.
#[derive(Clone)]
pub(crate) struct Ending(watch::Receiver<bool>);

impl Ending {
    /// Completes when the server gives up on its open requests, or is gone.
    pub(crate) async fn wait(mut self) {
        // An error means that the server itself is gone.
        let _ = self.0.wait_for(|end| *end).await;
    }

    /// The same, for a connection to keep.
    pub(crate) fn boxed(self) -> End {
        Box::pin(self.wait())
    }
}

impl Service {
    pub(crate) fn new(clients: Clients, routes: Routes) -> (Self, mpsc::Sender<Accepted>) {
        let (sender, accepted) = mpsc::channel(limits::ACCEPTED_QUEUE);
        (Self { clients, routes, accepted, end: watch::Sender::new(false) }, sender)
    }

    pub(crate) fn ending(&self) -> Ending {
        Ending(self.end.subscribe())
    }

    /// Serves what `accepting` puts into the queue until `shutdown` completes; then no new connection is taken, open requests
    /// have [`limits::SHUTDOWN_GRACE`], and what is left is cut.
    #[inline(never)]
    pub(crate) fn run<'a>(self, accepting: BoxFuture<'a, ()>, shutdown: BoxFuture<'a, ()>) -> BoxFuture<'a, Result<(), ServeError>> {
        // Unboxed, the future would be compiled in each crate that awaits it, and the HTTP/2 server with it.
        Box::pin(self.serve(accepting, shutdown))
    }

    async fn serve(self, mut accepting: BoxFuture<'_, ()>, shutdown: BoxFuture<'_, ()>) -> Result<(), ServeError> {
        let (stop, stopped) = oneshot::channel::<()>();
        let incoming = ReceiverStream::new(self.accepted).map(Ok::<_, Infallible>);
        let mut serving = pin!(server(self.clients).add_routes(self.routes).serve_with_incoming_shutdown(incoming, async {
            // An error means the same: nobody wants this server any more.
            let _ = stopped.await;
        }));
        tokio::select! {
            result = &mut serving => return result.map_err(ServeError::Stopped),
            () = &mut accepting => {}
            () = shutdown => {}
        }
        drop(accepting);
        drop(stop);
        if let Ok(result) = tokio::time::timeout(limits::SHUTDOWN_GRACE, &mut serving).await {
            return result.map_err(ServeError::Stopped);
        }
        self.end.send_replace(true);
        match tokio::time::timeout(limits::SHUTDOWN_GRACE, serving).await {
            Ok(result) => result.map_err(ServeError::Stopped),
            Err(_) => {
                tracing::warn!("connections were still open when the server stopped");
                Ok(())
            }
        }
    }
}

fn server(clients: Clients) -> Server<tower::layer::util::Stack<Deadlines, tower::layer::util::Identity>> {
    Server::builder()
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(limits::MAX_STREAMS)
        .http2_max_header_list_size(limits::MAX_HEADER_BYTES)
        .http2_keepalive_interval((clients == Clients::OnOthers).then_some(limits::SERVER_KEEPALIVE))
        .http2_keepalive_timeout(Some(limits::SERVER_KEEPALIVE_TIMEOUT))
        .layer(Deadlines)
}

/// Checks the client's format, and gives each request that came without a deadline that of its method.
#[derive(Clone, Copy)]
struct Deadlines;

#[derive(Clone)]
struct WithDeadline<S>(S);

impl<S> Layer<S> for Deadlines {
    type Service = WithDeadline<S>;

    fn layer(&self, inner: S) -> WithDeadline<S> {
        WithDeadline(inner)
    }
}

impl<S, In, Out> tower::Service<Request<In>> for WithDeadline<S>
where
    S: tower::Service<Request<In>, Response = Response<Out>>,
    S::Future: Send + 'static,
    S::Error: 'static,
    Out: Default + 'static,
{
    type Response = Response<Out>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Out>, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<In>) -> Self::Future {
        let is_checked = client_check::applies_to(&request);
        if is_checked && let Err(refusal) = client_check::admit(&mut request) {
            return Box::pin(async { Ok(failure_to_status(refusal).into_http()) });
        }
        if matches!(request.extensions().get::<Connection>(), Some(Connection::LocalOverflow)) && waits(request.uri().path()) {
            return Box::pin(async { Ok(too_many_clients().into_http()) });
        }
        let time = if request.headers().contains_key(deadline::TIMEOUT_HEADER) { None } else { deadline::of(request.uri().path()) };
        let handling = self.0.call(request);
        Box::pin(async move {
            let response = match time {
                Some(time) => tokio::time::timeout(time, handling).await.unwrap_or_else(|_| Ok(too_late().into_http()))?,
                None => handling.await?,
            };
            Ok(if is_checked { client_check::mark(response) } else { response })
        })
    }
}

/// Whether a method may hold its connection for as long as a container runs.
fn waits(path: &str) -> bool {
    matches!(
        path.trim_start_matches("/rcon.v1."),
        "Containers/Wait" | "Containers/Logs" | "Containers/Attach" | "System/Events" | "PortForward/Forward"
    )
}

fn too_many_clients() -> Status {
    let message =
        format!("rcond has reached its limit of {} connected clients, and accepts no more long-running requests", limits::max_local());
    let hint = "end some `wait`, `logs`, `attach` or `events` commands; the limit is lower where rcond may open fewer than 16384 files";
    failure_to_status(rcon_types::Failure::new(rcon_types::FailureKind::ResourceExhausted, message).hint(hint))
}

fn too_late() -> Status {
    failure_to_status(rcon_types::Failure::new(rcon_types::FailureKind::DeadlineExceeded, "the request timed out"))
}
