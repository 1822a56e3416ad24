//! The service `Swarm`.

use std::{collections::BTreeSet, io::Cursor, pin::Pin, sync::Arc};

use rcon_membership::{cluster_side::Backup, membership::Membership};
use rcon_operations::Volumes;
use rcon_proto::{
    Bytes,
    repository::STATE_SEAL,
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

use super::NodeContainersService;
use crate::limits;

/// Bytes of a backup in one message.
const PIECE_BYTES: usize = 256 * 1024;

/// Founding, joining and leaving clusters.
pub struct SwarmService {
    membership: Arc<Membership>,
    volumes: Volumes,
    node: NodeContainersService,
}

impl SwarmService {
    /// The service over this host's membership.
    #[must_use]
    pub fn new(membership: Arc<Membership>, volumes: Volumes, node: NodeContainersService) -> Self {
        Self { membership, volumes, node }
    }

    /// The newest state in a repository. Workers can write there, so one that does not open is refused, and never skipped.
    async fn stored_state(&self, asked: v1::RepositoryState) -> Result<(Backup, Option<v1::StoredBackup>), Failure> {
        let refusal = |why: &str, hint: String| Failure::new(FailureKind::FailedPrecondition, why).hint(hint);
        let (launcher, login) = (self.node.data_tasks()?.launcher(), asked.login.unwrap_or_default());
        let repository = Box::pin(launcher.connect(&login, false)).await?;
        let mut client = Box::pin(launcher.open(&repository.access.clone().unwrap_or_default())).await?;
        let mut states = client.list().await?;
        states.retain(|state| state.kind() == v1::BackupKind::State && state.cluster_id.starts_with(&asked.cluster_id));
        let clusters = Vec::from_iter(BTreeSet::from_iter(states.iter().map(|state| state.cluster_id.as_str())));
        if clusters.len() > 1 {
            return Err(refusal("the repository has several clusters", format!("choose with --cluster: {}", clusters.join(", "))));
        }
        let epoch = states.iter().map(|state| state.epoch).max().unwrap_or(0).min(u32::MAX.into());
        states.retain(|state| asked.at_ms == 0 || state.taken_ms <= asked.at_ms);
        let newest = states.into_iter().max_by_key(|state| state.taken_ms);
        let newest = newest.ok_or_else(|| refusal("the repository has no such backup of a cluster", "check --cluster and --at".into()))?;
        let mut sealed = vec![0; usize::try_from(newest.size_bytes).unwrap_or(usize::MAX).min(limits::BACKUP_BYTES)];
        client.read_stream(&newest.id, &mut Cursor::new(&mut sealed[..])).await?;
        let key = <&[u8; 32]>::try_from(&repository.state_key[..]).ok();
        let opened = key.and_then(|key| rcon_identity::lock::open_with(key, STATE_SEAL, &sealed)).ok_or_else(|| {
            let hint = format!("use the password that the cluster had, or an earlier backup: --at {}", (newest.taken_ms / 1000).max(1) - 1);
            refusal(&format!("backup {:.8} was not sealed by a manager with this password", newest.id), hint)
        })?;
        Ok((Backup { bytes: opened.to_vec(), repository: Some((repository, epoch)) }, Some(newest)))
    }
}

/// Runs a change of membership to its end also when whoever asked for it has gone: half a change is worse than one nobody waits for.
async fn to_the_end<T: Send + 'static>(change: impl Future<Output = Result<T, Failure>> + Send + 'static) -> Result<Response<T>, Status> {
    match rcon_spawn::task(change).await {
        Ok(outcome) => outcome.map(Response::new).map_err(failure_to_status),
        Err(error) => Err(failure_to_status(Failure::from_error(FailureKind::Internal, &error))),
    }
}

/// The settings that come first, and after them the backup or where it is.
async fn whole_backup(
    mut parts: Streaming<v1::SwarmRestoreRequest>,
) -> Result<(v1::SwarmInitRequest, Vec<u8>, Option<v1::RepositoryState>), Status> {
    let refuse = |why: &str| failure_to_status(Failure::new(FailureKind::InvalidArgument, why));
    let Some(v1::SwarmRestoreRequest { part: Some(Part::Head(head)) }) = parts.message().await? else {
        return Err(refuse("the first message of a restore must have the addresses of this host"));
    };
    let mut backup = Vec::new();
    while let Some(v1::SwarmRestoreRequest { part }) = parts.message().await? {
        match part {
            Some(Part::Data(data)) if backup.len() + data.len() <= limits::BACKUP_BYTES => backup.extend_from_slice(&data),
            Some(Part::Data(_)) => return Err(refuse("the backup exceeds the size limit")),
            Some(Part::Complete(true)) => return Ok((head, backup, None)),
            Some(Part::Repository(asked)) => return Ok((head, backup, Some(asked))),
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
        let (head, bytes, asked) = whole_backup(request.into_inner()).await?;
        let (state, backup) = match asked {
            Some(asked) => Box::pin(self.stored_state(asked)).await.map_err(failure_to_status)?,
            None => (Backup { bytes, repository: None }, None),
        };
        let membership = self.membership.clone();
        to_the_end(async move { Ok(v1::SwarmRestoreResponse { backup, ..membership.restore(head, state).await? }) }).await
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
