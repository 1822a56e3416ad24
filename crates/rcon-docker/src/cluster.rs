//! Calls to the cluster's control API.

use std::{path::Path, sync::Arc};

use rcon_rpc::Channel;

use crate::Access;

/// The gRPC services of the local socket: `Swarm`, `Control`, `Services`, `Secrets`, and the containers of other nodes.
#[derive(Clone)]
pub struct Cluster {
    socket: Arc<Path>,
    channel: Channel,
    access: Access,
}

impl Cluster {
    pub fn new(socket: &Path, access: Access) -> Self {
        Self { socket: socket.into(), channel: rcon_rpc::connect_unix(socket), access }
    }

    /// The connection that all short calls share.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// A new connection, for streams that a slow client can stall.
    pub fn dedicated_channel(&self) -> Channel {
        rcon_rpc::connect_unix(&self.socket)
    }
}
