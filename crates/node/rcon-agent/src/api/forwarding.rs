//! Calls for another node. A manager forwards them by path, without decoding them, to the node's control port ([`super::remote`]).

use std::{
    convert::Infallible,
    future::poll_fn,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use rcon_membership::members;
use rcon_peers::{client::Peers, volumes};
use rcon_rpc::{
    channel::NODE_HEADER,
    failure_to_status,
    forward::CONNECTION_HEADER,
    status_to_failure,
    tonic::{
        Status,
        body::Body,
        codegen::{
            Service,
            http::{HeaderValue, Request, Response},
        },
        server::NamedService,
    },
};
use rcon_types::Failure;

use super::remote::PRIVILEGE;

/// Methods whose streams may stall for long. Each gets a connection of its own, so that it blocks no other call.
const LONG_STREAMS: [&str; 8] = ["BuildSession", "Attach", "Exec", "Logs", "Read", "Write", "Export", "Import"];

/// A service of the local socket: serves a call here unless it names another node.
#[derive(Clone)]
pub struct Forwarding<S> {
    local: S,
    peers: Peers,
}

impl<S> Forwarding<S> {
    /// Wraps the service of this host.
    pub fn new(local: S, peers: &Peers) -> Self {
        Self { local, peers: peers.clone() }
    }
}

impl<S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>> Forwarding<S> {
    async fn forward(mut self, node: HeaderValue, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let name = String::from_utf8_lossy(node.as_bytes());
        let is_for_volumes = request.uri().path().starts_with("/rcon.v1.NodeVolumes/");
        let privilege = if is_for_volumes { volumes::PRIVILEGE } else { PRIVILEGE };
        let (own, all) = self.peers.members().for_manager(privilege).await?;
        let member = match members::find(&all, &name) {
            Ok(member) if member.is_ready => member.clone(),
            // It may have joined, or joined again under its name, a moment ago.
            _ => members::find(&self.peers.members().refreshed_for_manager(privilege).await?, &name)?.clone(),
        };
        if member.id == own.node_id() {
            let Ok(response) = self.local.call(request).await;
            return Ok(response);
        }
        let is_long_stream = request.uri().path().rsplit('/').next().is_some_and(|method| LONG_STREAMS.contains(&method));
        let connection = request.headers().get(CONNECTION_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        let mut channel = match connection {
            Some(number) => self.peers.numbered_channel(&member, number)?,
            None if is_long_stream => self.peers.connect(&member)?,
            None => self.peers.channel(&member)?,
        };
        let sent = async {
            poll_fn(|context| channel.poll_ready(context)).await?;
            channel.call(request).await
        };
        let during = format!("could not reach node `{}`", member.hostname);
        let response = sent.await.map_err(|error| status_to_failure(Status::from_error(Box::new(error))).during(during));
        if response.is_err() {
            // The node may have a new address or id, which the next call must use.
            self.peers.members().refreshed().await;
        }
        response
    }
}

impl<S: NamedService> NamedService for Forwarding<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Forwarding<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Some(node) = request.headers_mut().remove(NODE_HEADER) else { return Box::pin(self.local.call(request)) };
        let forwarded = self.clone().forward(node, request);
        Box::pin(async move { Ok(forwarded.await.unwrap_or_else(|failure| failure_to_status(failure).into_http())) })
    }
}
