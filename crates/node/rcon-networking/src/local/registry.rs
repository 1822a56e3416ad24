//! The table of this host's networks, in memory and in its file.

use std::{
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use rcon_session::file::{self, Durability};
use rcon_types::{Failure, FailureKind, Mtu, MutexExt, NetworkId};
use tokio::sync::watch;
use tracing::error;

use super::{LocalNetwork, LocalTable};

/// The networks of this host.
pub struct LocalNetworks {
    path: PathBuf,
    table: watch::Sender<Arc<LocalTable>>,
    // Serialises writers, so that the file never goes back in time.
    writing: Mutex<()>,
}

impl LocalNetworks {
    /// Reads the table back. A file that makes no sense is set aside, not written over.
    ///
    /// # Errors
    /// When a file is there and cannot be read.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        let networks: Vec<LocalNetwork> = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
            Ok(bytes) => match serde_json::from_slice(&bytes) {
                Ok(networks) => networks,
                Err(why) => {
                    let aside = path.with_extension("damaged");
                    fs::rename(&path, &aside)?;
                    error!(path = %aside.display(), error = %why, "the file of this host's networks is malformed; it was set aside, and there are no local networks now");
                    Vec::new()
                }
            },
        };
        let table = networks.into_iter().map(|network| (network.id, network)).collect();
        Ok(Self { path, table: watch::Sender::new(Arc::new(table)), writing: Mutex::new(()) })
    }

    /// The table as it is.
    #[must_use]
    pub fn current(&self) -> Arc<LocalTable> {
        self.table.borrow().clone()
    }

    /// Sees every later table.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<LocalTable>> {
        self.table.subscribe()
    }

    /// A network by its full id, or else by its name.
    #[must_use]
    pub fn find(&self, wanted: &str) -> Option<LocalNetwork> {
        let table = self.table.borrow();
        let by_id = wanted.parse::<NetworkId>().ok().and_then(|id| table.get(&id));
        by_id.or_else(|| table.values().find(|network| network.name.as_str() == wanted)).cloned()
    }

    /// A network by a beginning of its id that no other has. Any word may be one, the name of a network of the cluster, too: ask for that
    /// first.
    #[must_use]
    pub fn begun(&self, wanted: &str) -> Option<LocalNetwork> {
        let table = self.table.borrow();
        let mut begun = table.values().filter(|network| !wanted.is_empty() && network.id.to_string().starts_with(wanted));
        begun.next().filter(|_| begun.next().is_none()).cloned()
    }

    /// Adds a network that `make` makes with the table before its eyes; on disk when this returns.
    ///
    /// # Errors
    /// Those of `make`, and when the file cannot be written.
    pub fn add(&self, make: impl FnOnce(&LocalTable) -> Result<LocalNetwork, Failure>) -> Result<LocalNetwork, Failure> {
        self.change(|table| {
            let network = make(table)?;
            table.insert(network.id, network.clone());
            Ok(network)
        })
    }

    /// Removes a network; not there: nothing to do.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn remove(&self, network: NetworkId) -> Result<(), Failure> {
        self.change(|table| {
            table.remove(&network);
            Ok(())
        })
    }

    /// Changes the MTU that a bridge has without the option `mtu`.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub(crate) fn set_default_mtu(&self, network: NetworkId, mtu: Option<Mtu>) -> Result<(), Failure> {
        self.change(|table| {
            table.entry(network).and_modify(|network| network.default_mtu = mtu);
            Ok(())
        })
    }

    fn change<T>(&self, change: impl FnOnce(&mut LocalTable) -> Result<T, Failure>) -> Result<T, Failure> {
        let _writing = self.writing.locked();
        let mut table = (*self.current()).clone();
        let result = change(&mut table)?;
        let failed = |error: String| Failure::new(FailureKind::Internal, error).during("could not record this host's networks");
        let bytes = serde_json::to_vec_pretty(&table.values().collect::<Vec<_>>()).map_err(|error| failed(error.to_string()))?;
        file::replace(&self.path, &bytes, Durability::Synced).map_err(|error| failed(error.to_string()))?;
        self.table.send_replace(Arc::new(table));
        Ok(result)
    }
}
