//! The service `Backups`, and the leader's calls to it.

use futures::{StreamExt, stream};
use rcon_backup::BackupName;
use rcon_membership::members;
use rcon_operations::backups::Backups;
use rcon_peers::client::Peers;
use rcon_proto::{Bytes, backups, v1};
use rcon_rpc::{
    failure_to_status,
    tonic::{Request, Streaming},
    v1::{backups_client::BackupsClient, backups_server::BackupsHandler},
};
use rcon_types::{Failure, NodeId};

use super::wire::{Replies, Reply, reply};
use crate::limits;

/// The backups of this node.
pub struct BackupsService(pub Backups);

impl BackupsService {
    /// Stores a backup on this node or another one.
    pub async fn store_on(&self, peers: &Peers, node: NodeId, name: BackupName, file: Bytes) -> Result<(), Failure> {
        if peers.members().own().is_some_and(|own| own.node_id() == node) {
            return self.0.store(name, file).await;
        }
        let all = peers.members().refreshed_for_manager("write the backups").await?;
        let send = |channel: rcon_rpc::Channel| {
            let chunks = stream::iter(backups::chunks(&name.to_string(), &file));
            async move { BackupsClient::new(channel).store(chunks).await.map(drop) }
        };
        peers.call(members::find(&all, &node.to_string())?, limits::BACKUP_TRANSFER, send).await
    }
}

impl BackupsHandler for BackupsService {
    type ReadStream = Replies<v1::BackupChunk>;

    async fn list(&self, _: Request<v1::ListBackupsRequest>) -> Reply<v1::ListBackupsResponse> {
        reply(self.0.list().await.map(|names| v1::ListBackupsResponse { names: names.iter().map(ToString::to_string).collect() }))
    }

    async fn read(&self, request: Request<v1::ReadBackupRequest>) -> Reply<Self::ReadStream> {
        let name = request.into_inner().name;
        let file = self.0.read(name.parse().map_err(failure_to_status)?).await;
        reply(file.map(|file| stream::iter(backups::chunks(&name, &file)).map(Ok).boxed()))
    }

    async fn store(&self, request: Request<Streaming<v1::BackupChunk>>) -> Reply<v1::StoreBackupResponse> {
        let (mut chunks, mut file) = (request.into_inner(), Vec::new());
        loop {
            if let Some(name) = backups::append(&mut file, chunks.message().await?).map_err(failure_to_status)? {
                let stored = self.0.store(name.parse().map_err(failure_to_status)?, file.into()).await;
                return reply(stored.map(|()| v1::StoreBackupResponse {}));
            }
        }
    }
}
