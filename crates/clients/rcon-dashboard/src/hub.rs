//! The latest state of the cluster: written by `watch`, read by every stream.

use std::{collections::BTreeMap, sync::Arc};

use rcon_health::{
    Message,
    cluster::Cluster,
    last_line::LastLines,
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
    /// These four become part of the next `usage`.
    pub missing_paths: Sender<Vec<v1::MissingPath>>,
    pub path_error: Sender<Option<Message>>,
    pub standalone: Sender<BTreeMap<String, Standalone>>,
    pub last_lines: Sender<LastLines>,
    pub history: Sender<History>,
    pub events: Sender<EventLog>,
}

impl Hub {
    pub fn new(daemon: Daemon) -> Self {
        Self {
            daemon,
            cluster: Sender::default(),
            usage: Sender::default(),
            missing_paths: Sender::default(),
            path_error: Sender::default(),
            standalone: Sender::default(),
            last_lines: Sender::default(),
            history: Sender::default(),
            events: Sender::default(),
        }
    }

    pub fn cluster(&self) -> Arc<Cluster> {
        self.cluster.borrow().clone()
    }
}
