//! The standby of a volume, as `rconctl` shows it.

use std::{fs, process::Command, time::UNIX_EPOCH};

use anyhow::{Context, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use rcon_lab::process;

use crate::{Cluster, Database, Rconctl, eventually, eventually_within};

/// A standby that has a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The host name of its node.
    pub node: String,
    /// The time of that snapshot.
    pub recovery_point_ms: u64,
}

impl Standby {
    /// Whether this machine can have one; says why not.
    #[must_use]
    pub fn is_supported() -> bool {
        let succeeds = |program, argument| Command::new(program).arg(argument).output().is_ok_and(|output| output.status.success());
        let in_kernel = fs::read_to_string("/proc/filesystems").is_ok_and(|known| known.contains("btrfs")) || succeeds("modinfo", "btrfs");
        let is_supported = in_kernel && succeeds("btrfs", "--version");
        if !is_supported {
            eprintln!("SKIPPED: a standby needs btrfs in the kernel, and btrfs-progs");
        }
        is_supported
    }
}

impl Rconctl<'_> {
    /// Waits until the standby of a volume has a snapshot that was taken after this time.
    #[track_caller]
    pub fn wait_for_standby(&self, volume: &str, after_ms: u64) -> Standby {
        eventually_within(Database::DEADLINE, &format!("the standby of {volume} has a snapshot after {after_ms}"), || {
            let rows = self.rows(&["volume", "ls", "--cluster"])?;
            let primaries = rows.iter().filter(|row| row["Name"] == volume && row["Node"] == row["Replication"]["Primary"]);
            let standby = primaries.map(|row| &row["Replication"]).find_map(|view| {
                Some(Standby { node: view["Standby"].as_str()?.to_owned(), recovery_point_ms: view["RecoveryPointMs"].as_u64()? })
            });
            standby.filter(|standby| standby.recovery_point_ms > after_ms).with_context(|| format!("{rows:#?}"))
        })
    }

    /// Waits until the standby of a volume has all that was written so far.
    #[track_caller]
    pub fn wait_until_replicated(&self, volume: &str) -> Standby {
        self.wait_for_standby(volume, UNIX_EPOCH.elapsed().unwrap().as_millis() as u64)
    }

    /// Waits until `node ls` shows a node as `Ready` or `Down`.
    #[track_caller]
    pub fn wait_for_node(&self, name: &str, status: &str) {
        eventually(&format!("{name} is {status}"), || {
            let nodes = self.nodes()?;
            ensure!(nodes.iter().any(|node| node.name == name && node.status == status), "{nodes:?}");
            Ok(())
        });
    }
}

impl Cluster {
    /// Stops the daemon of a host with SIGSTOP for a while. Its containers keep running.
    pub fn with_frozen_daemon(&self, host: &str, meanwhile: impl FnOnce()) {
        let init = self.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap().pid.unwrap();
        let daemon = process::in_pid_namespace_of(init).unwrap().into_iter().find(|one| one.pid != init && one.is_called("rcond")).unwrap();
        kill(Pid::from_raw(daemon.pid), Signal::SIGSTOP).unwrap();
        meanwhile();
        kill(Pid::from_raw(daemon.pid), Signal::SIGCONT).unwrap();
    }
}
