//! How the manager of a node's session asks it for offers. That needs no connection beside the session's, so it scales to all nodes.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    StreamExt,
    stream::{BoxStream, poll_fn},
};
use rcon_identity::KeyDigest;
use rcon_proto::v1::{OfferRequest, WatchOfferRequests};
use rcon_rpc::{Channel, tonic::Status, v1::reverse_dial_client::ReverseDialClient};
use rcon_session::link::ManagerLink;
use rcon_types::{Backoff, MutexExt, NodeId};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep},
};
use tracing::debug;

/// How long a node offers streams after a request.
const OFFERING: Duration = Duration::from_secs(120);
/// The pauses after a manager has refused the watch, as it does while it starts.
const RETRY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// A node and the key of its certificate. A request names the key that the cluster has recorded, so no other holder of the name gets it.
pub type Watcher = (NodeId, KeyDigest);

/// The manager's side: one watch for each node that has its session here.
#[derive(Clone, Default)]
pub struct Requests(Arc<Mutex<BTreeMap<Watcher, mpsc::Sender<OfferRequest>>>>);

impl Requests {
    /// The requests for `watcher`. Its previous watch ends.
    pub fn watch(&self, watcher: Watcher) -> BoxStream<'static, OfferRequest> {
        let (sender, requests) = mpsc::channel(1);
        self.0.locked().insert(watcher, sender);
        let mut watch = Watch { requests, watcher, all: self.clone() };
        poll_fn(move |context| watch.poll(context)).boxed()
    }

    /// Asks `watcher` for offers. Returns whether it watches.
    pub(super) fn send(&self, watcher: Watcher) -> bool {
        // A full queue has a request already.
        self.0.locked().get(&watcher).is_some_and(|sender| sender.try_send(OfferRequest {}).is_ok() || !sender.is_closed())
    }
}

/// Is listed in `all` until it is dropped or replaced.
struct Watch {
    requests: mpsc::Receiver<OfferRequest>,
    watcher: Watcher,
    all: Requests,
}

impl Watch {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<OfferRequest>> {
        self.requests.poll_recv(context)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut all = self.all.0.locked();
        if !self.requests.is_closed() {
            all.remove(&self.watcher);
        }
    }
}

/// The node's side: sets `until` to the time up to which it is to offer streams. Never returns.
pub(super) async fn follow(link: &ManagerLink, until: &watch::Sender<Instant>) {
    let mut sessions = link.remote_sessions();
    loop {
        let session = sessions.borrow_and_update().clone();
        let watching = async {
            if let Some(channel) = session {
                keep_watching(channel, until).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            Ok(()) = sessions.changed() => {}
            () = watching => {}
        }
    }
}

/// Never returns.
async fn keep_watching(channel: Channel, until: &watch::Sender<Instant>) {
    let mut pause = RETRY;
    loop {
        let ended = watch_once(channel.clone(), until).await;
        debug!(?ended, "the watch for requests of reverse connections ended");
        sleep(pause.advance()).await;
    }
}

async fn watch_once(channel: Channel, until: &watch::Sender<Instant>) -> Result<(), Status> {
    let mut requests = ReverseDialClient::new(channel).watch_requests(WatchOfferRequests {}).await?.into_inner();
    while requests.message().await?.is_some() {
        debug!("a manager asks for reverse connections");
        until.send_replace(Instant::now() + OFFERING);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_request_goes_to_the_latest_watch_with_the_nodes_key() {
        let (requests, node) = (Requests::default(), NodeId::from_bytes([1; 16]));
        let [mut old, mut new, mut other_key] = [1, 1, 2].map(|key| requests.watch((node, [key; 32])));
        assert!(old.next().await.is_none());
        drop(old);
        assert!(requests.send((node, [1; 32])) && requests.send((node, [1; 32])));
        assert!(new.next().await.is_some() && other_key.next().now_or_never().is_none());
        drop(new);
        assert!(!requests.send((node, [1; 32])));
    }
}
