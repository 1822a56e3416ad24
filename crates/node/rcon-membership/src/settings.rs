//! What a node keeps of how it was joined: its addresses. One small file, on disk before the node counts as joined.

use std::{
    fs, io,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use rcon_session::file::{self, Durability};
use rcon_types::{Failure, FailureKind};
use serde::{Deserialize, Serialize};

/// The addresses to return to from aliases.
pub(super) const LOST_ADDRESSES: &str = "agent/lost-addresses.json";

/// A node's addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSettings {
    /// Where other nodes reach its 2377/tcp.
    pub advertised: SocketAddr,
    /// The DNS name that it advertises; `advertised` follows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Where it listens for them.
    pub listen: SocketAddr,
    /// Where other nodes send overlay packets.
    pub data_address: IpAddr,
    /// Behind 1:1 NAT: the address of this host that `data_address` is mapped to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) local_address: Option<IpAddr>,
    /// Addresses of managers, beside those in the ledger: that of the join first, and others that have worked.
    pub managers: Vec<String>,
    /// The interface that had [`Self::interface_address`] when it was seen last: where to look for the next one.
    #[serde(default)]
    pub(crate) interface: Option<String>,
}

impl NodeSettings {
    /// The address of this host's own interface that overlay packets pass.
    #[must_use]
    pub(crate) fn interface_address(&self) -> IpAddr {
        self.local_address.unwrap_or(self.data_address)
    }

    /// NAME:PORT, if it advertises a name.
    #[must_use]
    pub(crate) fn advertised_name(&self) -> Option<String> {
        self.name.as_ref().map(|name| format!("{name}:{}", self.advertised.port()))
    }

    fn path(data_dir: &Path) -> PathBuf {
        data_dir.join("agent/node.json")
    }

    /// Reads the settings back; none where the node never joined.
    ///
    /// # Errors
    /// When the file is there and makes no sense.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, Failure> {
        let path = Self::path(data_dir);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(Failure::new(FailureKind::Internal, error.to_string()).during(format!("could not read `{}`", path.display())));
            }
        };
        serde_json::from_slice(&bytes).map(Some).map_err(|error| {
            Failure::new(FailureKind::Internal, error.to_string())
                .during(format!("the node settings in `{}` are malformed", path.display()))
                .hint("restore the file from a backup, or leave the cluster with `rconctl swarm leave --force` and join again")
        })
    }

    /// Writes the settings; on disk when this returns.
    ///
    /// # Errors
    /// When they cannot be written.
    pub fn store(&self, data_dir: &Path) -> Result<(), Failure> {
        let path = Self::path(data_dir);
        let bytes = serde_json::to_vec_pretty(self).map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        file::replace(&path, &bytes, Durability::Synced)
            .map_err(|error| Failure::new(FailureKind::Internal, error.to_string()).during(format!("could not write `{}`", path.display())))
    }

    /// Forgets the settings.
    ///
    /// # Errors
    /// When the file cannot be removed.
    pub fn remove(data_dir: &Path) -> io::Result<()> {
        file::forget(&Self::path(data_dir))?;
        file::forget(&data_dir.join(LOST_ADDRESSES))
    }
}
