//! Calls of `Containers` for another node. A manager forwards them by path, without decoding them, to the node's control port, where
//! only managers are admitted.

use std::{
    convert::Infallible,
    future::poll_fn,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use rcon_rpc::{
    failure_to_status, status_to_failure,
    tonic::{
        self, Status,
        body::Body,
        codegen::{
            Service,
            http::{HeaderValue, Request, Response},
        },
        metadata::MetadataMap,
        server::NamedService,
    },
    v1::containers_server::{ContainersServer, SERVICE_NAME},
};
use rcon_types::{Failure, FailureKind};
use tracing::info;

use super::containers::ContainersService;
use crate::{
    cluster::members::{self, Members},
    operations::Containers,
    peers::client::Peers,
    session::ledger::Ledger,
};

/// The request metadata that names the node: its host name, its id, or the start of its id.
const NODE_HEADER: &str = "rcon-node";
/// What only managers may do, for error messages.
const PRIVILEGE: &str = "reach the containers";

type Local = ContainersServer<ContainersService>;
type Answer = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// `Containers` on the local socket: serves a call here unless it names another node.
#[derive(Clone)]
pub struct Forwarding {
    local: Local,
    peers: Peers,
}

impl Forwarding {
    /// Wraps the service of this host.
    pub fn new(local: Local, peers: Peers) -> Self {
        Self { local, peers }
    }

    async fn forward(mut self, node: HeaderValue, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let (own, all) = self.peers.members().for_manager(PRIVILEGE).await?;
        let member = members::find(&all, &String::from_utf8_lossy(node.as_bytes()))?;
        if member.id == own.node_id() {
            let Ok(response) = self.local.call(request).await;
            return Ok(response);
        }
        let is_long_stream = matches!(request.uri().path().rsplit('/').next(), Some("Attach" | "Exec" | "Logs"));
        let mut channel = if is_long_stream { self.peers.connect(member)? } else { self.peers.channel(member)? };
        let sent = async {
            poll_fn(|context| channel.poll_ready(context)).await?;
            channel.call(request).await
        };
        let during = format!("could not reach node `{}`", member.hostname);
        sent.await.map_err(|error| status_to_failure(Status::from_error(Box::new(error))).during(during))
    }
}

impl NamedService for Forwarding {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for Forwarding {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Answer {
        let Some(node) = request.headers_mut().remove(NODE_HEADER) else { return self.local.call(request) };
        let forwarded = self.clone().forward(node, request);
        Box::pin(async move { Ok(forwarded.await.unwrap_or_else(|failure| failure_to_status(failure).into_http())) })
    }
}

/// `Containers` on the control port, for the managers of the cluster. It answers once the agent has started, and never forwards.
#[derive(Clone, Default)]
pub struct NodeContainersService(Arc<OnceLock<Parts>>);

struct Parts {
    local: Local,
    members: Members,
    ledger: Arc<Ledger>,
}

impl NodeContainersService {
    pub(crate) fn fill(&self, containers: Containers, members: Members, ledger: Arc<Ledger>) {
        // There is one agent in a process.
        let _ = self.0.set(Parts { local: ContainersServer::new(ContainersService(containers)), members, ledger });
    }

    async fn serve(self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let parts = self.0.get().ok_or_else(|| failure_to_status(Failure::new(FailureKind::Unavailable, "this node is starting")))?;
        let caller = tonic::Request::from_parts(MetadataMap::new(), request.extensions().clone(), ());
        let manager = parts.members.admit_manager(&caller, &parts.ledger, PRIVILEGE).await?;
        info!(manager = %manager.node_id, call = request.uri().path(), "serving a container call from a manager");
        let Ok(response) = parts.local.clone().call(request).await;
        Ok(response)
    }
}

impl NamedService for NodeContainersService {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for NodeContainersService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Answer {
        let served = self.clone().serve(request);
        Box::pin(async move { Ok(served.await.unwrap_or_else(Status::into_http)) })
    }
}
