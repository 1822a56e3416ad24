//! The other nodes of the cluster, as a manager last said.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use rcon_identity::{Identity, PeerIdentity};
use rcon_proto::{convert, v1};
use rcon_rpc::{
    Caller,
    batches::collect,
    caller, failure_to_status,
    tonic::{Request, Response, Status},
};
use rcon_session::ledger::Ledger;
use rcon_types::{
    Failure, FailureKind, NodeId, NodeState, Role,
    lookup::{Match, best_matches},
};
use tokio::{
    sync::Mutex,
    time::{sleep_until, timeout},
};
use tracing::debug;

use super::member_cache::{Lookup, MemberCache};
use crate::{membership::Membership, view::View};

/// How long a manager is waited for; without one, nobody is asked.
const ANSWER: Duration = Duration::from_secs(2);

/// A node that can be asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Which.
    pub id: NodeId,
    /// Its host's name.
    pub hostname: String,
    /// HOST:PORT of its 2377/tcp.
    pub address: String,
    /// The rest of its address set.
    pub other_addresses: Vec<String>,
    /// Whether managers hear it.
    pub is_ready: bool,
    /// Where managers see it, if that is none of its own addresses: nobody can call it, but whoever its router lets in.
    pub translated: Option<IpAddr>,
    /// The key that its certificates are for.
    pub key_digest: Option<[u8; 32]>,
}

impl Member {
    /// Its address set; `None` if it has no valid address.
    pub fn addresses(&self) -> Option<rcon_rpc::AddressSet> {
        rcon_rpc::AddressSet::parse(std::iter::once(&self.address).chain(&self.other_addresses))
    }
}

/// The list, and the id that this node had when it was requested: the list of a cluster that the host has left is of no use.
type Known = (Option<NodeId>, MemberCache<Vec<Member>>);

/// Everybody in the cluster.
#[derive(Clone)]
pub struct Members {
    membership: Arc<Membership>,
    known: Arc<Mutex<Known>>,
    request: v1::ListMembersRequest,
}

impl Members {
    /// The members of whatever cluster this host is in.
    #[must_use]
    pub fn new(membership: Arc<Membership>) -> Self {
        Self { membership, known: Arc::default(), request: v1::ListMembersRequest::default() }
    }

    /// A list that may leave out the members that are ready, and so is cheap to request in a large cluster.
    pub fn not_ready(membership: Arc<Membership>) -> Self {
        Self { request: v1::ListMembersRequest { only_not_ready: true }, ..Self::new(membership) }
    }

    /// This node; none while the host is in no cluster.
    #[must_use]
    pub fn own(&self) -> Option<Arc<Identity>> {
        self.membership.view().map(|view| view.identity)
    }

    /// This node's place in its cluster; none while the host is in no cluster.
    #[must_use]
    pub fn view(&self) -> Option<View> {
        self.membership.view()
    }

    /// All members, this node too; nobody while the host is in no cluster or no manager answers.
    pub async fn all(&self) -> Arc<Vec<Member>> {
        self.get(false).await.unwrap_or_default()
    }

    /// [`Members::all`], or the last list while no manager answers. After a failure it does not wait for a manager again for a while.
    pub async fn all_or_last(&self) -> Arc<Vec<Member>> {
        let own = self.own().map(|own| own.node_id());
        let known = self.known.lock().await;
        let last = known.1.last().filter(|_| known.0 == own).unwrap_or_default();
        if known.0 == own && known.1.has_just_failed(Instant::now()) {
            return last;
        }
        drop(known);
        self.get(false).await.unwrap_or(last)
    }

    /// `None` while the host is in no cluster or no manager answers.
    async fn get(&self, refresh: bool) -> Option<Arc<Vec<Member>>> {
        let (since, view) = (Instant::now(), self.membership.view()?);
        // One request serves all who wait for the lock.
        let mut known = self.known.lock().await;
        if known.0 != Some(view.identity.node_id()) {
            *known = (Some(view.identity.node_id()), MemberCache::default());
        }
        match known.1.lookup(since, refresh) {
            Lookup::Found(members) => return Some(members),
            Lookup::Failed => return None,
            Lookup::Request(time) => sleep_until(time.into()).await,
        }
        let requested = Instant::now();
        let asking = view.link.ask("for the member list", self.request, |mut manager, request| async move {
            collect(manager.stream_members(request)).await.map(Response::new)
        });
        let members: Option<Arc<Vec<Member>>> = match timeout(ANSWER, asking).await {
            Ok(Ok(answer)) => Some(Arc::new(answer.members.into_iter().filter_map(member).collect())),
            Ok(Err(failure)) => {
                debug!(%failure, "could not get the member list from a manager");
                None
            }
            Err(_) => None,
        };
        known.1.record(requested, members.clone());
        members
    }

    /// Every member; only where this host is a manager, as the others would not answer. `privilege` says what for, in the error.
    pub async fn for_manager(&self, privilege: &str) -> Result<(Arc<Identity>, Vec<Member>), Failure> {
        let refused = |why: &str, hint: &str| Failure::new(FailureKind::FailedPrecondition, why).hint(hint);
        let own = self.own().ok_or_else(|| refused("this host is not part of a cluster", "`rconctl swarm init` creates one"))?;
        if own.own().role != Role::Manager {
            return Err(refused(&managers_only(privilege), "run this on a manager: `rconctl info` lists them"));
        }
        let all = self.get(false).await.ok_or_else(no_manager)?;
        Ok((own, all.to_vec()))
    }

    /// The calling node, which must be a member by its certificate and by what a manager says.
    ///
    /// # Errors
    /// When it is not.
    pub async fn admit<T>(&self, request: &Request<T>) -> Result<PeerIdentity, Status> {
        let refuse = |why: &str| failure_to_status(Failure::new(FailureKind::PermissionDenied, why));
        let Caller::Node(peer) = caller(request)? else { return Err(refuse("only a node can make this request")) };
        let own_cluster = self.own().map(|own| own.own().cluster_id);
        if own_cluster != Some(peer.cluster_id) || !self.knows(&peer).await.map_err(failure_to_status)? {
            return Err(refuse("the caller is not a member of this cluster"));
        }
        Ok(peer)
    }

    /// [`Members::admit`], but by the last list while no manager answers.
    pub async fn admit_without_quorum<T>(&self, request: &Request<T>) -> Result<PeerIdentity, Status> {
        let members = self.all_or_last().await;
        if let Caller::Node(peer) = caller(request)?
            && self.own().is_some_and(|own| own.own().cluster_id == peer.cluster_id)
            && members.iter().any(|member| member.id == peer.node_id && member.key_digest == Some(peer.public_key_digest))
        {
            return Ok(peer);
        }
        self.admit(request).await
    }

    /// The calling node, which must be a manager by its certificate and by this node's assignments. `privilege` says what for, in the error.
    ///
    /// # Errors
    /// When it is not.
    pub async fn admit_manager<T>(&self, request: &Request<T>, ledger: &Ledger, privilege: &str) -> Result<PeerIdentity, Status> {
        let peer = self.admit(request).await?;
        let managers = &ledger.current().managers;
        if peer.role != Role::Manager || !managers.iter().any(|manager| manager.node_id[..] == peer.node_id.to_bytes()[..]) {
            return Err(failure_to_status(Failure::new(FailureKind::PermissionDenied, managers_only(privilege))));
        }
        Ok(peer)
    }

    /// Where this node dials `node`, if that is another manager.
    pub fn manager_addresses(&self, node: NodeId) -> Option<rcon_rpc::AddressSet> {
        let link = self.view()?.link;
        link.addresses(&link.candidates().into_iter().find(|manager| manager.node == Some(node))?).ok()
    }

    /// Whether a node is a member now. A new one is not known yet, so a no is asked for again.
    async fn knows(&self, peer: &PeerIdentity) -> Result<bool, Failure> {
        let is_it = |member: &Member| member.id == peer.node_id && member.key_digest == Some(peer.public_key_digest);
        let is_there = |members: &[Member]| members.iter().any(is_it);
        Ok(is_there(&self.get(false).await.ok_or_else(no_manager)?) || is_there(&self.get(true).await.ok_or_else(no_manager)?))
    }

    /// [`Members::all`], as a manager says after this call has begun.
    pub async fn refreshed(&self) -> Arc<Vec<Member>> {
        self.get(true).await.unwrap_or_default()
    }

    /// [`Members::for_manager`], as a manager says after this call has begun.
    pub async fn refreshed_for_manager(&self, privilege: &str) -> Result<Vec<Member>, Failure> {
        self.for_manager(privilege).await?;
        Ok(self.get(true).await.ok_or_else(no_manager)?.to_vec())
    }
}

fn no_manager() -> Failure {
    Failure::new(FailureKind::Unavailable, "no manager is reachable to list the members of the cluster")
        .hint("try again when `rconctl node ls` on a manager shows a leader")
}

/// A node by its id, its host name or the start of its id.
pub fn find<'members>(members: &'members [Member], name: &str) -> Result<&'members Member, Failure> {
    let found = best_matches(members, |member| Match::of(name, &member.id.to_string(), &member.hostname));
    match found[..] {
        [one] => Ok(one),
        [] => Err(Failure::new(FailureKind::NotFound, format!("there is no node `{name}`")).hint("`rconctl node ls` lists them")),
        _ => Err(Failure::new(FailureKind::InvalidArgument, format!("`{name}` is ambiguous: it matches several nodes")).hint("use its id")),
    }
}

fn managers_only(privilege: &str) -> String {
    format!("only managers may {privilege} of other nodes")
}

fn member(peer: v1::Peer) -> Option<Member> {
    let id = NodeId::from_slice(&peer.node_id).ok()?;
    Some(Member {
        id,
        key_digest: peer.public_key_digest[..].try_into().ok(),
        hostname: peer.hostname,
        address: peer.control_address,
        other_addresses: peer.other_addresses,
        is_ready: convert::node_state(peer.state) == NodeState::Ready,
        translated: convert::ip("translated_address", &peer.translated_address).ok().flatten(),
    })
}
