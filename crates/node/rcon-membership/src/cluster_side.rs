//! What the agent asks of the process around it: to serve other nodes and, where this node is one, to be a manager.
//!
//! The agent itself knows neither Raft nor the replicated state; `rcond` wires an implementation of this to it.

use std::sync::Arc;

use rcon_identity::{Identity, UnlockKey};
use rcon_proto::v1;
use rcon_rpc::tonic;
use rcon_session::link::LocalManager;
use rcon_types::Failure;
use tokio::sync::broadcast;

use crate::settings::NodeSettings;

/// A cluster's state as a manager has packed it.
pub struct Backup {
    /// Autolock may have sealed them.
    pub bytes: Vec<u8>,
    /// The repository that it comes from, and the latest epoch of the cluster's backups there.
    pub repository: Option<(v1::BackupRepository, u64)>,
}

/// How a node starts to serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entry {
    /// As a worker.
    Worker,
    /// As a manager that takes part in Raft for the first time, with the help of these others; or that was interrupted at it.
    NewManager {
        /// HOST:PORT of managers.
        managers: Vec<String>,
    },
    /// As a manager that took part before.
    Manager,
}

/// A cluster that was just made.
pub struct Founded {
    /// This node in it; also on disk.
    pub identity: Arc<Identity>,
    /// Lets workers join.
    pub worker_token: String,
    /// What people have to keep, where managers lock their disks.
    pub unlock_key: String,
}

/// The part of a node that other nodes speak to.
#[tonic::async_trait]
pub trait ClusterSide: LocalManager {
    /// Makes a cluster with this node as its only manager, and serves it. Leaves nothing behind where it fails.
    async fn found(
        &self,
        request: &v1::SwarmInitRequest,
        settings: &NodeSettings,
        description: v1::NodeDescription,
    ) -> Result<Founded, Failure>;

    /// Serves other nodes, in place of what was served before.
    async fn serve(&self, identity: Arc<Identity>, settings: &NodeSettings, entry: Entry) -> Result<(), Failure>;

    /// The id in Raft of the manager in this process, while there is one.
    fn raft_id(&self) -> Option<u64>;

    /// Returns when the manager in this process has stopped because the cluster goes on without it.
    async fn manager_lost(&self);

    /// Why the manager in this process cannot do its work, while there is one that cannot.
    fn manager_trouble(&self) -> Option<Failure>;

    /// The events of services, nodes and networks, whenever there is a manager in this process.
    fn cluster_events(&self) -> Option<broadcast::Receiver<v1::HostEvent>> {
        None
    }

    /// The metrics of the manager in this process in Prometheus' text format; empty while there is none.
    fn manager_metrics(&self) -> String {
        String::new()
    }

    /// Goes on as the only manager of the cluster, whose others are lost for good. Returns where the state of before is kept.
    async fn recover(&self, identity: Arc<Identity>, settings: &NodeSettings) -> Result<String, Failure>;

    /// The cluster's state with its keys, as a file; nothing where this node is no manager.
    async fn backup(&self, unencrypted: bool) -> Result<Option<Vec<u8>>, Failure>;

    /// Brings a cluster back out of such a file, with this node as its only manager, and serves it. Leaves nothing behind where it fails.
    async fn restore(
        &self,
        backup: Backup,
        unlock_key: Option<UnlockKey>,
        settings: &NodeSettings,
        description: v1::NodeDescription,
    ) -> Result<Arc<Identity>, Failure>;

    /// Serves nobody any more; with `forget`, what Raft kept on disk goes too.
    async fn stop(&self, forget: bool) -> Result<(), Failure>;
}
