//! The service `Swarm`.

use std::{pin::Pin, sync::Arc};

use rcon_membership::membership::Membership;
use rcon_operations::Volumes;
use rcon_proto::{
    Bytes,
    v1::{self, swarm_restore_request::Part},
};
use rcon_rpc::{
    batches::{self, Batches},
    failure_to_status,
    tonic::{Request, Response, Status, Streaming},
    v1::swarm_server::SwarmHandler,
};
use rcon_types::{Failure, FailureKind};
use tokio_stream::Stream;

use crate::limits;

/// Bytes of a backup in one message.
const PIECE_BYTES: usize = 256 * 1024;

/// Founding, joining and leaving clusters.
pub struct SwarmService {
    membership: Arc<Membership>,
    volumes: Volumes,
}

impl SwarmService {
    /// The service over this host's membership.
    #[must_use]
    pub fn new(membership: Arc<Membership>, volumes: Volumes) -> Self {
        Self { membership, volumes }
    }
}

/// Runs a change of membership to its end also when whoever asked for it has gone: half a change is worse than one nobody waits for.
async fn to_the_end<T: Send + 'static>(change: impl Future<Output = Result<T, Failure>> + Send + 'static) -> Result<Response<T>, Status> {
    match rcon_spawn::task(change).await {
        Ok(outcome) => outcome.map(Response::new).map_err(failure_to_status),
        Err(error) => Err(failure_to_status(Failure::from_error(FailureKind::Internal, &error))),
    }
}

/// The settings that come first, and the backup after them.
async fn whole_backup(mut parts: Streaming<v1::SwarmRestoreRequest>) -> Result<(v1::SwarmInitRequest, Vec<u8>), Status> {
    let refuse = |why: &str| failure_to_status(Failure::new(FailureKind::InvalidArgument, why));
    let Some(v1::SwarmRestoreRequest { part: Some(Part::Head(head)) }) = parts.message().await? else {
        return Err(refuse("the first message of a restore must have the addresses of this host"));
    };
    let mut backup = Vec::new();
    while let Some(v1::SwarmRestoreRequest { part }) = parts.message().await? {
        match part {
            Some(Part::Data(data)) if backup.len() + data.len() <= limits::BACKUP_BYTES => backup.extend_from_slice(&data),
            Some(Part::Data(_)) => return Err(refuse("the backup exceeds the size limit")),
            Some(Part::Complete(true)) => return Ok((head, backup)),
            _ => break,
        }
    }
    Err(refuse("the backup transfer was interrupted"))
}

impl SwarmHandler for SwarmService {
    type BackupStream = Pin<Box<dyn Stream<Item = Result<v1::TarPiece, Status>> + Send>>;

    async fn recover(&self, _: Request<v1::SwarmRecoverRequest>) -> Result<Response<v1::SwarmRecoverResponse>, Status> {
        let membership = self.membership.clone();
        to_the_end(async move { membership.recover().await.map(|kept| v1::SwarmRecoverResponse { kept }) }).await
    }

    async fn backup(&self, request: Request<v1::SwarmBackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let mut backup = Bytes::from(self.membership.backup(request.into_inner().unencrypted).await.map_err(failure_to_status)?);
        let pieces = std::iter::from_fn(move || {
            let piece = backup.split_to(backup.len().min(PIECE_BYTES));
            (!piece.is_empty()).then_some(Ok(v1::TarPiece { data: piece, warnings: Vec::new() }))
        });
        Ok(Response::new(Box::pin(tokio_stream::iter(pieces))))
    }

    async fn restore(&self, request: Request<Streaming<v1::SwarmRestoreRequest>>) -> Result<Response<v1::SwarmRestoreResponse>, Status> {
        let (head, backup) = whole_backup(request.into_inner()).await?;
        let membership = self.membership.clone();
        to_the_end(async move { membership.restore(head, &backup).await }).await
    }

    async fn unlock(&self, request: Request<v1::SwarmUnlockRequest>) -> Result<Response<v1::SwarmUnlockResponse>, Status> {
        let (membership, key) = (self.membership.clone(), zeroize::Zeroizing::new(request.into_inner().unlock_key));
        to_the_end(async move { membership.unlock(&key).await.map(|()| v1::SwarmUnlockResponse {}) }).await
    }

    async fn init(&self, request: Request<v1::SwarmInitRequest>) -> Result<Response<v1::SwarmInitResponse>, Status> {
        let (membership, asked) = (self.membership.clone(), request.into_inner());
        to_the_end(async move { membership.init(asked).await }).await
    }

    async fn join(&self, request: Request<v1::SwarmJoinRequest>) -> Result<Response<v1::SwarmJoinResponse>, Status> {
        let (membership, asked) = (self.membership.clone(), request.into_inner());
        to_the_end(async move { membership.join(asked).await }).await
    }

    async fn leave(&self, request: Request<v1::SwarmLeaveRequest>) -> Result<Response<v1::SwarmLeaveResponse>, Status> {
        let (membership, force) = (self.membership.clone(), request.into_inner().force);
        let warnings = Box::pin(self.volumes.departure_warnings()).await;
        to_the_end(async move {
            membership.leave(force).await?;
            warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
            Ok(v1::SwarmLeaveResponse { warnings })
        })
        .await
    }

    type ReadClusterStream = Batches<v1::ReadClusterResponse>;

    async fn read_cluster(&self, request: Request<v1::ReadClusterRequest>) -> Result<Response<Self::ReadClusterStream>, Status> {
        let view = self.membership.view().ok_or_else(|| failure_to_status(self.membership.outside()))?;
        let asking = view.link.ask("for a view of the cluster", request.into_inner(), |mut manager, request| async move {
            batches::collect(manager.read_cluster(request)).await.map(Response::new)
        });
        batches::respond(asking.await)
    }

    async fn root_certificates(&self, _: Request<v1::RootCertificatesRequest>) -> Result<Response<v1::RootCertificatesResponse>, Status> {
        let view = self.membership.view().ok_or_else(|| {
            let outside = self.membership.outside();
            let hint = outside.hint.clone().unwrap_or_else(|| "`rconctl swarm init` or `rconctl swarm join`".to_owned());
            failure_to_status(outside.hint(hint))
        })?;
        Ok(Response::new(v1::RootCertificatesResponse { pem: view.identity.roots().to_pem().into_bytes().into() }))
    }
}
