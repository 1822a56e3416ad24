//! The states of copies on the page of volumes.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Laptop, Standby, eventually, machine_can};

use super::{Browser, Dashboard, SITE};

#[test]
fn the_page_tells_claimed_missing_obsolete_and_unused_copies_apart() {
    if !machine_can() || !Browser::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    for name in ["a", "b", "c", "d"] {
        let flags = format!("--detach --no-resolve-image --stop-signal KILL --name {name} --mount src={name},dst=/d");
        h1.line(&format!("service create {flags} {IMAGE} sleep 1000")).unwrap();
        eventually("it runs", || h1.line(&format!("service exec {name}.1 touch /d/rows")));
    }
    h1.line("service scale --detach a=0 b=0 c=0").unwrap();
    h1.line("service rm d").unwrap();
    eventually("the containers are gone", || {
        h1.line("container prune -f")?;
        ensure!(h1.line("ps -aq")?.is_empty());
        Ok(())
    });
    h1.line("volume forget --force c").unwrap();
    // The node notes the files when it reads the volume.
    h1.line("volume export --node h1 b").unwrap();
    std::fs::remove_file(format!("{}/rows", h1.line("volume inspect -f {{.Mountpoint}} b").unwrap())).unwrap();
    // Any change of volumes is reported at once.
    h1.line("volume prune -f").unwrap();
    eventually("b is missing", || {
        ensure!(h1.line("volume ls --cluster")?.contains("missing"));
        Ok(())
    });

    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let (dashboard, browser) = (Dashboard::start(&laptop), Browser::start(&cluster.lab, &laptop));
    browser.open(&dashboard.address(0));
    browser.count("[data-node]", 1);
    browser.open(&format!("{SITE}/#/volumes"));
    for (tone, row) in [("plain", "ah1claimeda.1"), ("bad", "bh1missingb.1"), ("warn", "ch1obsolete"), ("plain", "dh1unusedformerly d.1")] {
        browser.see(&format!("tbody tr:has(.status.{tone})"), row);
    }
    dashboard.stop();
}

#[test]
fn the_page_shows_the_recovery_point_of_a_standby() {
    if !machine_can() || !Browser::is_installed() || !Standby::is_supported() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    let mount = "src=rows,dst=/rows,volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M";
    h1.line(&format!("service create -d --name db --mount {mount} --no-resolve-image --init {IMAGE} sleep 1000")).unwrap();
    h1.wait_for_standby("rows", 0);

    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let (dashboard, browser) = (Dashboard::start(&laptop), Browser::start(&cluster.lab, &laptop));
    browser.open(&dashboard.address(0));
    browser.see(".meter.disk", "B free");
    browser.open(&format!("{SITE}/#/volumes"));
    browser.see("tbody tr:has(.status.good)", "behindRecovery point: ");
    browser.see("tbody tr:has(.status.good)", "Failover: lossless");
    dashboard.stop();
}
