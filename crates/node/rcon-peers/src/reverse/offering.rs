//! The node's side: while managers may be unable to dial it, it keeps an idle stream open to each manager.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, future::join_all, stream};
use rcon_membership::{membership::Membership, view::View};
use rcon_rpc::{Channel, status_to_failure, v1::reverse_dial_client::ReverseDialClient};
use rcon_session::link::Candidate;
use rcon_types::Failure;
use tokio::{
    net::TcpStream,
    sync::{Semaphore, mpsc, watch},
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::{
    pipe::{QUEUE, pipe},
    requests,
};

/// How often the list of managers is looked at, and the pause after a failure.
const INTERVAL: Duration = Duration::from_secs(1);
/// The connections that one manager may have open to this node.
const CONNECTIONS: usize = 256;

/// Offers connections to the managers whenever this node is behind NAT or a firewall, or one of them has asked for that; for ever.
pub async fn offer_connections(membership: Arc<Membership>) {
    let mut views = membership.views();
    loop {
        let view = views.borrow_and_update().clone();
        let offering = async {
            let Some(view) = view else { return std::future::pending::<()>().await };
            let (asked, asked_until) = watch::channel(Instant::now());
            tokio::join!(requests::follow(&view.link, &asked), offer_while_needed(&view, asked_until));
        };
        tokio::select! {
            Ok(()) = views.changed() => {}
            () = offering => {}
        }
    }
}

async fn offer_while_needed(view: &View, mut asked_until: watch::Receiver<Instant>) {
    let wanted =
        |until: Instant| if view.link.accepts_no_connections() || Instant::now() < until { view.link.candidates() } else { Vec::new() };
    loop {
        let managers = wanted(*asked_until.borrow());
        let outdated = async {
            while wanted(*asked_until.borrow_and_update()) == managers {
                // Either is a reason to look again.
                let _ = timeout(INTERVAL, asked_until.changed()).await;
            }
        };
        tokio::select! {
            () = outdated => {}
            _ = join_all(managers.iter().map(|manager| offer_to(view, manager))), if !managers.is_empty() => {}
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
    let stream = match TcpStream::connect(listen).await {
        // The port takes both families, and the loopback may lack IPv6.
        Err(_) if listen.ip().is_unspecified() => TcpStream::connect((Ipv4Addr::LOCALHOST, listen.port())).await?,
        connected => connected?,
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}
