//! Keeps the images of services that no registry has on more than one node: on every manager, and on a worker if there is one manager.
//! The image of any running service is also kept on a second node, and on those of its standbys, so that it never needs its registry again.
//!
//! A deploy asks for the copies before it writes ([`ImageCopies::replicate`]). Each manager also follows the services by itself
//! ([`ImageCopies::run`]), which repairs what a promotion, a lost node or a failed copy leaves.

mod follow;
mod schedule;

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use rcon_image::{ImageName, PeerImage, Transfers};
use rcon_membership::members::{Member, Members};
use rcon_proto::v1;
use rcon_rpc::{
    Channel,
    v1::{blobs_client::BlobsClient, images_client::ImagesClient},
};
use rcon_session::ledger::Ledger;
use rcon_types::{Failure, FailureKind, NodeId, Role};
use tokio::sync::Semaphore;
use tracing::info;

use super::{candidates::rank, cluster_images::peer_image};
use crate::client::Peers;

/// How long a node may take to say whether it has an image. One that has just built it may still be busy.
const ANSWER: Duration = Duration::from_secs(6);
/// How long it may take to fetch one.
const COPY: Duration = Duration::from_secs(1800);
/// The images that this node copies at a time.
const COPIES: usize = 4;
/// The workers that may hold the second copy. They are the same for all images, which often share layers.
const STANDBYS: usize = 8;

/// The copies of services' images.
#[derive(Clone)]
pub struct ImageCopies {
    peers: Peers,
    members: Members,
    transfers: Transfers,
    ledger: Arc<Ledger>,
    copying: Arc<Semaphore>,
}

/// The nodes that managers hear, without this one.
struct Others {
    managers: Vec<Member>,
    /// The standbys first.
    workers: Vec<Member>,
    /// How many managers the cluster has, whether they are ready or not.
    all_managers: usize,
    /// Whether it has any other node.
    exist: bool,
}

impl ImageCopies {
    /// The copies in whatever cluster this host is in. `members` is a list of its own: asking in the background, it would leave everybody
    /// else an old one.
    #[must_use]
    pub fn new(peers: Peers, members: Members, transfers: Transfers, ledger: Arc<Ledger>) -> Self {
        Self { peers, members, transfers, ledger, copying: Arc::new(Semaphore::new(COPIES)) }
    }

    /// Copies an image until a majority of the managers has it, and two nodes. Returns a warning if too few do.
    pub async fn replicate(&self, name: &ImageName) -> Result<Option<String>, Failure> {
        let others = self.others().await.ok_or_else(|| {
            Failure::new(FailureKind::FailedPrecondition, "this node is not a manager").hint("run this on one: `rconctl info` lists them")
        })?;
        let majority = others.all_managers / 2 + 1;
        let copy = |manager: Option<Member>| async move {
            match manager {
                Some(manager) => self.copy_to(&manager, name).await,
                None => self.keep(name).await.map_err(|failure| failure.during("this node")),
            }
        };
        let mut copies: FuturesUnordered<_> = [None].into_iter().chain(others.managers.iter().cloned().map(Some)).map(copy).collect();
        let (mut holders, mut failure) = (0, None);
        while holders < majority
            && let Some(copied) = copies.next().await
        {
            match copied {
                Ok(()) => holders += 1,
                Err(why) => failure = Some(why),
            }
        }
        drop(copies);
        if holders < 2 && others.exist {
            let copied = self.copy_to_standby(&others.workers, name).await;
            failure = failure.or(copied.err());
        } else if holders >= majority {
            return Ok(None);
        }
        let why = failure.map(|failure| [vec![failure.message], failure.causes].concat().join(": "));
        let why = why.or_else(|| (holders < majority).then(|| "most managers are down".to_owned()));
        Ok(why
            .map(|why| format!("no registry has image {}, and too few nodes have a copy: {why}; the managers keep trying", name.reference)))
    }

    /// Fetches an image from other nodes, unless this one has it. The transfer goes on if the caller leaves.
    pub async fn keep(&self, name: &ImageName) -> Result<(), Failure> {
        if self.transfers.store().has_all_of(name) {
            return Ok(());
        }
        let internal = |error: &(dyn std::error::Error + 'static)| Failure::new(FailureKind::Internal, error.to_string());
        let permit = self.copying.clone().acquire_owned().await.map_err(|error| internal(&error))?;
        let (transfers, name) = (self.transfers.clone(), name.clone());
        let copying = rcon_spawn::task(async move {
            let _permit = permit;
            if Box::pin(transfers.copy_from_nodes(&name)).await.map_err(|error| error.failure())? {
                info!(image = %name, "copied the image of a service");
            }
            Ok(())
        });
        copying.await.map_err(|error| internal(&error))?
    }

    /// What a name means on a node. An empty platform is any.
    ///
    /// # Errors
    /// When that node does not answer.
    pub async fn image_on(&self, node: NodeId, name: &ImageName, platform: String) -> Result<Option<PeerImage>, Failure> {
        let members = self.peers.members().all_or_last().await;
        let unknown = || Failure::new(FailureKind::Unavailable, format!("the address of node {node} is not known")).hint("try again");
        let member = members.iter().find(|member| member.id == node).ok_or_else(unknown)?;
        Ok(self.find(member, name, platform).await?.as_ref().and_then(peer_image))
    }

    fn is_own(&self, member: &Member) -> bool {
        self.members.own().is_some_and(|own| own.node_id() == member.id)
    }

    /// None unless this node is a manager.
    async fn others(&self) -> Option<Others> {
        let own = self.members.own().filter(|own| own.own().role == Role::Manager)?.node_id();
        let members = self.members.all_or_last().await;
        let managers = self.managers();
        let ready = members.iter().filter(|member| member.is_ready && member.id != own).cloned();
        let (ready_managers, mut workers): (Vec<Member>, Vec<Member>) = ready.partition(|member| managers.contains(&member.id));
        rank("standby", &mut workers, |member| member.id);
        // Without a list, nothing says that this node is alone.
        Some(Others { managers: ready_managers, workers, all_managers: managers.len().max(1), exist: members.len() != 1 })
    }

    fn managers(&self) -> Vec<NodeId> {
        self.ledger.current().managers.iter().filter_map(|manager| NodeId::from_slice(&manager.node_id).ok()).collect()
    }

    /// Makes sure that one of the standbys has an image.
    async fn copy_to_standby(&self, workers: &[Member], name: &ImageName) -> Result<(), Failure> {
        let standbys = &workers[..workers.len().min(STANDBYS)];
        let ask = |position: usize| async move { (position, self.has(&standbys[position], name).await) };
        let mut answers: FuturesUnordered<_> = (0..standbys.len()).map(ask).collect();
        let (mut lacking, mut failure) = (Vec::new(), Failure::new(FailureKind::Unavailable, "no other node is ready"));
        while let Some((position, answer)) = answers.next().await {
            match answer {
                Ok(true) => return Ok(()),
                Ok(false) => lacking.push(position),
                Err(why) => failure = why,
            }
        }
        lacking.sort_unstable();
        for position in lacking {
            match self.ask_to_keep(&standbys[position], name).await {
                Ok(()) => return Ok(()),
                Err(why) => failure = why,
            }
        }
        Err(failure)
    }

    /// Asks first whether the node has it, so that one that is gone costs seconds and not the time for a transfer.
    async fn copy_to(&self, member: &Member, name: &ImageName) -> Result<(), Failure> {
        if self.has(member, name).await? { Ok(()) } else { self.ask_to_keep(member, name).await }
    }

    async fn ask_to_keep(&self, member: &Member, name: &ImageName) -> Result<(), Failure> {
        if self.is_own(member) {
            return self.keep(name).await;
        }
        let asked = &v1::PinnedImage { image: name.canonical() };
        let keep = |channel: Channel| async move { ImagesClient::new(channel).keep_copy(asked.clone()).await };
        self.peers.call(member, COPY, keep).await.map(drop).map_err(|failure| failure.during(format!("node `{}`", member.hostname)))
    }

    /// Whether a node has an image, or all images of an index of builds.
    async fn has(&self, member: &Member, name: &ImageName) -> Result<bool, Failure> {
        if self.is_own(member) {
            return Ok(self.transfers.store().has_all_of(name));
        }
        let platforms: Vec<String> = self.transfers.store().index_platforms(name).iter().map(ToString::to_string).collect();
        for platform in if platforms.is_empty() { vec![String::new()] } else { platforms } {
            if self.find(member, name, platform).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// What a node has under a name. An empty platform is any.
    async fn find(&self, member: &Member, name: &ImageName, platform: String) -> Result<Option<v1::FindImageResponse>, Failure> {
        let asked = &v1::FindImageRequest { image: name.canonical(), platform, accepts_alias: true };
        let find = |channel: Channel| async move { BlobsClient::new(channel).find_image(asked.clone()).await };
        let found = self.peers.call(member, ANSWER, find).await.map_err(|failure| failure.during(format!("node `{}`", member.hostname)))?;
        Ok(Some(found.into_inner()).filter(|found| !found.manifest.is_empty()))
    }
}
