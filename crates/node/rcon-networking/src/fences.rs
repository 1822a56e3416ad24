//! Which containers have the fence of a replicated volume: all that mount it, while its order says so.
//!
//! A file marks each image that may be fenced. A container that starts before the first order of this process, also after a reboot, then
//! gets a closed fence, since the volume may have been promoted elsewhere.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Instant,
};

use rcon_engine::{ContainerRecord, Engine};
use rcon_net::{Fence, HostNet};
use rcon_proto::v1::FenceOrder;
use rcon_session::{
    file::{self, Durability},
    ledger::Ledger,
    replica_orders::Progress,
};
use rcon_types::{ContainerId, Failure, FailureKind, MutexExt, VolumeName};
use tokio::time::timeout;

use crate::{
    attachments::{NetworkMode, Notes},
    limits::DISARM,
};

/// The fences of this host's containers.
pub struct Fences {
    engine: Engine,
    net: HostNet,
    ledger: Arc<Ledger>,
    directory: PathBuf,
    /// The images that have a file in the directory.
    marked: Mutex<BTreeSet<u64>>,
    starting: Mutex<BTreeSet<ContainerId>>,
    /// Held while a fence is changed.
    enforced: tokio::sync::Mutex<BTreeMap<u64, Enforced>>,
}

/// The fence of an image that has a lease.
struct Enforced {
    lease_end: Instant,
    /// The namespaces that have it, if it is known that no other has.
    namespaces: Option<BTreeSet<ContainerId>>,
}

/// Makes a container count as running until it is dropped.
pub struct Starting<'a>(&'a Fences, ContainerId);

/// The containers that run or are starting, as far as they concern one image.
#[derive(Debug, Default)]
struct Users {
    /// The owners of the network namespaces from which its volumes are used.
    namespaces: BTreeSet<ContainerId>,
    /// All other containers.
    others: Vec<ContainerId>,
    /// The containers that a fence would not hold, and why.
    obstacles: BTreeMap<ContainerId, String>,
}

impl Fences {
    /// Reads the marks in `directory`, and changes no fence.
    ///
    /// # Errors
    /// When the directory cannot be created or read.
    pub fn open(directory: PathBuf, engine: Engine, net: HostNet, ledger: Arc<Ledger>) -> io::Result<Self> {
        file::make_directory(&directory)?;
        let mut marked = BTreeSet::new();
        for entry in fs::read_dir(&directory)? {
            marked.extend(entry?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()));
        }
        Ok(Self { engine, net, ledger, directory, marked: Mutex::new(marked), starting: Mutex::default(), enforced: Default::default() })
    }

    /// Whether a container may have the fence of this image.
    #[must_use]
    pub fn may_exist(&self, image: u64) -> bool {
        self.marked.locked().contains(&image)
    }

    /// Why the containers of an image cannot all be fenced.
    #[must_use]
    pub fn obstacle(&self, image: u64) -> Option<String> {
        self.users(&self.volumes(image)).obstacles.into_values().next()
    }

    /// Carries out an order, and returns whether all namespaces of the image have a fence that closes by `lease_end`.
    ///
    /// # Errors
    /// When the kernel refuses, or the mark cannot be changed.
    pub async fn reconcile(&self, image: u64, order: FenceOrder, lease_end: Option<Instant>) -> Result<bool, Failure> {
        if order != FenceOrder::Enforce && !self.may_exist(image) {
            return Ok(false);
        }
        let mut enforced = self.enforced.lock().await;
        let before = enforced.remove(&image);
        if order == FenceOrder::Remove {
            self.net.set_fence(image, self.users(&BTreeSet::new()).others, Fence::Absent).await?;
            return self.mark(image, false).await.map(|()| false);
        }
        let volumes = self.volumes(image);
        let Some(lease_end) = lease_end.filter(|_| order == FenceOrder::Enforce && !volumes.is_empty()) else { return Ok(false) };
        let Users { namespaces, others, .. } = self.users(&volumes);
        let before = before.filter(|before| before.namespaces.as_ref() == Some(&namespaces));
        let entry = enforced.entry(image).or_insert(Enforced { lease_end, namespaces: None });
        self.mark(image, true).await?;
        if before.as_ref().is_none_or(|before| before.lease_end != lease_end) {
            self.net.set_fence(image, namespaces.iter().copied().collect(), Fence::OpenUntil(lease_end)).await?;
        }
        if before.is_none() {
            // A namespace outlives a container that had joined it.
            self.net.set_fence(image, others, Fence::Absent).await?;
        }
        entry.namespaces = Some(namespaces);
        Ok(true)
    }

    /// Fences a container whose namespace exists and whose process has not started. Keep the result until it has.
    ///
    /// # Errors
    /// When it needs a fence and cannot have one.
    pub async fn before_start(&self, record: &ContainerRecord) -> Result<Starting<'_>, Failure> {
        // Before the orders are read: either this sees a new order, or the reconciliation of that order sees the container.
        self.starting.locked().insert(record.id);
        let starting = Starting(self, record.id);
        let mut images = self.marked.locked().clone();
        let orders = self.ledger.replica_orders().watch();
        images.extend(orders.borrow().iter().filter(|(_, entry)| entry.order.fence() == FenceOrder::Enforce).map(|(image, _)| *image));
        for image in images {
            let Users { namespaces, mut obstacles, .. } = self.users(&self.volumes(image));
            if let Some(obstacle) = obstacles.remove(&record.id) {
                self.until_disarmed(image, obstacle).await?;
            } else if let Some(owner) = namespace_owner(record).filter(|owner| namespaces.contains(owner)) {
                self.install(image, owner).await?;
            }
        }
        Ok(starting)
    }

    async fn install(&self, image: u64, owner: ContainerId) -> Result<(), Failure> {
        let mut enforced = self.enforced.lock().await;
        let order = self.ledger.replica_orders().get(image).unwrap_or_default().order.fence();
        if order == FenceOrder::Remove || (order == FenceOrder::Keep && !self.may_exist(image)) {
            return Ok(());
        }
        self.mark(image, true).await?;
        let fence = enforced.get_mut(&image).map_or(Fence::Present, |entry| {
            entry.namespaces = None;
            Fence::OpenUntil(entry.lease_end)
        });
        Ok(self.net.set_fence(image, vec![owner], fence).await?)
    }

    /// Waits for the leader's answer to [`Self::obstacle`], which names a starting container too.
    async fn until_disarmed(&self, image: u64, obstacle: String) -> Result<(), Failure> {
        let mut orders = self.ledger.replica_orders().watch();
        let is_disarmed = |all: &BTreeMap<u64, Progress>| all.get(&image).is_some_and(|entry| entry.order.fence() == FenceOrder::Remove);
        timeout(DISARM, orders.wait_for(is_disarmed)).await.map(drop).map_err(|_| {
            Failure::new(FailureKind::FailedPrecondition, obstacle)
                .during("could not start a container of a volume with `failover: auto`, which the managers have not disarmed")
                .hint("run it without host networking, NET_ADMIN and --privileged, or try again when this node reaches the leader")
        })
    }

    async fn mark(&self, image: u64, is_marked: bool) -> Result<(), Failure> {
        if self.may_exist(image) == is_marked {
            return Ok(());
        }
        let path = self.directory.join(image.to_string());
        let write = move || if is_marked { file::replace(&path, &[], Durability::Synced) } else { file::forget(&path) };
        let written = rcon_spawn::blocking(write).await.unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| Failure::from_error(FailureKind::Internal, &error).during("could not record the fence of a volume"))?;
        if is_marked {
            self.marked.locked().insert(image);
        } else {
            self.marked.locked().remove(&image);
        }
        Ok(())
    }

    fn volumes(&self, image: u64) -> BTreeSet<VolumeName> {
        self.engine.replica(image).unwrap_or_default().volumes
    }

    fn users(&self, volumes: &BTreeSet<VolumeName>) -> Users {
        // In this order, since a container is alive before it stops starting.
        let starting = self.starting.locked().clone();
        let mut records = self.engine.records();
        records.retain(|record| record.is_alive() || starting.contains(&record.id));
        Users::among(&records, volumes)
    }
}

impl Drop for Starting<'_> {
    fn drop(&mut self) {
        self.0.starting.locked().remove(&self.1);
    }
}

impl Users {
    fn among(records: &[Arc<ContainerRecord>], volumes: &BTreeSet<VolumeName>) -> Self {
        let mut users = Self::default();
        for record in records {
            if !record.mounts.iter().any(|mount| mount.volume().is_some_and(|name| volumes.contains(name))) {
                continue;
            }
            if let Some(owner) = namespace_owner(record) {
                users.namespaces.insert(owner);
            } else {
                users.obstacles.insert(record.id, format!("container `{}` uses the host's network, which cannot be fenced", record.name));
            }
        }
        for record in records {
            let may_unfence = record.security.privileged || record.security.capabilities.add.iter().any(|name| grants_net_admin(name));
            if may_unfence && namespace_owner(record).is_some_and(|owner| users.namespaces.contains(&owner)) {
                let why = format!("container `{}` is privileged or has NET_ADMIN, so it could remove the fence", record.name);
                users.obstacles.insert(record.id, why);
            }
        }
        users.others = records.iter().map(|record| record.id).filter(|id| !users.namespaces.contains(id)).collect();
        users
    }
}

/// The container whose network namespace this one runs in; none for the host's.
fn namespace_owner(record: &ContainerRecord) -> Option<ContainerId> {
    match Notes::parse(&record.notes).mode {
        NetworkMode::Own => Some(record.id),
        NetworkMode::Container(owner) => Some(owner),
        NetworkMode::Host => None,
    }
}

fn grants_net_admin(capability: &str) -> bool {
    matches!(capability.to_ascii_uppercase().trim_start_matches("CAP_"), "ALL" | "NET_ADMIN")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn net_admin_is_recognised_in_every_spelling() {
        assert!(["NET_ADMIN", "cap_net_admin", "all", "CAP_ALL"].into_iter().all(grants_net_admin));
        assert!(!grants_net_admin("NET_RAW"));
    }
}
