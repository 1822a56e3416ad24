//! A container or service that published the relay's port before this node became a relay keeps it, and the relay does not start.
//!
//! That is stored, and holds for a while after the port was last seen published. Otherwise the relay would take the port while the container
//! restarts or is recreated, or the host reboots.

use std::{fs, path::PathBuf, sync::Mutex, time::Instant};

use rcon_proto::v1::Assignments;
use rcon_session::file::{self, Durability};
use rcon_types::{Failure, FailureKind, MutexExt};
use tracing::warn;

use crate::{attachments::Table, limits};

/// The relay port that is left to whoever publishes it.
pub(super) struct YieldedPort {
    file: PathBuf,
    /// The port, and when it was last seen published or read from the file.
    yielded: Mutex<Option<(u16, Instant)>>,
}

impl YieldedPort {
    pub(super) fn open(file: PathBuf) -> Self {
        let port = fs::read_to_string(&file).ok().and_then(|text| text.parse().ok());
        Self { file, yielded: Mutex::new(port.map(|port| (port, Instant::now()))) }
    }

    pub(super) fn get(&self) -> Option<u16> {
        self.yielded.locked().map(|(port, _)| port)
    }

    /// Takes the port on which this node is to be a relay, and who publishes it now. Fails while the relay has to yield.
    pub(super) fn update(&self, served: Option<u16>, publisher: Option<&str>, now: Instant) -> Result<(), Failure> {
        let mut yielded = self.yielded.locked();
        let before = yielded.map(|(port, _)| port);
        *yielded = match served.filter(|_| publisher.is_some()) {
            Some(port) => Some((port, now)),
            None => yielded.filter(|(port, seen)| Some(*port) == served && now.duration_since(*seen) < limits::RELAY_PORT_YIELDED),
        };
        let port = yielded.map(|(port, _)| port);
        let stored = match port {
            _ if port == before => Ok(()),
            Some(port) => file::replace(&self.file, port.to_string().as_bytes(), Durability::Synced),
            None => file::remove(&self.file),
        };
        if let Err(error) = stored {
            warn!(%error, path = %self.file.display(), "could not record who has the relay port");
        }
        let Some(port) = port else { return Ok(()) };
        let message = match publisher {
            Some(publisher) => format!("port {port} is published by {publisher}"),
            None => format!(
                "port {port} was published until recently, and is kept free for {} minutes",
                limits::RELAY_PORT_YIELDED.as_secs() / 60
            ),
        };
        Err(Failure::new(FailureKind::FailedPrecondition, message).hint("move the relays with `rconctl swarm update --relay-port PORT`"))
    }
}

/// Who publishes `port` on this node, in words.
pub(super) fn publisher(port: u16, set: &Assignments, table: &Table) -> Option<String> {
    let container = table.values().find(|container| container.ports.iter().any(|published| published.port == port));
    let is_in_mesh = set.mesh_services.iter().flat_map(|service| &service.ports).any(|published| published.published == u32::from(port));
    container.map(|container| format!("container `{}`", container.name)).or_else(|| is_in_mesh.then(|| "a service".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_published_port_is_yielded_across_restarts_until_it_stays_free_or_the_relays_move() {
        let directory = tempfile::tempdir().unwrap();
        let open = || YieldedPort::open(directory.path().join("port"));
        assert_eq!(open().update(Some(51821), None, Instant::now()), Ok(()));
        for (served, later) in [(51821, limits::RELAY_PORT_YIELDED), (443, std::time::Duration::ZERO)] {
            let refusal = open().update(Some(51821), Some("a service"), Instant::now()).unwrap_err();
            assert_eq!(refusal.message, "port 51821 is published by a service");
            let restarted = open();
            assert!(restarted.update(Some(51821), None, Instant::now()).is_err());
            assert_eq!(restarted.update(Some(served), None, Instant::now() + later), Ok(()));
            assert_eq!(open().get(), None);
        }
    }
}
