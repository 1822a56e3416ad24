//! A server on TCP: mutual TLS, garbage kept at the door.

use std::{future::Future, io, net::SocketAddr, path::PathBuf, sync::Arc, time::SystemTime};

use nix::sys::socket::{Backlog, listen};
use rcon_identity::{Identity, PeerIdentity, certificate::Validity};
use thiserror::Error;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinSet,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tonic::service::Routes;

use crate::{
    caller::Connection,
    incoming::Accepted,
    limits,
    places::{Place, Places},
    service::{BoxFuture, Clients, Ending, Service},
};

/// Why a server could not serve.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The unix socket could not be made.
    #[error("could not listen on `{}`", path.display())]
    Listen {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The HTTP/2 server ended by itself.
    #[error("the server stopped")]
    Stopped(#[source] tonic::transport::Error),
}

impl From<ServeError> for rcon_types::Failure {
    fn from(error: ServeError) -> Self {
        Self::from_error(rcon_types::FailureKind::Internal, &error)
    }
}

/// Serves `routes` over mutual TLS until `shutdown` completes, then gives open requests [`limits::SHUTDOWN_GRACE`]. Clients
/// without a certificate are let in, for joining; [`crate::caller`] tells them apart.
///
/// # Errors
/// When the HTTP/2 server ends by itself.
pub async fn serve(
    listener: TcpListener,
    identity: Arc<Identity>,
    routes: Routes,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    serve_also(listener, mpsc::channel(1).1, identity, routes, shutdown).await
}

/// [`serve`], also for the connections from `passed`, which were accepted on another port. They count against the same limits.
///
/// # Errors
/// When the HTTP/2 server ends by itself.
pub async fn serve_also(
    listener: TcpListener,
    passed: mpsc::Receiver<(TcpStream, SocketAddr)>,
    identity: Arc<Identity>,
    routes: Routes,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    serve_boxed(listener, passed, &identity, routes, Box::pin(shutdown)).await
}

/// Not generic, so that the TLS server is compiled here and not in each caller.
fn serve_boxed<'a>(
    listener: TcpListener,
    passed: mpsc::Receiver<(TcpStream, SocketAddr)>,
    identity: &Arc<Identity>,
    routes: Routes,
    shutdown: BoxFuture<'a, ()>,
) -> BoxFuture<'a, Result<(), ServeError>> {
    let (service, accepted) = Service::new(Clients::OnOthers, routes);
    let door = Arc::new(Door {
        acceptor: TlsAcceptor::from(identity.server_config()),
        ending: service.ending(),
        accepted,
        handshakes: Places::new(limits::max_handshakes()),
        anonymous: Places::new(limits::MAX_ANONYMOUS),
    });
    service.run(Box::pin(accept(listener, passed, door)), shutdown)
}

/// What each handshake needs.
struct Door {
    acceptor: TlsAcceptor,
    ending: Ending,
    accepted: mpsc::Sender<Accepted>,
    handshakes: Arc<Places>,
    anonymous: Arc<Places>,
}

async fn accept(listener: TcpListener, mut passed: mpsc::Receiver<(TcpStream, SocketAddr)>, door: Arc<Door>) {
    let most = limits::max_handshakes();
    // A burst overflows the default backlog of 128, and each client that waits then opens further connections.
    let backlog = i32::try_from(limits::MAX_HANDSHAKES).ok().and_then(|length| Backlog::new(length).ok()).unwrap_or(Backlog::MAXCONN);
    if let Err(error) = listen(&listener, backlog) {
        tracing::debug!(%error, "could not raise the listen backlog");
    }
    // Dropping the set, when the server ends, ends the handshakes.
    let mut tasks = JoinSet::new();
    loop {
        while tasks.try_join_next().is_some() {}
        // Whoever lost their place is about to end; nobody else is waited for.
        while tasks.len() >= 2 * most {
            tasks.join_next().await;
        }
        let next = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(connection) = passed.recv() => Ok(connection),
        };
        match next {
            Ok((stream, remote)) => {
                let place = door.handshakes.take(remote.ip());
                let door = Arc::clone(&door);
                tasks.spawn(async move { door.shake_hands(stream, remote, place).await });
            }
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection; retrying");
                tokio::time::sleep(limits::ACCEPT_REST).await;
            }
        }
    }
}

/// Completes when a certificate is over. One that is over already is good for renewing it, and for no longer than that takes.
async fn over(not_after: SystemTime) {
    if SystemTime::now() > not_after {
        return tokio::time::sleep(limits::ANONYMOUS_LIFE).await;
    }
    while let Ok(left) = not_after.duration_since(SystemTime::now()) {
        tokio::time::sleep(left.clamp(limits::ACCEPT_REST, limits::CERTIFICATE_LOOK)).await;
    }
}

impl Door {
    async fn shake_hands(&self, stream: TcpStream, remote: SocketAddr, mut place: Place) {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%remote, %error, "a client disconnected immediately");
            return;
        }
        let handshake = tokio::time::timeout(limits::HANDSHAKE_TIMEOUT, self.acceptor.accept(stream));
        let shaken = tokio::select! {
            shaken = handshake => shaken,
            () = place.lost() => {
                tracing::debug!(%remote, "dropped a client with a slow TLS handshake to accept another");
                return;
            }
        };
        let stream = match shaken {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                tracing::debug!(%remote, %error, "a client failed the TLS handshake");
                return;
            }
            Err(_) => {
                tracing::debug!(%remote, "a client's TLS handshake timed out");
                return;
            }
        };
        if let Some(accepted) = self.admit(stream, remote) {
            // An error means that the server is stopping.
            let _ = self.accepted.send(accepted).await;
        }
    }

    fn admit(&self, stream: TlsStream<TcpStream>, remote: SocketAddr) -> Option<Accepted> {
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let Some(certificate) = shown else {
            let mut place = self.anonymous.take(remote.ip());
            let ending = self.ending.clone();
            let end = Box::pin(async move {
                tokio::select! {
                    () = ending.wait() => {}
                    () = place.lost() => tracing::debug!(%remote, "dropped a client without a certificate to accept another"),
                    () = tokio::time::sleep(limits::ANONYMOUS_LIFE) => {}
                }
            });
            return Some(Accepted::new(stream, Connection::Anonymous { remote }, end));
        };
        let read = PeerIdentity::from_certificate(certificate, SystemTime::now()).and_then(|peer| Ok((peer, Validity::of(certificate)?)));
        match read {
            Ok((peer, validity)) => {
                let not_after = validity.not_after;
                let ending = self.ending.clone();
                let end = Box::pin(async move {
                    tokio::select! {
                        () = ending.wait() => {}
                        () = over(not_after) => {}
                    }
                });
                Some(Accepted::new(stream, Connection::Node { peer, not_after, remote }, end))
            }
            Err(error) => {
                tracing::warn!(%remote, %error, "a verified certificate could not be read");
                None
            }
        }
    }
}
