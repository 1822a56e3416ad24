//! The node's side: while it is behind NAT, it keeps an idle stream open to each manager.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream};
use rcon_rpc::{Channel, status_to_failure, v1::reverse_dial_client::ReverseDialClient};
use rcon_types::Failure;
use tokio::{
    net::TcpStream,
    sync::{Semaphore, mpsc},
    time::sleep,
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::pipe::{QUEUE, pipe};
use crate::{
    cluster::{membership::Membership, view::View},
    session::link::Candidate,
};

/// How often the list of managers is looked at, and the pause after a failure.
const INTERVAL: Duration = Duration::from_secs(1);
/// The connections that one manager may have open to this node.
const CONNECTIONS: usize = 256;

/// Offers connections to the managers whenever this node is behind NAT or a firewall, for ever.
pub async fn offer_connections(membership: Arc<Membership>) {
    loop {
        let Some(view) = membership.view().filter(|view| view.link.accepts_no_connections()) else {
            sleep(INTERVAL).await;
            continue;
        };
        let managers = view.link.candidates();
        let is_current =
            |now: View| Arc::ptr_eq(&now.link, &view.link) && now.link.accepts_no_connections() && now.link.candidates() == managers;
        let outdated = async {
            while membership.view().is_some_and(is_current) {
                sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = outdated => {}
            _ = join_all(managers.iter().map(|manager| offer_to(&view, manager))), if !managers.is_empty() => {}
        }
    }
}

async fn offer_to(view: &View, manager: &Candidate) {
    let capacity = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let offering = async {
            let channel = view.link.open(manager)?;
            while offer(view, channel.clone(), &capacity).await? {}
            Ok::<(), Failure>(())
        };
        if let Err(failure) = offering.await {
            debug!(manager = manager.address, failure = failure.message, "could not offer a reverse connection");
        }
        sleep(INTERVAL).await;
    }
}

/// Offers one stream and waits until the manager uses it. Returns false if the manager closed it instead.
async fn offer(view: &View, channel: Channel, capacity: &Arc<Semaphore>) -> Result<bool, Failure> {
    let Ok(permit) = capacity.clone().acquire_owned().await else { return Ok(false) };
    let (outgoing, requests) = mpsc::channel(QUEUE);
    let opened = ReverseDialClient::new(channel).offer(ReceiverStream::new(requests)).await;
    let mut incoming = opened.map_err(status_to_failure)?.into_inner();
    let Some(first) = incoming.message().await.map_err(status_to_failure)? else { return Ok(false) };
    let listen = view.settings.borrow().listen;
    rcon_spawn::task(async move {
        let relay = async { pipe(connect_to_self(listen).await?, stream::iter([Ok(first)]).chain(incoming), outgoing).await };
        if let Err(error) = relay.await {
            debug!(%error, "a reverse connection was lost");
        }
        drop(permit);
    });
    Ok(true)
}

/// Linux connects to the loopback when it is given the unspecified address.
pub async fn connect_to_self(listen: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(listen).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
