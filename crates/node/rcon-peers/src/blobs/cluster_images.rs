//! Asking the other nodes for images.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, future::BoxFuture};
use rcon_identity::Identity;
use rcon_image::{BlobStream, Digest, Duties, ImageName, Offer, PeerImage, Platform, Reach};
use rcon_membership::members::Member;
use rcon_proto::{convert, v1};
use rcon_rpc::{Channel, tonic::Response, v1::blobs_client::BlobsClient};
use rcon_session::ledger::Ledger;
use rcon_types::{Failure, MutexExt, NodeId};
use tracing::debug;

use super::{
    candidates::{self, Sources},
    claims::in_charge,
    service::BlobsService,
};
use crate::{client::Peers, limits::PEER_FAN_OUT};

/// How long a node may take to say whether it has something.
const ANSWER: Duration = Duration::from_secs(2);
/// A node that did not answer is left alone for so long.
const REST: Duration = Duration::from_secs(30);
/// How often somebody who should bring a blob may turn out not to, before this node does it.
const TURNS: usize = 4;
/// How often nodes that did not answer are asked again for a pinned image, and the pause before each time.
const RETRIES: (usize, Duration) = (5, Duration::from_secs(1));
/// Of the nodes that report an image, how many are asked for its blobs.
const SOURCES_PER_IMAGE: usize = 3;

/// The other nodes, as [`rcon_image::Peers`].
pub struct ClusterImages {
    peers: Peers,
    /// This node's own word on the digests that it is in charge of.
    service: BlobsService,
    duties: Duties,
    silent: Mutex<HashMap<NodeId, Instant>>,
    sources: Mutex<Sources>,
    /// Names the managers.
    ledger: Option<Arc<Ledger>>,
}

impl ClusterImages {
    /// The images of whatever cluster this host is in.
    #[must_use]
    pub fn new(peers: Peers, service: BlobsService, duties: Duties) -> Self {
        Self { peers, service, duties, silent: Mutex::default(), sources: Mutex::default(), ledger: None }
    }

    /// Always asks the managers too: images are usually imported or loaded there.
    #[must_use]
    pub fn with_managers(self, ledger: Arc<Ledger>) -> Self {
        Self { ledger: Some(ledger), ..self }
    }

    /// Splits members into those that are asked first for `key` and the rest.
    fn candidates(&self, key: &str, members: Vec<Member>) -> (Vec<Member>, Vec<Member>) {
        let mut preferred: Vec<NodeId> = self.sources.locked().nodes().collect();
        if let Some(ledger) = &self.ledger {
            preferred.extend(ledger.current().managers.iter().filter_map(|manager| NodeId::from_slice(&manager.node_id).ok()));
        }
        candidates::split(key, members, &preferred, |member| member.id)
    }

    /// Those who may answer, and this node.
    async fn others(&self) -> Option<(Arc<Identity>, Vec<Member>)> {
        let (own, mut others) = self.ready().await?;
        others.retain(|member| !self.is_silent(&member.id));
        Some((own, others))
    }

    /// This node, and the others that managers hear.
    async fn ready(&self) -> Option<(Arc<Identity>, Vec<Member>)> {
        let own = self.peers.members().own()?;
        let known = self.peers.members().all_or_last().await;
        let others = known.iter().filter(|member| member.is_ready && member.id != own.node_id()).cloned().collect();
        Some((own, others))
    }

    fn is_silent(&self, node: &NodeId) -> bool {
        self.silent.locked().get(node).is_some_and(|since| since.elapsed() < REST)
    }

    /// The answer of a node; one that gave none is not asked again for a while.
    fn answered<T>(&self, member: &Member, result: Result<Response<T>, Failure>) -> Option<T> {
        let unanswered = |failure: Failure| {
            debug!(node = %member.id, failure = failure.message, "could not get an image from a node");
            self.silent.locked().insert(member.id, Instant::now());
        };
        let answer = result.map(Response::into_inner).map_err(unanswered).ok()?;
        self.silent.locked().remove(&member.id);
        Some(answer)
    }

    /// Those who have a blob, the fastest first.
    async fn holders(&self, others: &[Member], digest: &Digest) -> Vec<Member> {
        let wanted = &v1::BlobReference { digest: digest.to_bytes().to_vec().into() };
        let has = |channel: Channel| async move { BlobsClient::new(channel).has(wanted.clone()).await };
        let (asked, _) = self.candidates(&digest.to_string(), others.to_vec());
        let answers = self.peers.call_all(asked, ANSWER, has).await;
        answers.into_iter().filter_map(|(member, result)| self.answered(&member, result)?.has.then_some(member)).collect()
    }

    async fn get(&self, member: &Member, asked: v1::GetBlobRequest) -> Option<BlobStream> {
        match BlobsClient::new(self.peers.channel(member).ok()?).get(asked).await {
            Ok(pieces) => {
                debug!(node = %member.id, "fetching a blob from another node");
                Some(pieces.into_inner().map(|piece| piece.map(|piece| piece.data).map_err(std::io::Error::other)).boxed())
            }
            Err(status) => {
                debug!(node = %member.id, %status, "a node did not serve a blob");
                None
            }
        }
    }

    /// A blob from a node that has it now.
    async fn get_stored(&self, others: &[Member], digest: Digest, offset: u64) -> Option<BlobStream> {
        for member in self.holders(others, &digest).await {
            let asked = v1::GetBlobRequest { digest: digest.to_bytes().to_vec().into(), offset, wait: false };
            if let Some(stream) = self.get(&member, asked).await {
                return Some(stream);
            }
        }
        None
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
        let when_there = v1::GetBlobRequest { digest: digest.to_bytes().to_vec().into(), offset, wait: true };
        for _ in 0..TURNS {
            let Some((own, others)) = self.others().await else { break };
            if let Some(stream) = self.get_stored(&others, digest, offset).await {
                return Offer::Stream(stream);
            }
            // Taken before the claim is known to others, so that whoever is sent here finds somebody to wait for.
            let duty = self.duties.take(digest);
            let holder = self.claim(&own, &others, &digest, instead_of).await;
            let Some(member) = others.iter().find(|member| member.id == holder) else { return Offer::Nobody(duty) };
            drop(duty);
            if let Some(stream) = self.get(member, when_there.clone()).await {
                return Offer::Stream(stream);
            }
            instead_of = Some(holder);
        }
        Offer::Nobody(self.duties.take(digest))
    }

    async fn find_image(&self, name: &ImageName, platform: Option<&Platform>, reach: Reach) -> Option<PeerImage> {
        let (own, others) = self.others().await?;
        let platform = platform.map(ToString::to_string).unwrap_or_default();
        let wanted = v1::FindImageRequest { image: name.canonical(), platform, accepts_alias: true };
        let (first, mut rest) = self.candidates(&wanted.image, others);
        let found = self.ask_for_image(first, &wanted).await;
        if found.is_some() || reach == Reach::Few {
            return found;
        }
        // Each node searches in an order of its own, so that the copies that others have fetched meanwhile share the load.
        candidates::rank(&own.node_id().to_string(), &mut rest, |member| member.id);
        for batch in rest.chunks(PEER_FAN_OUT) {
            if let Some(found) = self.ask_for_image(batch.to_vec(), &wanted).await {
                return Some(found);
            }
        }
        // A pinned image existed, and may be on a node whose daemon is restarting. Giving up would fail a task, and pause its update.
        for _ in 0..if name.digest.is_some() { RETRIES.0 } else { 0 } {
            let silent = self.ready().await?.1.into_iter().filter(|member| self.is_silent(&member.id)).take(PEER_FAN_OUT);
            let silent: Vec<Member> = silent.collect();
            if silent.is_empty() {
                break;
            }
            tokio::time::sleep(RETRIES.1).await;
            if let Some(found) = self.ask_for_image(silent, &wanted).await {
                return Some(found);
            }
        }
        None
    }

    /// Asks some nodes for an image, and remembers those that have it as sources of its blobs.
    async fn ask_for_image(&self, members: Vec<Member>, wanted: &v1::FindImageRequest) -> Option<PeerImage> {
        let find = |channel: Channel| async move { BlobsClient::new(channel).find_image(wanted.clone()).await };
        let answers = self.peers.call_all(members, ANSWER, find).await;
        let found = answers.into_iter().filter_map(|(member, result)| Some((member.id, self.answered(&member, result)?)));
        let found: Vec<_> = found.filter(|(_, found)| !found.manifest.is_empty()).collect();
        // Where nodes disagree on a name, the newest image is meant.
        let newest = found.iter().map(|(_, found)| found).max_by_key(|found| (found.created_ms, &found.manifest))?;
        for (node, _) in found.iter().filter(|(_, found)| found.manifest == newest.manifest).take(SOURCES_PER_IMAGE) {
            self.sources.locked().add(*node);
        }
        peer_image(newest)
    }
}

/// None if the answer is malformed.
pub(super) fn peer_image(found: &v1::FindImageResponse) -> Option<PeerImage> {
    let manifest = Digest::from_bytes(found.manifest[..].try_into().ok()?);
    Some(PeerImage {
        manifest,
        pinned_manifest: found.pinned_manifest[..].try_into().map_or(manifest, Digest::from_bytes),
        manifest_bytes: found.manifest_bytes,
        created_ms: found.created_ms,
        digests: found.digests.iter().filter_map(|digest| digest.parse().ok()).collect(),
    })
}

impl rcon_image::Peers for ClusterImages {
    fn image<'a>(&'a self, name: &'a ImageName, platform: Option<&'a Platform>, reach: Reach) -> BoxFuture<'a, Option<PeerImage>> {
        self.find_image(name, platform, reach).boxed()
    }

    fn stored_blob(&self, digest: Digest) -> BoxFuture<'_, Option<BlobStream>> {
        async move { self.get_stored(&self.others().await?.1, digest, 0).await }.boxed()
    }

    fn blob(&self, digest: Digest, offset: u64) -> BoxFuture<'_, Offer> {
        self.find_blob(digest, offset).boxed()
    }
}
