//! [`Peers`]: authenticated channels to the other nodes, and calls to many of them with bounded concurrency.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use rcon_identity::Identity;
use rcon_membership::members::{Member, Members};
use rcon_rpc::{Address, Channel, status_to_failure, tonic::Status};
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::time::{sleep, timeout};

use super::{cache::Cache, dial, reverse::Offers};
use crate::limits;

/// A node, and the number of a connection to it that is not the shared one.
type Key = (NodeId, Option<u64>);

/// The way to the other nodes of whatever cluster this host is in. Clones share their connections.
#[derive(Clone)]
pub struct Peers {
    members: Members,
    connections: Arc<Mutex<Cache<Key, Connection>>>,
    offers: Offers,
    /// Whether only the address of a node is dialled.
    is_direct: bool,
}

/// A channel, and what it was made for: it is stale once the node has moved or changed its state, or this host has joined anew.
struct Connection {
    member: Member,
    identity: Arc<Identity>,
    channel: Channel,
}

impl Peers {
    /// Peers without connections. Run [`Peers::close_idle`] beside them.
    pub fn new(members: Members) -> Self {
        Self {
            members,
            connections: Arc::new(Mutex::new(Cache::new(limits::PEER_CONNECTIONS))),
            offers: Offers::default(),
            is_direct: false,
        }
    }

    /// The same nodes by their addresses alone, never through a manager or a reverse connection: for testing those addresses.
    #[must_use]
    pub fn direct(&self) -> Self {
        Self { is_direct: true, ..Self::new(self.members.clone()) }
    }

    /// The list of nodes.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// The streams that nodes have offered to this manager.
    pub fn offers(&self) -> &Offers {
        &self.offers
    }

    /// A new connection that only this member's certificate can answer. Use it for a stream that may stall for long: on a shared
    /// connection that would use up the flow-control window of the other calls.
    pub fn connect(&self, member: &Member) -> Result<Channel, Failure> {
        self.dial(member).map(|connection| connection.channel)
    }

    /// The shared channel to a member.
    pub fn channel(&self, member: &Member) -> Result<Channel, Failure> {
        self.kept_channel(member, None)
    }

    /// A channel that only the callers with the same `number` share, so that they cannot block other calls.
    pub fn numbered_channel(&self, member: &Member, number: u64) -> Result<Channel, Failure> {
        self.kept_channel(member, Some(number))
    }

    fn kept_channel(&self, member: &Member, number: Option<u64>) -> Result<Channel, Failure> {
        if let Some(channel) = self.cached(member, number) {
            return Ok(channel);
        }
        let connection = self.dial(member)?;
        let channel = connection.channel.clone();
        self.connections.locked().insert((member.id, number), connection, Instant::now());
        Ok(channel)
    }

    /// Calls one member within `deadline`. The call must be safe to repeat: if a cached connection turns out to be dead, it is made
    /// once more on a new one.
    pub async fn call<T, F>(&self, member: &Member, deadline: Duration, request: impl Fn(Channel) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let attempts = async {
            if let Some(channel) = self.cached(member, None) {
                match request(channel).await.map_err(status_to_failure) {
                    Err(failure) if failure.kind == FailureKind::Unavailable => self.connections.locked().remove((member.id, None)),
                    result => return result,
                }
            }
            request(self.channel(member)?).await.map_err(status_to_failure)
        };
        let silent = |_| Err(Failure::new(FailureKind::DeadlineExceeded, format!("no answer for {} s", deadline.as_secs())));
        let result = timeout(deadline, attempts).await.unwrap_or_else(silent);
        if result.as_ref().is_err_and(|failure| matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded)) {
            self.connections.locked().remove((member.id, None));
        }
        result
    }

    /// [`Peers::call`] for each member, [`limits::PEER_FAN_OUT`] at a time. The results are in the order of their arrival.
    pub async fn call_all<T, F>(
        &self,
        members: Vec<Member>,
        deadline: Duration,
        request: impl Fn(Channel) -> F,
    ) -> Vec<(Member, Result<T, Failure>)>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let request = &request;
        let call = |member: Member| async move {
            let result = self.call(&member, deadline, request).await;
            (member, result)
        };
        stream::iter(members).map(call).buffer_unordered(limits::PEER_FAN_OUT).collect().await
    }

    /// Closes connections that nobody has used for [`limits::PEER_IDLE`], for ever. Each open one costs keepalive pings.
    pub async fn close_idle(self) {
        loop {
            sleep(limits::PEER_IDLE).await;
            self.connections.locked().expire(limits::PEER_IDLE, Instant::now());
        }
    }

    fn cached(&self, member: &Member, number: Option<u64>) -> Option<Channel> {
        let own = self.members.own()?;
        let mut connections = self.connections.locked();
        let connection = connections.get((member.id, number), Instant::now())?;
        (connection.member == *member && Arc::ptr_eq(&connection.identity, &own)).then(|| connection.channel.clone())
    }

    fn dial(&self, member: &Member) -> Result<Connection, Failure> {
        let failed =
            |why: String| Failure::new(FailureKind::Unavailable, why).during(format!("could not reach node `{}`", member.hostname));
        let identity = self.members.own().ok_or_else(|| failed("this host is not part of a cluster".to_owned()))?;
        let address: Address = member.address.parse().map_err(|_| failed(format!("`{}` is not a valid address", member.address)))?;
        // The way is chosen for each connection: a cached channel may be older than the node's first offer.
        let channel = if self.is_direct {
            let addresses = self
                .members
                .manager_addresses(member.id)
                .or_else(|| member.addresses())
                .unwrap_or_else(|| rcon_rpc::AddressSet::new(address));
            rcon_rpc::connect_any(&addresses, &identity, Some(member.id), rcon_rpc::Keepalive::default())
        } else {
            let (member, members, offers) = (member.clone(), self.members.clone(), self.offers.clone());
            rcon_rpc::connect_custom(&address, &identity, member.id, move |dialer| dial::connect(dialer, &member, &offers, members.view()))
        };
        let channel = channel.map_err(|error| failed(error.to_string()))?;
        Ok(Connection { member: member.clone(), identity, channel })
    }
}
