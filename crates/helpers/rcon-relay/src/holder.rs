//! The ports that are held, each with the task that serves it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::fd::{AsFd, OwnedFd},
    sync::Arc,
};

use rcon_helper::handover::Handed;
use rcon_netplan::relay::{HeldPort, Refused};
use rcon_types::Protocol;
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    task::JoinHandle,
};

use crate::{budget::Pool, sockets, tcp, udp};

/// All of them.
pub(crate) struct Holder {
    ports: BTreeMap<HeldPort, Held>,
    pool: Pool,
    /// Changes when a successor has taken over: nothing new is taken then.
    retired: watch::Sender<bool>,
}

/// A port.
enum Held {
    Tcp(Arc<TcpListener>, JoinHandle<()>),
    Udp(Arc<UdpSocket>, JoinHandle<()>),
    /// Held alone, and not even that where the kernel has no such sockets: then nobody else can have it.
    Sctp(Option<OwnedFd>),
}

impl Holder {
    /// Serves what a predecessor has left. What cannot be served is let go: it is asked for again.
    pub(crate) fn new(left: Vec<Handed<HeldPort, 1>>) -> Self {
        let mut holder = Self { ports: BTreeMap::new(), pool: Pool::new(), retired: watch::Sender::default() };
        for (port, [socket]) in left {
            match holder.serve(&port, socket) {
                Ok(held) => drop(holder.ports.insert(port, held)),
                Err(error) => tracing::warn!(?port, %error, "lost a port of the previous relay"),
            }
        }
        holder
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ports.is_empty()
    }

    /// Lets go what is not asked for any more, then takes what is new; returns what could not be had.
    pub(crate) async fn hold(&mut self, wanted: BTreeSet<HeldPort>) -> Vec<Refused> {
        let gone: Vec<HeldPort> = self.ports.keys().filter(|port| !wanted.contains(port)).copied().collect();
        for port in gone {
            match self.ports.remove(&port) {
                Some(Held::Tcp(_, serving) | Held::Udp(_, serving)) => {
                    serving.abort();
                    // Its socket is closed when the task has ended, which an abort alone does not wait for.
                    let _ = serving.await;
                }
                Some(Held::Sctp(_)) | None => {}
            }
        }
        let mut refused = Vec::new();
        for port in wanted {
            if self.ports.contains_key(&port) {
                continue;
            }
            match self.take(&port) {
                Ok(held) => drop(self.ports.insert(port, held)),
                Err(error) => {
                    refused.push(Refused { port, busy: error.kind() == io::ErrorKind::AddrInUse, why: error.to_string() });
                }
            }
        }
        refused
    }

    fn take(&self, port: &HeldPort) -> io::Result<Held> {
        match sockets::open(port) {
            Err(error) if port.protocol == Protocol::Sctp && sockets::is_unknown(&error) => Ok(Held::Sctp(None)),
            socket => self.serve(port, socket?),
        }
    }

    fn serve(&self, port: &HeldPort, socket: OwnedFd) -> io::Result<Held> {
        let retired = self.retired.subscribe();
        Ok(match port.protocol {
            Protocol::Tcp => {
                let listener = Arc::new(TcpListener::from_std(socket.into())?);
                let serving = tcp::serve(Arc::clone(&listener), port.door, self.pool.budget(), retired);
                Held::Tcp(listener, tokio::spawn(serving))
            }
            Protocol::Udp => {
                let socket = Arc::new(UdpSocket::from_std(socket.into())?);
                let serving = udp::serve(Arc::clone(&socket), port.door, self.pool.budget(), retired);
                Held::Udp(socket, tokio::spawn(serving))
            }
            Protocol::Sctp => Held::Sctp(Some(socket)),
        })
    }

    /// Copies of all sockets, for a successor.
    pub(crate) fn copy(&self) -> io::Result<Vec<Handed<HeldPort, 1>>> {
        let socket = |held: &Held| match held {
            Held::Tcp(listener, _) => Some(listener.as_fd().try_clone_to_owned()),
            Held::Udp(socket, _) => Some(socket.as_fd().try_clone_to_owned()),
            Held::Sctp(socket) => socket.as_ref().map(OwnedFd::try_clone),
        };
        self.ports.iter().filter_map(|(port, held)| Some((*port, socket(held)?))).map(|(port, socket)| Ok((port, [socket?]))).collect()
    }

    /// Takes nothing new, and completes when the last client has gone.
    pub(crate) async fn retire(self) {
        self.retired.send_replace(true);
        // The sockets are the successor's alone from now on: what it lets go is free.
        let serving = self.ports.into_values().filter_map(|held| match held {
            Held::Tcp(_, serving) | Held::Udp(_, serving) => Some(serving),
            Held::Sctp(_) => None,
        });
        for serving in serving.collect::<Vec<_>>() {
            let _ = serving.await;
        }
    }
}
