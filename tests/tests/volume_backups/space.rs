//! Volumes in images: what `system df` counts, and replacing one with an export.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Standby, eventually, machine_can};

use super::fixture::shell;

#[test]
fn a_volume_in_an_image_is_replaced_with_its_export_with_or_without_a_standby() {
    if !machine_can() || !Standby::is_supported() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let h1 = cluster.rconctl("h1");
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let with_standby = "rcon.standby=1,volume-label=rcon.standby.interval=1s,volume-label=rcon.standby.size=256M";
    for (name, labels) in [("alone", "rcon.size=256M"), ("paired", with_standby)] {
        let flags =
            format!("--no-resolve-image --stop-signal KILL --restart-delay 100ms --mount src={name},dst=/data,volume-label={labels}");
        h1.line(&format!("service create -d --name {name} {flags} {IMAGE} sleep 1000")).unwrap();
        eventually("the service writes", || h1.line(&format!("service exec {name}.1 touch /data/yesterday")));
        let node = h1.tasks(name).unwrap().into_iter().find(|task| task.is_running()).unwrap().node;
        let archive = cluster.lab.directory().join(name).with_extension("tar").display().to_string();
        shell(&cluster, "h1", &format!("rconctl volume export --node {node} --pause -o {archive} {name}")).unwrap();
        h1.line(&format!("service exec {name}.1 mv /data/yesterday /data/today")).unwrap();
        if name == "paired" {
            let standby = h1.wait_until_replicated(name).node;
            let listed = cluster.rconctl(&standby).line("system df --verbose").unwrap();
            assert!(listed.lines().any(|row| row.starts_with("paired (standby)") && row.contains("268")), "{listed}");
        }

        h1.line(&format!("service scale -d {name}=0")).unwrap();
        eventually("the volume is removed", || h1.line(&format!("volume rm --force --node {node} {name}")));
        shell(&cluster, "h1", &format!("rconctl volume import --node {node} {name} {archive}")).unwrap();
        h1.line(&format!("service scale -d {name}=1")).unwrap();
        eventually("the service runs on the export, in an image", || {
            let seen = h1.line(&format!("service exec {name}.1 sh -c 'ls /data; grep -c \"/data btrfs\" /proc/mounts'"))?;
            ensure!(seen == "yesterday\n1", "{seen}");
            Ok(())
        });
    }
    h1.wait_until_replicated("paired");
    h1.line("volume promote paired").unwrap();
    eventually("the standby has the export", || h1.line("service exec paired.1 ls /data/yesterday"));
}
