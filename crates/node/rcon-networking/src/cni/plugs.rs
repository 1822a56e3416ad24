//! Containers' places on networks that plugins make: each is on disk before the first plugin is asked for it, and until the last one has
//! taken it down.
//!
//! Plugins keep things of their own, such as who has which address, that outlive this process and the host's uptime. Who was asked for a
//! place and never told to take it away would keep it for ever: so that is written down first ([`Plugs::orphans`] finds it again).

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use rcon_session::file::{self, Durability};
use rcon_types::{ContainerId, EndpointId, Failure, FailureKind, MutexExt, NetworkId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Semaphore;
use tracing::{debug, warn};

use super::{
    Conflist, Wishes,
    call::{Order, Verb, call},
    lease,
};
use crate::attachments::Lease;

/// Where plugins are looked for, as others do it.
const DIRECTORIES: [&str; 3] = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"];
/// How long one plugin may take: some ask a DHCP server.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long one may take to look at its work, while somebody waits for an answer about all of it.
const CHECK: Duration = Duration::from_secs(3);
/// Plugins that run at the same time; the others wait.
const AT_ONCE: usize = 16;

/// One place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plug {
    /// On which network.
    pub network: NetworkId,
    /// Whose.
    pub container: ContainerId,
    /// The interface's name in there.
    pub interface: String,
    /// The container's namespace, until it is gone: the next one at this path is that of a later run, in which nothing is these plugins'.
    pub namespace: Option<PathBuf>,
    /// Who makes it; kept as it was, since the same must take it down.
    pub(crate) conflist: Conflist,
    /// What was asked of them.
    pub(crate) wishes: Wishes,
    /// What they have answered; absent: they were interrupted, or failed.
    pub(crate) result: Option<Value>,
}

/// All of this host's, in memory and in their directory.
pub struct Plugs {
    directory: PathBuf,
    plugins: Vec<PathBuf>,
    table: Mutex<BTreeMap<EndpointId, Plug>>,
    running: Semaphore,
}

impl Plugs {
    /// Reads them back.
    ///
    /// # Errors
    /// When the directory cannot be made or read. A file that makes no sense is left alone with a warning.
    pub fn open(directory: PathBuf) -> io::Result<Self> {
        Self::with_plugins(directory, DIRECTORIES.map(PathBuf::from).into())
    }

    /// The same with plugins that are somewhere else.
    pub(super) fn with_plugins(directory: PathBuf, plugins: Vec<PathBuf>) -> io::Result<Self> {
        file::make_directory(&directory)?;
        let mut table = BTreeMap::new();
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            let Some(id) = id_of(&path) else { continue };
            match serde_json::from_slice::<Plug>(&fs::read(&path)?) {
                Ok(mut plug) => {
                    plug.namespace = plug.namespace.filter(|path| path.exists());
                    table.insert(id, plug);
                }
                Err(error) => {
                    warn!(path = %path.display(), %error, "the record of a CNI attachment is malformed; remove the attachment manually")
                }
            }
        }
        Ok(Self { directory, plugins, table: Mutex::new(table), running: Semaphore::new(AT_ONCE) })
    }

    fn path(&self, id: EndpointId) -> PathBuf {
        self.directory.join(format!("{id}.json"))
    }

    fn write(&self, id: EndpointId, plug: &Plug) -> Result<(), Failure> {
        let failed = |error: String| Failure::new(FailureKind::Internal, error).during("could not record a CNI attachment");
        let bytes = serde_json::to_vec(plug).map_err(|error| failed(error.to_string()))?;
        file::replace(&self.path(id), &bytes, Durability::Synced).map_err(|error| failed(error.to_string()))?;
        self.table.locked().insert(id, plug.clone());
        Ok(())
    }

    /// Says that a container's namespace is gone, with all that was in it.
    pub(crate) fn lose_namespace(&self, container: ContainerId) {
        // On the disk it says so by itself: there is no file any more.
        self.table.locked().values_mut().filter(|plug| plug.container == container).for_each(|plug| plug.namespace = None);
    }

    /// Those of a container, whether made or not.
    #[must_use]
    pub fn of_container(&self, container: ContainerId) -> Vec<EndpointId> {
        self.table.locked().iter().filter(|(_, plug)| plug.container == container).map(|(id, _)| *id).collect()
    }

    /// Those on a network.
    #[must_use]
    pub(crate) fn of_network(&self, network: NetworkId) -> Vec<(EndpointId, Plug)> {
        self.table.locked().iter().filter(|(_, plug)| plug.network == network).map(|(id, plug)| (*id, plug.clone())).collect()
    }

    /// Those that nobody holds, with their containers.
    #[must_use]
    pub(crate) fn orphans(&self, held: &BTreeSet<EndpointId>) -> Vec<(EndpointId, ContainerId)> {
        self.table.locked().iter().filter(|(id, _)| !held.contains(id)).map(|(id, plug)| (*id, plug.container)).collect()
    }

    /// Has the plugins make a place, each going on from what the one before has made; returns what the container has there.
    ///
    /// # Errors
    /// When one of them refuses; whatever the others have made is taken down then.
    pub async fn add(&self, id: EndpointId, mut plug: Plug) -> Result<Lease, Failure> {
        self.write(id, &plug)?;
        let made = self.make(&plug).await.and_then(|result| {
            let lease = lease(&result, &plug.interface)?;
            plug.result = Some(result);
            self.write(id, &plug)?;
            Ok(lease)
        });
        if made.is_err()
            && let Err(failure) = self.remove(id).await
        {
            warn!(container = %plug.container, %failure, "CNI plugins could not roll back a failed attachment; retrying");
        }
        made
    }

    async fn make(&self, plug: &Plug) -> Result<Value, Failure> {
        let mut made = None;
        for position in 0..plug.conflist.len() {
            let config = plug.conflist.config(position, &plug.wishes, made.as_ref());
            let answer = self.ask(plug, position, Verb::Add, &config).await?;
            // Whoever adds nothing may say nothing.
            made = answer.or(made);
        }
        made.ok_or_else(|| Failure::new(FailureKind::Internal, "the CNI plugins returned no result"))
    }

    /// Asks the plugins if a place is as they have made it.
    ///
    /// # Errors
    /// With what is wrong.
    pub async fn check(&self, plug: &Plug) -> Result<(), Failure> {
        let Some(result) = plug.result.as_ref().filter(|_| plug.conflist.checks()) else { return Ok(()) };
        for position in 0..plug.conflist.len() {
            self.ask(plug, position, Verb::Check, &plug.conflist.config(position, &plug.wishes, Some(result))).await?;
        }
        Ok(())
    }

    /// Has the plugins take a place down, the last one first. Not there: nothing to do.
    ///
    /// # Errors
    /// When one of them fails: the others are asked all the same, and the place stays written down.
    pub async fn remove(&self, id: EndpointId) -> Result<(), Failure> {
        let Some(plug) = self.table.locked().get(&id).cloned() else { return Ok(()) };
        let result = plug.result.as_ref().filter(|_| plug.conflist.passes_results_back());
        let mut failed = None;
        for position in (0..plug.conflist.len()).rev() {
            let config = plug.conflist.config(position, &plug.wishes, result);
            if let Err(failure) = self.ask(&plug, position, Verb::Del, &config).await {
                failed = failed.or(Some(failure));
            }
        }
        if let Some(failure) = failed {
            return Err(failure);
        }
        file::remove(&self.path(id)).map_err(|error| {
            Failure::new(FailureKind::Internal, error.to_string()).during("could not record the removal of a CNI attachment")
        })?;
        self.table.locked().remove(&id);
        Ok(())
    }

    async fn ask(&self, plug: &Plug, position: usize, verb: Verb, config: &Value) -> Result<Option<Value>, Failure> {
        let _one = self.running.acquire().await;
        let program = plug.conflist.program(position);
        let order = Order {
            verb,
            deadline: if verb == Verb::Check { CHECK } else { DEADLINE },
            container: plug.container.to_string(),
            interface: &plug.interface,
            namespace: plug.namespace.as_deref(),
        };
        debug!(container = %plug.container, plugin = program, ?verb, "calling a CNI plugin");
        call(&self.plugins, program, &order, config).await.map_err(|error| error.failure())
    }
}

fn id_of(path: &Path) -> Option<EndpointId> {
    path.extension().filter(|extension| *extension == "json")?;
    path.file_stem()?.to_str()?.parse().ok()
}
