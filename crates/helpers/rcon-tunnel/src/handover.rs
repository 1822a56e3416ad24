//! Replacing a running tunnel: the successor asks for the descriptors and goes on with the same TAPs and the same sockets.
//!
//! Sessions are passed on, too: what is on its way in them is opened by the successor, which also goes on sealing with them until it has shaken
//! hands with the peers itself. So no packet is lost.

use std::{collections::BTreeMap, os::fd::OwnedFd, path::Path};

use rcon_packet::control::{Command, Descriptor, HandedPeer, Reply, Request};
use rcon_types::Vni;

use crate::{TunnelError, exchange, limits::MESSAGE_DEADLINE, tap::Tap};

/// What a predecessor has left.
#[derive(Debug, Default)]
pub(crate) struct Inherited {
    sockets: BTreeMap<u16, Vec<OwnedFd>>,
    taps: BTreeMap<(Vni, String), Vec<OwnedFd>>,
    peers: Vec<HandedPeer>,
}

impl Inherited {
    /// Asks the tunnel that serves `control_socket` for all it has; nothing where none does. It has ended afterwards.
    pub(crate) fn take_over(control_socket: &Path) -> Result<Self, TunnelError> {
        let failed = |source| TunnelError::ControlSocket { path: control_socket.to_owned(), source };
        let stream = rcon_helper::handover::connect(control_socket, MESSAGE_DEADLINE).map_err(failed)?;
        let Some(mut stream) = stream else { return Ok(Self::default()) };
        match exchange::ask(&mut stream, &Request::new(Command::Handover))? {
            Reply::HandedOver { descriptors, peers } => {
                let received = exchange::receive_descriptors(&stream, descriptors.len())?;
                tracing::info!(descriptors = received.len(), peers = peers.len(), "took over from the previous tunnel");
                Ok(Self { peers, ..Self::sort(descriptors, received) })
            }
            Reply::Failed(failure) => Err(TunnelError::Handover { what: failure.to_string() }),
            other => Err(TunnelError::Handover { what: format!("it answered {other:?}") }),
        }
    }

    fn sort(descriptors: Vec<Descriptor>, received: Vec<OwnedFd>) -> Self {
        let mut inherited = Self::default();
        for (descriptor, fd) in descriptors.into_iter().zip(received) {
            match descriptor {
                Descriptor::Udp { port } => inherited.sockets.entry(port).or_default().push(fd),
                Descriptor::Tap { vni, name } => inherited.taps.entry((vni, name)).or_default().push(fd),
            }
        }
        inherited
    }

    /// The sockets that are bound to this port; any others are closed.
    pub(crate) fn sockets(&mut self, port: u16) -> Vec<OwnedFd> {
        std::mem::take(&mut self.sockets).remove(&port).unwrap_or_default()
    }

    /// What was agreed upon with the peers, once.
    pub(crate) fn peers(&mut self) -> Vec<HandedPeer> {
        std::mem::take(&mut self.peers)
    }

    /// The TAP of a network, if it was among what was left.
    pub(crate) fn tap(&mut self, vni: Vni, name: &str) -> Option<Result<Tap, TunnelError>> {
        Some(Tap::adopt(vni, name, self.taps.remove(&(vni, name.to_owned()))?))
    }
}
