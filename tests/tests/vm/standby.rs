//! A volume with a standby under the packaged unit, on Debian's kernel.

use anyhow::ensure;
use rcon_lab::{Binaries, Daemon, HostOptions, Machine, VirtualMachine, debian};
use rcon_tests::{Cluster, IMAGE, Standby, eventually_within};

use super::{PATIENCE, turn};

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn under_systemd_a_replicated_volume_in_a_user_namespace_outlasts_a_restart_and_a_shutdown() {
    let Some(_turn) = turn().filter(|_| Standby::is_supported()) else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = debian::package(&Binaries::find().unwrap(), env!("CARGO_PKG_VERSION"), directory.path()).unwrap();
    let daemon = Daemon::Package { file, settings: "userns_remap = \"default\"\n".to_owned() };
    let machine = HostOptions { daemon, machine: Machine::Virtual(VirtualMachine::default()), ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), machine]);
    cluster.init();
    cluster.join("h2", "worker");
    for host in ["h1", "h2"] {
        cluster.import_image(host);
    }
    let shell = |host: &str, line: &str| cluster.lab.run_within(host, &["sh", "-ec", line], PATIENCE).unwrap().success().unwrap();
    let wait_for_log = |expected: &str| {
        eventually_within(PATIENCE, "the task has its files", || {
            let log = cluster.rconctl("h1").run(&["service", "exec", "db.1", "sh", "-c", "echo $(stat -c %u /data/log; cat /data/log)"])?;
            ensure!(log.trim() == expected, "{log}");
            Ok(())
        });
    };

    // Its last write is not synced, and follows the unmounts of a shutdown.
    let server = "trap \"sleep 5; echo stop >>/data/log; exit 0\" TERM; echo start >>/data/log; while :; do sleep 1000 & wait; done";
    let mount = "src=data,dst=/data,volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M";
    shell("h1", "rconctl node update --availability pause h1");
    shell("h1", &format!("rconctl service create --detach --name db --stop-grace-period 2m --mount {mount} {IMAGE} sh -c '{server}'"));
    wait_for_log("0 start");
    shell("h1", "rconctl node update --availability active h1");
    assert_eq!(shell("h2", "systemctl restart rcond; losetup --all").lines().count(), 1);
    wait_for_log("0 start");

    let starts = shell("h2", "grep -c start /var/lib/rcond/volumes/data/_data/log; systemctl --no-block halt");
    assert_eq!(starts.trim(), "1");
    eventually_within(PATIENCE, "the host has halted", || {
        ensure!(String::from_utf8_lossy(&std::fs::read(cluster.lab.directory().join("h2/console.log"))?).contains("System halted"));
        Ok(())
    });
    cluster.lab.off("h2").unwrap();
    cluster.lab.on("h2").unwrap();
    wait_for_log("0 start stop start");
    eventually_within(PATIENCE, "the shutdown has handed the volume over, and it moves back", || {
        ensure!(cluster.rconctl("h1").wait_for_standby("data", 0).node == "h2");
        cluster.rconctl("h1").line("volume move data h2")
    });
    wait_for_log("0 start stop start stop start");
}
