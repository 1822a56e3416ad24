//! What a name server hands to its successor: each container's sockets, in the steps of [`rcon_helper::handover`].

use std::{collections::BTreeMap, io, path::Path};

use rcon_helper::handover::{self, TakingOver};
use rcon_netplan::dns::DnsRequest;
use rcon_types::ContainerId;

use crate::namespace::{NamespaceId, Sockets, check};

/// One container's sockets on their way: UDP, TCP.
pub(crate) type Handed = handover::Handed<(ContainerId, NamespaceId), 2>;

/// Sockets that a predecessor gave.
pub(crate) type Taken = BTreeMap<ContainerId, (NamespaceId, Sockets)>;

/// Asks the server at `path` for its sockets; none where nobody listens there. Blocks, for a bounded time.
pub(crate) fn take(path: &Path) -> io::Result<Option<(TakingOver, Taken)>> {
    let Some((predecessor, all)) = handover::take(path, &DnsRequest::HandOver)? else { return Ok(None) };
    let mut taken = Taken::new();
    for ((container, namespace), [udp, tcp]) in all {
        let sockets = Sockets { udp: udp.into(), tcp: tcp.into() };
        check(&sockets)?;
        taken.insert(container, (namespace, sockets));
    }
    Ok(Some((predecessor, taken)))
}
