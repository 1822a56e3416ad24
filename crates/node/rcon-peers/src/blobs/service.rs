//! The service `Blobs`: what this node has, for the other members of its cluster.

use std::{
    io::SeekFrom,
    pin::Pin,
    sync::{Arc, Mutex},
    time::Instant,
};

use arc_swap::ArcSwapOption;
use rcon_image::{Digest, Transfers};
use rcon_membership::members::Members;
use rcon_proto::{convert, v1};
use rcon_rpc::{
    failure_to_status,
    tonic::{Request, Response, Status},
    v1::blobs_server::BlobsHandler,
};
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::{
    io::{AsyncReadExt, AsyncSeekExt},
    sync::{Semaphore, mpsc},
};
use tokio_stream::{Stream, wrappers::ReceiverStream};

use super::claims::Claims;

/// Blobs that are sent at a time; more wait.
const SENDING: usize = 8;
/// Bytes of a piece.
const PIECE_BYTES: usize = 256 * 1024;
/// Pieces read ahead.
const PIECES: usize = 4;

/// Blobs for other nodes. Served from the start; it has an answer once the agent has told it who the members are.
#[derive(Clone)]
pub struct BlobsService {
    transfers: Transfers,
    members: Arc<ArcSwapOption<Members>>,
    claims: Arc<Mutex<Claims>>,
    sending: Arc<Semaphore>,
}

impl BlobsService {
    /// The service over this host's images.
    #[must_use]
    pub fn new(transfers: Transfers) -> Self {
        Self { transfers, members: Arc::default(), claims: Arc::default(), sending: Arc::new(Semaphore::new(SENDING)) }
    }

    /// Says who may ask.
    pub fn admit_members(&self, members: Members) {
        self.members.store(Some(Arc::new(members)));
    }

    /// Who brings a blob, where this node is in charge of it.
    pub(crate) fn decide(&self, digest: Digest, by: NodeId, instead_of: Option<NodeId>) -> NodeId {
        self.claims.locked().claim(digest, by, instead_of, Instant::now())
    }

    /// The calling node, which must be a member by its certificate and by what a manager says.
    async fn admit<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let Some(members) = self.members.load_full() else {
            return Err(failure_to_status(Failure::new(FailureKind::Unavailable, "this node is starting")));
        };
        Ok(members.admit(request).await?.node_id)
    }
}

fn digest(bytes: &[u8]) -> Result<Digest, Status> {
    let malformed = || failure_to_status(Failure::new(FailureKind::InvalidArgument, "a digest has 32 bytes"));
    bytes.try_into().map(Digest::from_bytes).map_err(|_| malformed())
}

impl BlobsHandler for BlobsService {
    async fn find_image(&self, request: Request<v1::FindImageRequest>) -> Result<Response<v1::FindImageResponse>, Status> {
        self.admit(&request).await?;
        let asked = request.into_inner();
        let store = self.transfers.store().clone();
        let found = rcon_spawn::blocking(move || {
            let platform = asked.platform.parse::<rcon_image::Platform>().ok();
            let image = store.resolve_for(&asked.image, platform.as_ref()).ok()?;
            // A 32-bit copy would run there too, but the registry may have a better image.
            if platform.is_some_and(|wanted| wanted.architecture() != image.platform.architecture()) {
                return None;
            }
            let manifest_bytes = store.content().size(&image.manifest).ok()?;
            Some(v1::FindImageResponse {
                manifest: image.manifest.to_bytes().to_vec().into(),
                manifest_bytes,
                pinned_manifest: image.pinned_manifest().to_bytes().to_vec().into(),
                created_ms: image.created_ms,
                digests: image.digests.iter().map(|digest| digest.canonical()).collect(),
            })
        });
        let found = found.await.map_err(|e| Status::internal(e.to_string()))?;
        Ok(Response::new(found.unwrap_or_default()))
    }

    async fn has(&self, request: Request<v1::BlobReference>) -> Result<Response<v1::HasBlobResponse>, Status> {
        self.admit(&request).await?;
        let digest = digest(&request.into_inner().digest)?;
        Ok(Response::new(v1::HasBlobResponse { has: self.transfers.store().content().contains(&digest) }))
    }

    async fn claim(&self, request: Request<v1::ClaimBlobRequest>) -> Result<Response<v1::ClaimBlobResponse>, Status> {
        let by = self.admit(&request).await?;
        let asked = request.into_inner();
        let holder = self.decide(digest(&asked.digest)?, by, NodeId::from_slice(&asked.instead_of).ok());
        Ok(Response::new(v1::ClaimBlobResponse { node_id: convert::id_bytes(holder) }))
    }

    type GetStream = Pin<Box<dyn Stream<Item = Result<v1::BlobPiece, Status>> + Send>>;

    async fn get(&self, request: Request<v1::GetBlobRequest>) -> Result<Response<Self::GetStream>, Status> {
        self.admit(&request).await?;
        let asked = request.into_inner();
        let digest = digest(&asked.digest)?;
        if asked.wait {
            self.transfers.duties().wait(&digest).await;
        }
        let sending = self.sending.clone().acquire_owned().await.map_err(|e| Status::unavailable(e.to_string()))?;
        let missing = |error: std::io::Error| {
            failure_to_status(Failure::new(FailureKind::NotFound, error.to_string()).during(format!("this node does not have {digest}")))
        };
        // Once it is open, it can be read to its end whatever happens to its name.
        let mut file = tokio::fs::File::open(self.transfers.store().content().path(&digest)).await.map_err(missing)?;
        file.seek(SeekFrom::Start(asked.offset)).await.map_err(missing)?;
        let (sender, pieces) = mpsc::channel(PIECES);
        rcon_spawn::task(async move {
            let _sending = sending;
            loop {
                let mut piece = Vec::with_capacity(PIECE_BYTES);
                let read = (&mut file).take(PIECE_BYTES as u64).read_to_end(&mut piece).await;
                let message = match read {
                    Ok(0) => return,
                    Ok(_) => Ok(v1::BlobPiece { data: piece.into() }),
                    Err(error) => Err(Status::internal(error.to_string())),
                };
                let is_last = message.is_err();
                // A caller that has gone needs no more.
                if sender.send(message).await.is_err() || is_last {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(pieces))))
    }
}
