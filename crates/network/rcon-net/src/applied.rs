//! Keeps the record of what was applied to each container ([`Applied`]), in memory and in the run directory, so that a restart of `rcond`
//! does not undo a container's own settings either.

use std::{
    collections::{BTreeSet, HashMap},
    fs, io,
    path::PathBuf,
};

use rcon_disk::Replace;
use rcon_netplan::{
    Action, KernelState, Namespace, Scope, Step, Wanted,
    applied::{Applied, OwnSettings},
    kernel::{LinkKind, NamespaceState, Route},
};
use rcon_types::ContainerId;

/// The records of all containers.
#[derive(Debug)]
pub(crate) struct AppliedStore {
    directory: PathBuf,
    records: HashMap<ContainerId, Applied>,
    /// Containers whose record is behind.
    outdated: BTreeSet<ContainerId>,
    /// What each container had changed when it was last observed.
    own: HashMap<ContainerId, OwnSettings>,
}

impl AppliedStore {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, records: HashMap::new(), outdated: BTreeSet::new(), own: HashMap::new() }
    }

    /// Loads the record of a container whose namespace was just opened. Without one, its interfaces are configured in full.
    pub(crate) fn open(&mut self, container: ContainerId) {
        let stored = fs::read(self.path(container)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        self.records.insert(container, stored.unwrap_or_default());
        self.outdated.insert(container);
    }

    /// Drops what is in memory.
    pub(crate) fn close(&mut self, container: ContainerId) {
        self.records.remove(&container);
        self.outdated.remove(&container);
        self.own.remove(&container);
    }

    /// Deletes the file of a container that has ended. One that is left over does no harm, as new interfaces are never taken for recorded.
    pub(crate) fn delete(&self, container: ContainerId) {
        let _ = fs::remove_file(self.path(container));
    }

    pub(crate) fn get(&self, container: ContainerId) -> Option<&Applied> {
        self.records.get(&container)
    }

    /// What a container had changed when it was last observed, in words.
    pub(crate) fn changes(&self, container: ContainerId) -> Vec<String> {
        self.own.get(&container).map(|own| own.changes.clone()).unwrap_or_default()
    }

    /// Hides a container's own settings in what was just observed of it.
    pub(crate) fn mask(&mut self, container: ContainerId, observed: &mut NamespaceState) {
        match self.records.get(&container).map(|record| record.mask(observed)).filter(|own| !own.changes.is_empty()) {
            Some(own) => self.own.insert(container, own),
            None => self.own.remove(&container),
        };
    }

    /// The containers that have given themselves a MAC address.
    pub(crate) fn with_own_macs(&self) -> impl Iterator<Item = ContainerId> {
        self.own.iter().filter(|(_, own)| !own.macs.is_empty()).map(|(container, _)| *container)
    }

    /// Makes the host's permanent neighbours follow the MAC addresses that containers have given themselves.
    pub(crate) fn follow_macs(&self, wanted: &mut Wanted) {
        for (container, own) in self.own.iter().filter(|(_, own)| !own.macs.is_empty()) {
            let links = wanted.state.namespaces.get(&Namespace::Container(*container)).into_iter().flat_map(|state| state.links.values());
            let given: Vec<_> = links.filter_map(|link| link.mac).collect();
            for bridge in wanted.state.namespace_mut(Namespace::Host).links.values_mut() {
                for (address, mac) in bridge.neighbours.iter_mut().filter(|(_, mac)| given.contains(mac)) {
                    *mac = own.macs.get(address).copied().unwrap_or(*mac);
                }
            }
        }
    }

    /// Notes which containers `steps` concern. An interface leaves the record before it is created anew, so that it is still configured
    /// after a crash in between.
    pub(crate) fn before(&mut self, steps: &[Step]) {
        for step in steps {
            if let (Scope::Endpoint(_, container), _) | (_, Namespace::Container(container)) = (step.scope, step.namespace) {
                self.outdated.insert(container);
            }
            let Action::CreateLink { name, link, .. } = &step.action else { continue };
            let created = match &link.kind {
                LinkKind::Veth { peer_namespace, peer } => (*peer_namespace, peer),
                _ => (step.namespace, name),
            };
            if let (Namespace::Container(container), interface) = created
                && self.records.get_mut(&container).is_some_and(|record| record.forget(interface))
            {
                self.own.remove(&container);
                self.save(container);
            }
        }
    }

    /// Records the containers whose interfaces now have all that is wanted. `failed` has the scopes of the steps that failed.
    pub(crate) fn after(&mut self, steps: &[Step], wanted: &Wanted, observed: &KernelState, failed: &BTreeSet<Scope>) {
        let empty = NamespaceState::default();
        for container in std::mem::take(&mut self.outdated) {
            let namespace = Namespace::Container(container);
            let [target, found] = [&wanted.state, observed].map(|state| state.namespaces.get(&namespace).unwrap_or(&empty));
            let mut scopes = target.links.keys().filter_map(|name| wanted.owners.get(&(namespace, name.clone())));
            if scopes.any(|scope| scope.is_broken(failed, &wanted.encrypted)) {
                self.outdated.insert(container);
                continue;
            }
            // The plan holds a route back while the container has its own to the same destination.
            let is_set = |route: &Route| {
                let adds_it =
                    |step: &Step| step.namespace == namespace && matches!(&step.action, Action::AddRoute(added) if added == route);
                found.routes.contains(route) || steps.iter().any(adds_it)
            };
            let record = Applied::of(&NamespaceState {
                links: target.links.clone(),
                routes: target.routes.iter().filter(|route| is_set(route)).cloned().collect(),
                ..NamespaceState::default()
            });
            if self.records.get(&container).is_some_and(|known| *known != record) {
                self.records.insert(container, record);
                self.save(container);
            }
        }
    }

    fn save(&self, container: ContainerId) {
        let write = || -> io::Result<()> {
            fs::create_dir_all(&self.directory)?;
            Replace::file(&self.path(container)).mode(0o666).synced(false).write(&serde_json::to_vec(&self.records.get(&container))?)
        };
        if let Err(error) = write() {
            self.delete(container);
            tracing::warn!(container = %container.short(), %error, "could not record its interfaces; a restart of rcond will reset them");
        }
    }

    fn path(&self, container: ContainerId) -> PathBuf {
        self.directory.join(format!("{container}.json"))
    }
}
