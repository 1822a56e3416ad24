//! The gRPC services of managers on the local socket: `Control`, `Services`, `Stacks`, `Secrets`, `Certificates` and `Alerts`. Calls are
//! passed on by path, without decoding them, to the manager in this process.

use std::{
    convert::Infallible,
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
};

use rcon_rpc::{
    failure_to_status, status_to_failure,
    tonic::{
        Status,
        body::Body,
        codegen::{
            BoxFuture, Service,
            http::{Request, Response},
        },
        server::NamedService,
    },
    v1::services_server,
};
use rcon_session::link::LocalManager as _;
use rcon_types::Failure;

use crate::node::Node;

/// The calls after whose success this manager's keys must be locked, or unlocked, as the cluster says.
const AUTOLOCK_CALLS: [&str; 2] = ["/rcon.v1.Control/UpdateCluster", "/rcon.v1.Control/GetUnlockKey"];

/// Cluster administration from this host.
#[derive(Clone)]
pub struct LocalServices {
    /// Has the manager in this process.
    pub node: Arc<Node>,
    /// What its user is told where there is none.
    pub refusal: Arc<dyn Fn() -> Failure + Send + Sync>,
}

impl LocalServices {
    async fn forward(self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let mut channel = self.node.channel().ok_or_else(|| (self.refusal)())?;
        let follows_lock = AUTOLOCK_CALLS.contains(&request.uri().path());
        let sent = async {
            poll_fn(|context| channel.poll_ready(context)).await?;
            channel.call(request).await
        };
        let response = sent.await.map_err(|error| status_to_failure(Status::from_error(Box::new(error))))?;
        // The headers of a unary call come when it is done, and have a status only if it has failed.
        if follows_lock && !response.headers().contains_key("grpc-status") {
            self.node.follow_lock().await;
        }
        Ok(response)
    }
}

impl NamedService for LocalServices {
    const NAME: &'static str = services_server::SERVICE_NAME;
}

impl Service<Request<Body>> for LocalServices {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let forwarded = self.clone().forward(request);
        Box::pin(async move { Ok(forwarded.await.unwrap_or_else(|failure| failure_to_status(failure).into_http())) })
    }
}
