//! Asking the other nodes for images.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, future::BoxFuture};
use rcon_identity::Identity;
use rcon_image::{BlobStream, Digest, Duties, ImageName, Offer, PeerImage, Platform};
use rcon_proto::{convert, v1};
use rcon_rpc::{Channel, tonic::Response, v1::blobs_client::BlobsClient};
use rcon_types::{Failure, NodeId};
use tracing::debug;

use super::{claims::in_charge, service::BlobsService};
use crate::{cluster::members::Member, peers::client::Peers};

/// How long a node may take to say whether it has something.
const ANSWER: Duration = Duration::from_secs(2);
/// A node that did not answer is left alone for so long.
const REST: Duration = Duration::from_secs(30);
/// How often somebody who should bring a blob may turn out not to, before this node does it.
const TURNS: usize = 4;

/// The other nodes, as [`rcon_image::Peers`].
pub struct ClusterImages {
    peers: Peers,
    /// This node's own word on the digests that it is in charge of.
    service: BlobsService,
    duties: Duties,
    silent: Mutex<HashMap<NodeId, Instant>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ClusterImages {
    /// The images of whatever cluster this host is in.
    #[must_use]
    pub fn new(peers: Peers, service: BlobsService, duties: Duties) -> Self {
        Self { peers, service, duties, silent: Mutex::default() }
    }

    /// Those who may answer, and this node.
    async fn others(&self) -> Option<(Arc<Identity>, Vec<Member>)> {
        let own = self.peers.members().own()?;
        let all = self.peers.members().all().await;
        let rests = |id: &NodeId| lock(&self.silent).get(id).is_some_and(|since| since.elapsed() < REST);
        let others = all.iter().filter(|member| member.is_ready && member.id != own.node_id() && !rests(&member.id)).cloned().collect();
        Some((own, others))
    }

    /// The answer of a node; one that gave none is not asked again for a while.
    fn answered<T>(&self, member: &Member, result: Result<Response<T>, Failure>) -> Option<T> {
        let unanswered = |failure: Failure| {
            debug!(node = %member.id, failure = failure.message, "a node was asked for an image in vain");
            lock(&self.silent).insert(member.id, Instant::now());
        };
        result.map(Response::into_inner).map_err(unanswered).ok()
    }

    /// Those who have a blob, the fastest first.
    async fn holders(&self, others: &[Member], digest: &Digest) -> Vec<Member> {
        let wanted = &v1::BlobReference { digest: digest.to_bytes().to_vec().into() };
        let has = |channel: Channel| async move { BlobsClient::new(channel).has(wanted.clone()).await };
        let answers = self.peers.call_all(others.to_vec(), ANSWER, has).await;
        answers.into_iter().filter_map(|(member, result)| self.answered(&member, result)?.has.then_some(member)).collect()
    }

    async fn get(&self, member: &Member, asked: v1::GetBlobRequest) -> Option<BlobStream> {
        match BlobsClient::new(self.peers.channel(member).ok()?).get(asked).await {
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
        let asked = &v1::ClaimBlobRequest {
            digest: digest.to_bytes().to_vec().into(),
            instead_of: instead_of.map(convert::id_bytes).unwrap_or_default(),
        };
        let claim = |channel: Channel| async move { BlobsClient::new(channel).claim(asked.clone()).await };
        let answer = self.answered(member, self.peers.call(member, ANSWER, claim).await);
        answer.and_then(|answer| NodeId::from_slice(&answer.node_id).ok()).unwrap_or(me)
    }

    async fn find_blob(&self, digest: Digest, offset: u64) -> Offer {
        let mut instead_of = None;
        let asked = |wait| v1::GetBlobRequest { digest: digest.to_bytes().to_vec().into(), offset, wait };
        for _ in 0..TURNS {
            let Some((own, others)) = self.others().await else { break };
            for member in self.holders(&others, &digest).await {
                if let Some(stream) = self.get(&member, asked(false)).await {
                    return Offer::Stream(stream);
                }
            }
            // Taken before the claim is known to others, so that whoever is sent here finds somebody to wait for.
            let duty = self.duties.take(digest);
            let holder = self.claim(&own, &others, &digest, instead_of).await;
            let Some(member) = others.iter().find(|member| member.id == holder) else { return Offer::Nobody(duty) };
            drop(duty);
            if let Some(stream) = self.get(member, asked(true)).await {
                return Offer::Stream(stream);
            }
            instead_of = Some(holder);
        }
        Offer::Nobody(self.duties.take(digest))
    }

    async fn find_image(&self, name: &ImageName, platform: &Platform) -> Option<PeerImage> {
        let (_, others) = self.others().await?;
        let wanted = &v1::FindImageRequest { image: name.canonical(), platform: platform.to_string() };
        let find = |channel: Channel| async move { BlobsClient::new(channel).find_image(wanted.clone()).await };
        let answers = self.peers.call_all(others, ANSWER, find).await;
        let found = answers.into_iter().filter_map(|(member, result)| self.answered(&member, result));
        // Where nodes disagree on a name, the newest image is meant.
        let newest = found.filter(|found| !found.manifest.is_empty()).max_by_key(|found| (found.created_ms, found.manifest.clone()))?;
        Some(PeerImage {
            manifest: Digest::from_bytes(newest.manifest[..].try_into().ok()?),
            manifest_bytes: newest.manifest_bytes,
            digests: newest.digests.iter().filter_map(|digest| digest.parse().ok()).collect(),
        })
    }
}

impl rcon_image::Peers for ClusterImages {
    fn image<'a>(&'a self, name: &'a ImageName, platform: &'a Platform) -> BoxFuture<'a, Option<PeerImage>> {
        self.find_image(name, platform).boxed()
    }

    fn blob(&self, digest: Digest, offset: u64) -> BoxFuture<'_, Offer> {
        self.find_blob(digest, offset).boxed()
    }
}
