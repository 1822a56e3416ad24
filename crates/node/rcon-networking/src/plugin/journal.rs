//! The calls that undo what plugins did for each network and endpoint: one synced file each, until all have been made.

use std::{
    collections::BTreeMap,
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use rcon_engine::plugin::{Plugin, PluginError};
use rcon_net::ContainerInterface;
use rcon_session::file::{self, Durability};
use rcon_types::{ContainerId, EndpointId, Failure, FailureKind, MacAddr, MutexExt, NetworkId};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::Value;
use tokio::sync::RwLock;
use tracing::warn;

use super::failure;

/// A network, or one endpoint on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Owner {
    /// The network.
    pub network: NetworkId,
    /// The endpoint with its container; `None` for the network itself.
    pub endpoint: Option<(EndpointId, ContainerId)>,
}

/// An interface of a plugin that is in a container. The plugin expects it back on the host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MovedInterface {
    /// The container's namespace.
    pub namespace: PathBuf,
    /// Its name there.
    pub name: String,
    /// Its name on the host.
    pub source: String,
    /// Tells it from an interface of the same name in a later run.
    pub mac: Option<MacAddr>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Call {
    plugin: String,
    method: String,
    request: Value,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    owner: Owner,
    interface: Option<MovedInterface>,
    /// Made last to first.
    undo: Vec<Call>,
    /// Held while the calls are made. A second `ReleaseAddress` could free the address of its next owner.
    #[serde(skip)]
    unwinding: Arc<tokio::sync::Mutex<()>>,
}

/// All records of this host.
pub struct Journal {
    directory: PathBuf,
    records: Mutex<BTreeMap<Owner, Record>>,
    /// Read-locked while a network is being created or removed: it then has a record, and is not in the table of networks.
    pub(crate) changing_networks: RwLock<()>,
}

impl Journal {
    /// Reads the records back.
    ///
    /// # Errors
    /// When the directory cannot be made or read. A damaged record is left alone with a warning.
    pub fn open(directory: PathBuf) -> io::Result<Self> {
        file::make_directory(&directory)?;
        let mut records = BTreeMap::new();
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json") {
                match serde_json::from_slice::<Record>(&fs::read(&path)?) {
                    Ok(record) => drop(records.insert(record.owner, record)),
                    Err(error) => warn!(path = %path.display(), %error, "ignoring a damaged record of a network plugin's state"),
                }
            }
        }
        Ok(Self { directory, records: Mutex::new(records), changing_networks: RwLock::new(()) })
    }

    /// Everything that has a record.
    #[must_use]
    pub fn owners(&self) -> Vec<Owner> {
        self.records.locked().keys().copied().collect()
    }

    /// Records a call that undoes something.
    pub(super) fn push(&self, owner: Owner, plugin: &Plugin, (method, request): (&str, Value)) -> Result<(), Failure> {
        self.change(owner, |record| record.undo.push(Call { plugin: plugin.name().to_owned(), method: method.to_owned(), request }))
    }

    /// Makes a call after recording the one that undoes it. The record is dropped again if the plugin refuses.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        owner: Owner,
        plugin: &Plugin,
        (method, request): (&str, Value),
        undo: (&str, Value),
    ) -> Result<T, Failure> {
        self.push(owner, plugin, undo)?;
        let answer = plugin.call(method, &request).await;
        if answer.as_ref().is_err_and(is_final) {
            self.change(owner, |record| drop(record.undo.pop()))?;
        }
        answer.map_err(|error| match error {
            PluginError::NotImplemented { .. } => Failure::from_error(FailureKind::Unimplemented, &error),
            error => failure(error),
        })
    }

    /// Records that an interface was moved into a container.
    ///
    /// # Errors
    /// When the record cannot be written.
    pub(crate) fn note_interface(&self, owner: Owner, interface: MovedInterface) -> Result<(), Failure> {
        self.change(owner, |record| record.interface = Some(interface))
    }

    /// Moves an endpoint's interface back to the host, if it is still in its container.
    pub(crate) async fn return_interface(&self, owner: Owner) {
        let moved = self.records.locked().get_mut(&owner).and_then(|record| record.interface.take());
        let Some(MovedInterface { namespace, name, source, mac }) = moved else { return };
        if let Err(error) = (ContainerInterface { namespace, name }).move_out(source, mac).await {
            warn!(failure = %error.failure(), "could not return an interface to its network plugin");
        }
    }

    /// Undoes all that was done for `owner`. A refusal is logged and skipped, as Docker does: asking again would not change it.
    ///
    /// # Errors
    /// When a plugin cannot be reached. The remaining calls stay recorded.
    pub(crate) async fn unwind(&self, owner: Owner) -> Result<(), Failure> {
        let Some(unwinding) = self.records.locked().get(&owner).map(|record| record.unwinding.clone()) else { return Ok(()) };
        let _alone = unwinding.lock().await;
        self.return_interface(owner).await;
        while let Some(call) = self.next_undo(owner) {
            let plugin = Plugin::find(&call.plugin).map_err(failure)?;
            match plugin.call::<IgnoredAny>(&call.method, &call.request).await {
                Ok(_) | Err(PluginError::NotImplemented { .. }) => {}
                Err(error) if is_final(&error) => warn!(method = call.method, %error, "a plugin refused to clean up"),
                Err(error) => return Err(failure(error)),
            }
            self.change(owner, |record| drop(record.undo.pop_if(|last| *last == call)))?;
        }
        Ok(())
    }

    fn next_undo(&self, owner: Owner) -> Option<Call> {
        self.records.locked().get(&owner)?.undo.last().cloned()
    }

    fn change(&self, owner: Owner, change: impl FnOnce(&mut Record)) -> Result<(), Failure> {
        let name = owner.endpoint.map_or_else(|| owner.network.to_string(), |(endpoint, _)| endpoint.to_string());
        let path = self.directory.join(format!("{name}.json"));
        let mut records = self.records.locked();
        let record = records.entry(owner).or_insert_with(|| Record { owner, interface: None, undo: Vec::new(), unwinding: Arc::default() });
        change(record);
        let written = if record.undo.is_empty() {
            records.remove(&owner);
            file::forget(&path)
        } else {
            serde_json::to_vec(record).map_err(io::Error::from).and_then(|bytes| file::replace(&path, &bytes, Durability::Synced))
        };
        written.map_err(|error| Failure::from_error(FailureKind::Internal, &error).during(format!("could not write `{}`", path.display())))
    }
}

/// Whether the plugin has answered, so that the call is known to have had no effect.
fn is_final(error: &PluginError) -> bool {
    matches!(error, PluginError::Refused { .. } | PluginError::NotImplemented { .. })
}
