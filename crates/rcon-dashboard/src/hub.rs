//! The latest state of the cluster: written by `watch`, read by every stream.

use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use tokio::sync::watch::Sender;

use crate::{
    daemon::Daemon,
    model::{
        cluster::Cluster,
        events::EventLog,
        usage::{History, Usage},
    },
};

/// What all pages share.
pub struct Hub {
    pub daemon: Daemon,
    pub cluster: Sender<Arc<Cluster>>,
    pub usage: Sender<Arc<Usage>>,
    pub history: Sender<History>,
    pub events: Sender<EventLog>,
}

impl Hub {
    pub fn new(daemon: Daemon) -> Self {
        Self { daemon, cluster: Sender::default(), usage: Sender::default(), history: Sender::default(), events: Sender::default() }
    }

    pub fn cluster(&self) -> Arc<Cluster> {
        self.cluster.borrow().clone()
    }
}

/// Milliseconds since 1970.
pub fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
