//! Asking the other nodes for images.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream};
use rcon_identity::Identity;
use rcon_image::{BlobStream, Digest, Duties, ImageName, Offer, PeerImage, Peers, Platform};
use rcon_proto::{convert, v1};
use rcon_rpc::{
    Channel,
    tonic::{Request, Response, Status},
    v1::blobs_client::BlobsClient,
};
use rcon_types::NodeId;
use tokio::time::timeout;
use tracing::debug;

use super::{claims::in_charge, service::BlobsService};
use crate::cluster::members::{Member, Members};

/// How long a node may take to say whether it has something.
const ANSWER: Duration = Duration::from_secs(2);
/// A node that did not answer is left alone for so long.
const REST: Duration = Duration::from_secs(30);
/// Nodes that are asked at the same time.
const ASKED: usize = 16;
/// How often somebody who should bring a blob may turn out not to, before this node does it.
const TURNS: usize = 4;

/// The other nodes, as [`Peers`].
pub struct ClusterImages {
    members: Members,
    /// This node's own word on the digests that it is in charge of.
    service: BlobsService,
    duties: Duties,
    channels: Mutex<BTreeMap<NodeId, (String, Channel)>>,
    silent: Mutex<HashMap<NodeId, Instant>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Puts a short deadline on a question.
fn timed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(ANSWER);
    request
}

impl ClusterImages {
    /// The images of whatever cluster this host is in.
    #[must_use]
    pub fn new(members: Members, service: BlobsService, duties: Duties) -> Self {
        Self { members, service, duties, channels: Mutex::default(), silent: Mutex::default() }
    }

    /// Those who may answer, and this node.
    async fn others(&self) -> Option<(Arc<Identity>, Vec<Member>)> {
        let own = self.members.own()?;
        let all = self.members.all().await;
        let rests = |id: &NodeId| lock(&self.silent).get(id).is_some_and(|since| since.elapsed() < REST);
        let others = all.iter().filter(|member| member.is_ready && member.id != own.node_id() && !rests(&member.id)).cloned().collect();
        Some((own, others))
    }

    fn client(&self, own: &Arc<Identity>, member: &Member) -> Option<BlobsClient<Channel>> {
        let mut channels = lock(&self.channels);
        if let Some((_, channel)) = channels.get(&member.id).filter(|(address, _)| *address == member.address) {
            return Some(BlobsClient::new(channel.clone()));
        }
        let channel = rcon_rpc::connect(&member.address.parse().ok()?, own, Some(member.id)).ok()?;
        channels.insert(member.id, (member.address.clone(), channel.clone()));
        Some(BlobsClient::new(channel))
    }

    /// Asks one node; one that does not answer is not asked again for a while.
    async fn ask<T, F>(&self, member: &Member, question: F) -> Option<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let failure = match timeout(ANSWER, question).await {
            Ok(Ok(answer)) => return Some(answer.into_inner()),
            Ok(Err(status)) => rcon_rpc::status_to_failure(status).message,
            Err(_) => "no answer".to_owned(),
        };
        debug!(node = %member.id, failure, "a node was asked for an image in vain");
        lock(&self.silent).insert(member.id, Instant::now());
        None
    }

    /// Those who have a blob, the fastest first.
    async fn holders(&self, own: &Arc<Identity>, others: &[Member], digest: &Digest) -> Vec<Member> {
        let wanted = v1::BlobReference { digest: digest.to_bytes().to_vec().into() };
        let asked = stream::iter(others.to_vec()).map(|member| {
            let (client, wanted) = (self.client(own, &member), wanted.clone());
            async move {
                let mut client = client?;
                let answer = self.ask(&member, client.has(timed(wanted))).await;
                answer.filter(|answer| answer.has).map(|_| member)
            }
        });
        asked.buffer_unordered(ASKED).filter_map(std::future::ready).collect().await
    }

    async fn get(&self, own: &Arc<Identity>, member: &Member, asked: v1::GetBlobRequest) -> Option<BlobStream> {
        match self.client(own, member)?.get(asked).await {
            Ok(pieces) => {
                debug!(node = %member.id, "a blob comes from another node");
                Some(pieces.into_inner().map(|piece| piece.map(|piece| piece.data).map_err(std::io::Error::other)).boxed())
            }
            Err(status) => {
                debug!(node = %member.id, %status, "a node does not give a blob");
                None
            }
        }
    }

    /// Who is to bring a blob from its registry.
    async fn claim(&self, own: &Arc<Identity>, others: &[Member], digest: &Digest, instead_of: Option<NodeId>) -> NodeId {
        let me = own.node_id();
        let charge = in_charge(digest, others.iter().map(|member| member.id).chain([me]));
        let Some(member) = others.iter().find(|member| Some(member.id) == charge) else {
            return self.service.decide(*digest, me, instead_of);
        };
        let asked = v1::ClaimBlobRequest {
            digest: digest.to_bytes().to_vec().into(),
            instead_of: instead_of.map(convert::id_bytes).unwrap_or_default(),
        };
        let Some(mut client) = self.client(own, member) else { return me };
        let answer = self.ask(member, client.claim(timed(asked))).await;
        answer.and_then(|answer| NodeId::from_slice(&answer.node_id).ok()).unwrap_or(me)
    }

    async fn find_blob(&self, digest: Digest, offset: u64) -> Offer {
        let mut instead_of = None;
        let asked = |wait| v1::GetBlobRequest { digest: digest.to_bytes().to_vec().into(), offset, wait };
        for _ in 0..TURNS {
            let Some((own, others)) = self.others().await else { break };
            for member in self.holders(&own, &others, &digest).await {
                if let Some(stream) = self.get(&own, &member, asked(false)).await {
                    return Offer::Stream(stream);
                }
            }
            // Taken before the claim is known to others, so that whoever is sent here finds somebody to wait for.
            let duty = self.duties.take(digest);
            let holder = self.claim(&own, &others, &digest, instead_of).await;
            let Some(member) = others.iter().find(|member| member.id == holder) else { return Offer::Nobody(duty) };
            drop(duty);
            if let Some(stream) = self.get(&own, member, asked(true)).await {
                return Offer::Stream(stream);
            }
            instead_of = Some(holder);
        }
        Offer::Nobody(self.duties.take(digest))
    }

    async fn find_image(&self, name: &ImageName, platform: &Platform) -> Option<PeerImage> {
        let (own, others) = self.others().await?;
        let wanted = v1::FindImageRequest { image: name.canonical(), platform: platform.to_string() };
        let asked = stream::iter(others).map(|member| {
            let (client, wanted) = (self.client(&own, &member), wanted.clone());
            async move {
                let mut client = client?;
                self.ask(&member, client.find_image(timed(wanted))).await
            }
        });
        let found: Vec<v1::FindImageResponse> = asked.buffer_unordered(ASKED).filter_map(std::future::ready).collect().await;
        // Where nodes disagree on a name, the newest image is meant.
        let newest =
            found.into_iter().filter(|found| !found.manifest.is_empty()).max_by_key(|found| (found.created_ms, found.manifest.clone()))?;
        Some(PeerImage {
            manifest: Digest::from_bytes(newest.manifest[..].try_into().ok()?),
            manifest_bytes: newest.manifest_bytes,
            digests: newest.digests.iter().filter_map(|digest| digest.parse().ok()).collect(),
        })
    }
}

impl Peers for ClusterImages {
    fn image<'a>(&'a self, name: &'a ImageName, platform: &'a Platform) -> BoxFuture<'a, Option<PeerImage>> {
        self.find_image(name, platform).boxed()
    }

    fn blob(&self, digest: Digest, offset: u64) -> BoxFuture<'_, Offer> {
        self.find_blob(digest, offset).boxed()
    }
}
