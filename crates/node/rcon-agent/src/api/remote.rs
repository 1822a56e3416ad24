//! What a node serves to managers on its control port: its containers, their files, and the calls that fetch, list and prune its images.

use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use futures::{StreamExt, future::BoxFuture, stream::BoxStream};
use rcon_backup::BackupName;
use rcon_diagnostics::{doctor::ThroughputService, sample::Sampler};
use rcon_operations::{Operations, Origin};
use rcon_peers::{client::Peers, proxy::Proxy, reverse::Offers};
use rcon_proto::v1::{ConnectionData, DataCall, DataOutcome, OfferRequest, WatchOfferRequests};
use rcon_rpc::{
    Caller, Named, Routes,
    channel::NODE_HEADER,
    failure_to_status,
    tonic::{
        self, Status, Streaming,
        body::Body,
        codegen::{
            Service,
            http::{Request, Response},
        },
        metadata::MetadataMap,
        server::NamedService,
    },
    v1::{
        backups_server::BackupsServer,
        builds_server::BuildsServer,
        containers_server::{self, ContainersServer},
        disk_usage_server::DiskUsageServer,
        files_server::FilesServer,
        images_server::ImagesServer,
        monitoring_server::MonitoringServer,
        node_data_server::{NodeDataHandler, NodeDataServer},
        node_proxy_server::{NodeProxyHandler, NodeProxyServer},
        node_prune_server::NodePruneServer,
        port_forward_server::PortForwardServer,
        reverse_dial_server::{ReverseDialHandler, ReverseDialServer},
        throughput_server::ThroughputServer,
    },
};
use rcon_session::ledger::Ledger;
use rcon_types::{Failure, FailureKind, NodeId, Role};
use tracing::info;

use super::{
    backups::BackupsService, builds::BuildsService, containers::ContainersService, files::FilesService, images::ImagesService,
    monitoring::MonitoringService, node_prune::NodePruneService, port_forward::PortForwardService, system::SystemService,
};
use crate::data::DataTasks;

/// What only managers may do, for error messages.
pub const PRIVILEGE: &str = "access the containers";

/// Polled every few seconds and read-only, so it is not logged.
const SAMPLE: &str = "/rcon.v1.Monitoring/Sample";

/// The paths, or their beginnings, that managers may call. Everything else is refused, and so is every other caller.
const FOR_MANAGERS: &[&str] = &[
    "/rcon.v1.Backups/Store",
    "/rcon.v1.Builds/",
    SAMPLE,
    "/rcon.v1.Containers/",
    "/rcon.v1.Files/",
    "/rcon.v1.PortForward/",
    "/rcon.v1.Throughput/",
    "/rcon.v1.DiskUsage/",
    "/rcon.v1.Images/Inspect",
    "/rcon.v1.Images/KeepCopy",
    "/rcon.v1.Images/Pull",
    "/rcon.v1.Images/StreamList",
    "/rcon.v1.Images/StreamPrune",
    "/rcon.v1.NodeData/",
    "/rcon.v1.NodePrune/",
];

type Answer = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// The containers of this node, for the managers of the cluster. It answers once the agent has started, and never forwards.
#[derive(Clone, Default)]
pub struct NodeContainersService(Arc<OnceLock<Parts>>);

struct Parts {
    local: Routes,
    backups: BackupsService,
    data: DataTasks,
    peers: Peers,
    proxy: Proxy,
    ledger: Arc<Ledger>,
}

impl NodeContainersService {
    /// Adds `Containers` and the services that go with it to the routes of the control port.
    #[must_use]
    pub fn add_to(self, routes: Routes) -> Routes {
        routes
            .add_service(Named::<FilesServer<()>, _>::new(self.clone()))
            .add_service(Named::<ImagesServer<()>, _>::new(self.clone()))
            .add_service(Named::<BackupsServer<()>, _>::new(self.clone()))
            .add_service(Named::<BuildsServer<()>, _>::new(self.clone()))
            .add_service(Named::<DiskUsageServer<()>, _>::new(self.clone()))
            .add_service(Named::<ThroughputServer<()>, _>::new(self.clone()))
            .add_service(Named::<MonitoringServer<()>, _>::new(self.clone()))
            .add_service(Named::<PortForwardServer<()>, _>::new(self.clone()))
            .add_service(Named::<NodePruneServer<()>, _>::new(self.clone()))
            .add_service(Named::<NodeDataServer<()>, _>::new(self.clone()))
            .add_service(NodeProxyServer::new(self.clone()))
            .add_service(ReverseDialServer::new(self.clone()))
            .add_service(self)
    }

    pub(crate) fn fill(&self, operations: &Operations, sampler: Sampler, data: DataTasks) {
        let (peers, ledger) = (data.peers.clone(), data.ledger.clone());
        let backups = || BackupsService(operations.system.backups.clone());
        let local = Routes::new(ContainersServer::new(ContainersService(operations.containers.clone())))
            .add_service(FilesServer::new(FilesService(operations.containers.clone())))
            .add_service(PortForwardServer::new(PortForwardService(operations.containers.clone())))
            .add_service(ImagesServer::new(ImagesService(operations.images.clone())))
            .add_service(NodePruneServer::new(NodePruneService(operations.clone())))
            .add_service(BackupsServer::new(backups()))
            .add_service(NodeDataServer::new(data.clone()))
            .add_service(BuildsServer::new(BuildsService(operations.builds.clone())))
            .add_service(ThroughputServer::new(ThroughputService(sampler.figures.clone())))
            .add_service(MonitoringServer::new(MonitoringService(sampler)))
            .add_service(DiskUsageServer::new(SystemService(operations.system.clone())));
        // There is one agent in a process.
        let _ = self.0.set(Parts { local: local.prepare(), backups: backups(), data, proxy: Proxy::new(peers.clone()), peers, ledger });
    }

    /// Stores an automatic backup on a node, for the manager in this process.
    pub fn store_backup(self, node: NodeId, name: BackupName, file: rcon_proto::Bytes) -> BoxFuture<'static, Result<(), Failure>> {
        Box::pin(async move {
            let Parts { backups, peers, .. } = self.parts().map_err(rcon_rpc::status_to_failure)?;
            backups.store_on(peers, node, name, file).await
        })
    }

    /// What runs the data tasks of the manager in this process. Fails until the agent has started.
    pub fn data_tasks(&self) -> Result<&DataTasks, Failure> {
        self.parts().map(|parts| &parts.data).map_err(rcon_rpc::status_to_failure)
    }

    fn parts(&self) -> Result<&Parts, Status> {
        self.0.get().ok_or_else(|| failure_to_status(Failure::new(FailureKind::Unavailable, "this node is starting")))
    }

    fn offers(&self) -> Result<&Offers, Status> {
        let peers = &self.parts()?.peers;
        if peers.members().own().is_none_or(|own| own.own().role != Role::Manager) {
            return Err(failure_to_status(Failure::new(FailureKind::FailedPrecondition, "this node is not a manager")));
        }
        Ok(peers.offers())
    }

    async fn serve(self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let Parts { local, peers, ledger, .. } = self.parts()?;
        let caller = tonic::Request::from_parts(MetadataMap::new(), request.extensions().clone(), ());
        let manager = peers.members().admit_manager(&caller, ledger, PRIVILEGE).await?.node_id;
        if !FOR_MANAGERS.iter().any(|allowed| request.uri().path().starts_with(allowed)) {
            let failure = Failure::new(FailureKind::PermissionDenied, "a node serves this call only on its own socket");
            return Err(failure_to_status(failure.hint("run the command on that node, for example with `-H ssh://NODE`")));
        }
        if request.uri().path() != SAMPLE {
            info!(%manager, call = request.uri().path(), "serving a container call from a manager");
        }
        let hostname = peers.members().all_or_last().await.iter().find(|member| member.id == manager).map(|member| member.hostname.clone());
        request.extensions_mut().insert(Origin { node: manager, hostname: hostname.unwrap_or_default() });
        let Ok(response) = local.clone().call(request).await;
        Ok(response)
    }
}

impl NodeDataHandler for DataTasks {
    async fn run(&self, request: tonic::Request<DataCall>) -> Result<tonic::Response<DataOutcome>, Status> {
        super::wire::reply(self.answer(request.into_inner()).await)
    }
}

impl ReverseDialHandler for NodeContainersService {
    type OfferStream = BoxStream<'static, Result<ConnectionData, Status>>;
    type WatchRequestsStream = BoxStream<'static, Result<OfferRequest, Status>>;

    /// The caller is looked up in this manager's own state, which spares a list of all members for each session.
    async fn watch_requests(
        &self,
        request: tonic::Request<WatchOfferRequests>,
    ) -> Result<tonic::Response<Self::WatchRequestsStream>, Status> {
        let Caller::Node(peer) = rcon_rpc::caller(&request)? else {
            return Err(failure_to_status(Failure::new(FailureKind::PermissionDenied, "only a node can make this request")));
        };
        let offers = self.offers()?;
        match self.parts()?.peers.members().view().and_then(|view| view.link.is_member(&peer)) {
            Some(true) => {}
            Some(false) => {
                return Err(failure_to_status(Failure::new(FailureKind::PermissionDenied, "the caller is not a member of this cluster")));
            }
            None => return Err(failure_to_status(Failure::new(FailureKind::Unavailable, "this manager is starting or stopping"))),
        }
        let requests = offers.requests().watch((peer.node_id, peer.public_key_digest));
        Ok(tonic::Response::new(requests.map(Ok).boxed()))
    }

    async fn offer(&self, request: tonic::Request<Streaming<ConnectionData>>) -> Result<tonic::Response<Self::OfferStream>, Status> {
        let peers = &self.parts()?.peers;
        let (metadata, extensions, incoming) = request.into_parts();
        let node = peers.members().admit(&tonic::Request::from_parts(metadata, extensions, ())).await?.node_id;
        Ok(tonic::Response::new(self.offers()?.accept(node, incoming).map(Ok).boxed()))
    }
}

impl NodeProxyHandler for NodeContainersService {
    type OpenStream = BoxStream<'static, Result<ConnectionData, Status>>;

    async fn open(&self, request: tonic::Request<Streaming<ConnectionData>>) -> Result<tonic::Response<Self::OpenStream>, Status> {
        let Parts { peers, proxy, .. } = self.parts()?;
        let (metadata, extensions, incoming) = request.into_parts();
        let node = metadata.get(NODE_HEADER).and_then(|node| node.to_str().ok()?.parse::<NodeId>().ok());
        let caller = peers.members().admit(&tonic::Request::from_parts(metadata, extensions, ())).await?.node_id;
        let node =
            node.ok_or_else(|| failure_to_status(Failure::new(FailureKind::InvalidArgument, "the request names no node by its id")))?;
        let replies = Box::pin(proxy.accept(caller, node, incoming)).await.map_err(failure_to_status)?;
        Ok(tonic::Response::new(replies.map(Ok).boxed()))
    }
}

impl NamedService for NodeContainersService {
    const NAME: &'static str = containers_server::SERVICE_NAME;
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
