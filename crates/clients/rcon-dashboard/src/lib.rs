//! `rconctl dashboard`: a read-only web page of a cluster, served on the loopback.
//!
//! In: a gRPC channel to one daemon. Out: the embedded page (`web/`), and server-sent events with what it shows.
//!
//! `watch` polls the daemon for as long as the command runs. `model` turns the answers into the page's data with `rcon-health`; both
//! are pure. `stream` sends that data to each browser, with what only an open view needs: logs and link statistics. `server` has the
//! routes, and `access` decides who may use them. No route changes the cluster.

mod access;
mod assets;
mod connections;
mod daemon;
mod hub;
mod limits;
mod model;
mod server;
mod stream;
mod watch;

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use rcon_rpc::Channel;
use rcon_types::{Failure, FailureKind};
use tokio::net::TcpListener;

use crate::{daemon::Daemon, hub::Hub, server::Server};

/// A dashboard that has its port, and does not answer yet.
#[derive(Debug)]
pub struct Dashboard {
    listener: TcpListener,
    port: u16,
}

impl Dashboard {
    /// Listens on a port of 127.0.0.1; on a free one if `port` is 0.
    ///
    /// # Errors
    /// When the port is taken or privileged.
    pub async fn bind(port: u16) -> Result<Self, Failure> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let failed = |error: std::io::Error| {
            Failure::from_error(FailureKind::FailedPrecondition, &error)
                .during(format!("could not listen on {address}"))
                .hint("choose another port with --port, or leave it out to get a free one")
        };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        Ok(Self { port: listener.local_addr().map_err(failed)?.port(), listener })
    }

    /// Serves the page until the future is dropped.
    ///
    /// `channel` leads to the daemon, and `reconnect` makes another such channel when it has failed. `announce` gets the address with
    /// the first token, and another one whenever a token has been used.
    ///
    /// # Errors
    /// When the system has no random numbers.
    pub async fn serve(
        self,
        channel: Channel,
        reconnect: impl Fn() -> Channel + Send + Sync + 'static,
        announce: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<(), Failure> {
        let hub = Arc::new(Hub::new(Daemon::new(channel, Box::new(reconnect))));
        let routes = Server::new(hub.clone(), self.port, Box::new(announce))?.routes();
        tokio::select! {
            () = watch::run(&hub) => Ok(()),
            () = connections::serve(self.listener, routes, limits::CONNECTIONS, limits::HEADER_TIMEOUT) => Ok(()),
        }
    }
}
