//! What a name server hands to its successor: each container's sockets, in the steps of [`rcon_helper::handover`].

use std::{collections::BTreeMap, path::Path};

use rcon_helper::{StartError, Starting, handover};
use rcon_types::ContainerId;

use crate::namespace::{NamespaceId, Sockets, check};

/// One container's sockets on their way: UDP, TCP.
pub(crate) type Handed = handover::Handed<(ContainerId, NamespaceId), 2>;

/// Sockets that a predecessor gave.
pub(crate) type Taken = BTreeMap<ContainerId, (NamespaceId, Sockets)>;

/// Begins a start, with the sockets of the server at `path` if one listens there. Blocks, for a bounded time.
pub(crate) fn take(path: &Path) -> Result<(Starting, Taken), StartError> {
    let mut starting = Starting::begin(path)?;
    let mut taken = Taken::new();
    for ((container, namespace), [udp, tcp]) in starting.take_over()? {
        let sockets = Sockets { udp: udp.into(), tcp: tcp.into() };
        check(&sockets).map_err(|error| starting.unusable(error))?;
        taken.insert(container, (namespace, sockets));
    }
    Ok((starting, taken))
}
