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
/// Concurrent writers, each of which changes a label of its own.
const WRITERS: u32 = 16;
/// The writes of one writer between two checks of the progress.
const BURST: u32 = 25;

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

    /// Writes the remaining entries, and waits for a new snapshot on each manager.
    pub fn finish(mut self) {
        self.advance(1.0);
        for (host, before) in HOSTS.into_iter().zip(self.snapshots) {
            eventually_within(RECOVERY, &format!("{host} compacts its log"), || {
                ensure!(snapshot_time(self.cluster, host) > before, "no new snapshot after {} writes", self.written);
                Ok(())
            });
        }
    }

    /// Returns how many writes were acknowledged.
    fn burst(&mut self) -> anyhow::Result<u32> {
        let values = self.attempted..self.attempted + BURST;
        self.attempted = values.end;
        let written = self.cluster.with_channel(HOSTS[0], async |channel| {
            let mut writers = JoinSet::new();
            for writer in 0..WRITERS {
                let (mut control, values) = (ControlClient::new(channel.clone()), values.clone());
                writers.spawn(async move {
                    let mut written = 0_u32;
                    for value in values {
                        let labels_add = [(format!("soak-{writer}"), value.to_string())].into();
                        let request = UpdateNodeRequest { node: HOSTS[0].to_owned(), labels_add, ..Default::default() };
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
