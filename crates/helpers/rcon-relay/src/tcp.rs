//! Streams: taken on a held port, and copied from and to its door.

use std::{io, net::SocketAddr, sync::Arc};

use tokio::{
    io::copy_bidirectional_with_sizes,
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    budget::Budget,
    limits,
    sockets::{keep_alive, speaks_ipv6},
};

/// Serves a held port until it is dropped, and every connection with it. Once it is `retired`, it serves those that are there to their end.
///
/// By IPv4 only those come that nftables did not redirect, which is nobody's container: they are refused as if nobody listened.
pub(crate) async fn serve(listener: Arc<TcpListener>, door: Option<SocketAddr>, budget: Budget, mut retired: watch::Receiver<bool>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let accepted = tokio::select! {
            _ = retired.changed() => break,
            accepted = listener.accept() => accepted,
        };
        let (client, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection; retrying");
                sleep(limits::REST).await;
                continue;
            }
        };
        let Some(door) = door.filter(|_| speaks_ipv6(peer)) else {
            refuse(&client);
            continue;
        };
        // Closed rather than reset: a reset races with the client's connect, which would fail only sometimes.
        let Some(permit) = budget.acquire() else { continue };
        connections.spawn(async move {
            let _permit = permit;
            if let Err(error) = relay(client, door).await {
                tracing::debug!(%peer, %door, %error, "a connection was interrupted");
            }
        });
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn relay(mut client: TcpStream, door: SocketAddr) -> io::Result<()> {
    let connected = timeout(limits::CONNECT, TcpStream::connect(door)).await.map_err(io::Error::from).flatten();
    let mut container = match connected {
        Ok(container) => container,
        Err(error) => {
            refuse(&client);
            return Err(error);
        }
    };
    for stream in [&client, &container] {
        stream.set_nodelay(true)?;
        keep_alive(stream)?;
    }
    let copied = copy_bidirectional_with_sizes(&mut client, &mut container, limits::STREAM_BUFFER, limits::STREAM_BUFFER).await;
    if copied.is_err() {
        // Whoever is left must not take what it has for the whole.
        refuse(&client);
        refuse(&container);
    }
    copied.map(drop)
}

/// Has the connection reset when it is dropped.
fn refuse(stream: &TcpStream) {
    // A connection that is gone already needs none.
    let _ = stream.set_zero_linger();
}
