//! A running cluster of the previous release is upgraded one host after the other.

mod database;
mod firewall;
mod helpers;
mod rolling;
mod slot_data;
mod volume_move;

use anyhow::ensure;
use rcon_tests::{Cluster, eventually};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// The format of the state on a manager.
fn format_on(cluster: &Cluster, host: &str) -> anyhow::Result<u32> {
    Ok(cluster.rconctl(host).run(&["info", "--format", "{{.Swarm.Cluster.FeatureLevel}}"])?.parse()?)
}

fn wait_for_migration(cluster: &Cluster, managers: &[&str]) {
    for host in managers {
        eventually("the state is migrated", || {
            let format = format_on(cluster, host)?;
            ensure!(format == rcon_proto::format::CURRENT, "{host} has format {format}");
            Ok(())
        });
    }
}
