//! The services `Networks` and `HostNetworks`.

use rcon_proto::v1;
use rcon_rpc::{
    batches, failure_to_status,
    tonic::Request,
    v1::{host_networks_server::HostNetworksHandler, networks_server::NetworksHandler},
};

use super::wire::{Replies, Reply, reply, reply_stream};

/// Networks over gRPC.
pub struct NetworksService(pub rcon_operations::Networks);

impl NetworksHandler for NetworksService {
    type ListStream = Replies<v1::ListHostNetworksResponse>;

    async fn list(&self, request: Request<v1::StreamNetworksRequest>) -> Reply<Self::ListStream> {
        batches::respond(self.0.list(&request.into_inner().filters).await)
    }

    type InspectStream = Replies<v1::NetworkDetails>;

    async fn inspect(&self, request: Request<v1::NetworkReference>) -> Reply<Self::InspectStream> {
        let details = self.0.inspect(&request.into_inner().network).await.map_err(failure_to_status)?;
        // The long lists are one level down, so each part is split by itself.
        let host = details.host.map(batches::split).transpose()?.into_iter().flatten();
        let cluster = details.cluster.map(batches::split).transpose()?.into_iter().flatten();
        let host = host.map(|batch| v1::NetworkDetails { host: Some(batch), cluster: None });
        let cluster = cluster.map(|batch| v1::NetworkDetails { host: None, cluster: Some(batch) });
        reply_stream(Ok(Box::pin(tokio_stream::iter(host.chain(cluster).map(Ok)))))
    }

    async fn create(&self, request: Request<v1::CreateNetworkRequest>) -> Reply<v1::CreateNetworkResponse> {
        reply(self.0.create(request.into_inner()).await)
    }

    async fn remove(&self, request: Request<v1::NetworkReference>) -> Reply<v1::RemoveNetworkResponse> {
        reply(self.0.remove(&request.into_inner().network).await.map(|()| v1::RemoveNetworkResponse {}))
    }
}

impl HostNetworksHandler for NetworksService {
    async fn prune(&self, request: Request<v1::PruneHostNetworksRequest>) -> Reply<v1::PruneHostNetworksResponse> {
        reply(self.0.host.prune(&request.into_inner()).await)
    }
}
