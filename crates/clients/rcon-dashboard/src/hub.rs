//! The latest state of the cluster: written by `watch`, read by every stream.

use std::{collections::BTreeMap, sync::Arc};

use rcon_health::{
    cluster::Cluster,
    standalone::Standalone,
    usage::{History, Usage},
};
use rcon_proto::v1;
use tokio::sync::watch::Sender;

use crate::{daemon::Daemon, model::events::EventLog};

/// What all pages share.
pub struct Hub {
    pub daemon: Daemon,
    pub cluster: Sender<Arc<Cluster>>,
    pub usage: Sender<Arc<Usage>>,
    /// It becomes part of the next `usage`.
    pub standalone: Sender<BTreeMap<String, Standalone>>,
    /// The managers' list; `None` while it is unknown.
    pub problems: Sender<Option<Vec<v1::Problem>>>,
    pub history: Sender<History>,
    pub events: Sender<EventLog>,
}

impl Hub {
    pub fn new(daemon: Daemon) -> Self {
        Self {
            daemon,
            cluster: Sender::default(),
            usage: Sender::default(),
            standalone: Sender::default(),
            problems: Sender::default(),
            history: Sender::default(),
            events: Sender::default(),
        }
    }

    pub fn cluster(&self) -> Arc<Cluster> {
        self.cluster.borrow().clone()
    }
}
