//! The service `NodePrune`.

use rcon_operations::Operations;
use rcon_proto::v1;
use rcon_rpc::{batches, tonic::Request, v1::node_prune_server::NodePruneHandler};

use super::wire::{Replies, Reply, reply};

/// The prunes of `Volumes` and `HostNetworks`, in a service that managers forward.
pub struct NodePruneService(pub Operations);

impl NodePruneHandler for NodePruneService {
    type VolumesStream = Replies<v1::PruneVolumesResponse>;

    async fn volumes(&self, request: Request<v1::PruneVolumesRequest>) -> Reply<Self::VolumesStream> {
        batches::respond(self.0.volumes.prune(request.into_inner()).await)
    }

    async fn networks(&self, request: Request<v1::PruneHostNetworksRequest>) -> Reply<v1::PruneHostNetworksResponse> {
        reply(self.0.networks.host.prune(&request.into_inner()).await)
    }
}
