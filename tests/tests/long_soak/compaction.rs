//! Fills the Raft log until every manager compacts it. The workload alone writes too few entries for that.

use std::{fs, time::SystemTime};

use anyhow::ensure;
use rcon_proto::v1::UpdateNodeRequest;
use rcon_rpc::v1::control_client::ControlClient;
use rcon_tests::{Cluster, eventually_within};
use tokio::task::JoinSet;

use super::{HOSTS, RECOVERY, usage::data_dir};

/// The entries between two snapshots (`rcon_raft::Timing`).
const ENTRIES: u32 = 20_000;
/// The writes of one writer between two checks of the progress.
const BURST: u32 = 100;

pub struct Compaction<'a> {
    cluster: &'a Cluster,
    /// When each manager had last written a snapshot at the start.
    snapshots: [Option<SystemTime>; HOSTS.len()],
    attempted: u32,
    written: u32,
}

impl<'a> Compaction<'a> {
    pub fn begin(cluster: &'a Cluster) -> Self {
        Self { cluster, snapshots: HOSTS.map(|host| snapshot_time(cluster, host)), attempted: 0, written: 0 }
    }

    /// Writes until this share of the entries is written.
    pub fn advance(&mut self, share: f64) {
        while f64::from(self.written) < f64::from(ENTRIES) * share.min(1.0) {
            self.written += eventually_within(RECOVERY, "the managers accept writes", || self.burst());
        }
    }

    /// Writes until each manager has taken a snapshot since the start.
    pub fn finish(mut self) {
        for (host, before) in HOSTS.into_iter().zip(self.snapshots) {
            while snapshot_time(self.cluster, host) <= before {
                assert!(self.written < 2 * ENTRIES, "{host} has no new snapshot after {} writes", self.written);
                self.written += eventually_within(RECOVERY, "the managers accept writes", || self.burst());
            }
        }
    }

    /// Returns how many writes were acknowledged.
    fn burst(&mut self) -> anyhow::Result<u32> {
        let values = self.attempted..self.attempted + BURST;
        self.attempted = values.end;
        let written = self.cluster.with_channel(HOSTS[0], async |channel| {
            let mut writers = JoinSet::new();
            // One writer for each node: concurrent changes of the same node conflict.
            for host in HOSTS {
                let (mut control, values) = (ControlClient::new(channel.clone()), values.clone());
                writers.spawn(async move {
                    let mut written = 0_u32;
                    for value in values {
                        let labels_add = [("soak".to_owned(), value.to_string())].into();
                        let request = UpdateNodeRequest { node: host.to_owned(), labels_add, ..Default::default() };
                        written += u32::from(control.update_node(request).await.is_ok());
                    }
                    written
                });
            }
            writers.join_all().await.into_iter().sum::<u32>()
        });
        ensure!(written > 0, "no write was acknowledged");
        Ok(written)
    }
}

fn snapshot_time(cluster: &Cluster, host: &str) -> Option<SystemTime> {
    fs::metadata(data_dir(cluster, host).join("raft/snapshot")).and_then(|file| file.modified()).ok()
}
