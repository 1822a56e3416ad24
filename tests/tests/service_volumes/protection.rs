//! The data of a service is not pruned, not mistaken for another volume, and not replaced by an empty directory.

use anyhow::ensure;
use rcon_tests::{Docker, IMAGE, Rconctl, eventually};
use serde_json::{Value, json};

use super::{cluster, create, create_on_h2, lab_file, wait_for_db, wait_for_volumes};

/// Runs a command, and checks its success and a part of its standard error.
#[track_caller]
fn says(host: Rconctl<'_>, line: &str, succeeds: bool, text: &str) {
    let finished = host.finish(&Vec::from_iter(line.split(' '))).unwrap();
    assert!(finished.status.success() == succeeds && finished.stderr.contains(text), "{line}: {finished:?}");
}

fn stop_db(manager: Rconctl<'_>, node: Rconctl<'_>) {
    manager.line("service scale --detach db=0").unwrap();
    eventually("its containers are gone", || {
        node.line("container prune -f")?;
        ensure!(node.line("ps -aq")?.is_empty());
        Ok(())
    });
}

#[test]
fn no_prune_takes_the_volume_of_a_stopped_service_and_a_removal_needs_force() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    create_on_h2(&cluster, "");
    stop_db(h1, h2);
    h2.line("volume create spare").unwrap();
    says(h2, "volume prune -af", true, "kept volume `data`: it is the only copy of the data of service db");
    let pruned = Docker::rcon(&cluster.lab, "h2").request("POST", "/v1.41/volumes/prune", &Value::Null).unwrap().json();
    assert!(pruned["VolumesDeleted"] == json!([]) && pruned["Warnings"][0].as_str().unwrap().contains("`data`"), "{pruned}");
    says(h1, "volume rm --node h2 data", false, "the data of service db");

    cluster.lab.kill("h1", None).unwrap();
    says(h2, "volume prune -af", true, "kept volume `data`: it may be the only copy of the data of service db");
    cluster.lab.start("h1").unwrap();
    eventually("the manager answers again", || {
        ensure!(h2.finish(&["volume", "prune", "-af"])?.stderr.contains("is the only copy"));
        Ok(())
    });
    says(h2, "swarm leave", true, "volume `data` is the only copy of the data of service db");
    says(h2, "volume prune -af", true, "this host has left the cluster");
    assert_eq!(h2.line("volume ls -q").unwrap(), "data");
    says(h2, "volume rm data", false, "add --force");
    says(h2, "volume rm --force data", true, "the data of service db");
    assert_eq!(h2.line("volume ls -q").unwrap(), "");
}

#[test]
fn a_manager_says_on_which_node_the_volume_of_a_service_is() {
    let Some(cluster) = cluster(3) else { return };
    let (h1, archive) = (cluster.rconctl("h1"), lab_file(&cluster, "data.tar"));
    create_on_h2(&cluster, "");
    let (location, export) = ("volume `data` of db.1 is on node h2", format!("volume export -o {archive} data"));
    says(h1, "volume inspect data", false, location);
    says(h1, &export, false, "repeat the command on node h2, or run `rconctl volume export -o data.tar --node h2 data`");
    let docker = Docker::rcon(&cluster.lab, "h1");
    assert!(docker.request("GET", "/volumes/data", &Value::Null).unwrap().json()["message"].as_str().unwrap().contains(location));

    says(h1, &format!("run --rm --network none -v data:/data {IMAGE} true"), false, location);
    says(h1, "volume create data", true, location);
    for (line, succeeds) in [("volume inspect data", true), (export.as_str(), false), ("volume clone data copy", false)] {
        says(h1, line, succeeds, location);
    }
    assert!(!std::path::Path::new(&archive).exists());
    assert!(docker.get("/volumes/data").unwrap()["Status"]["Warning"].as_str().unwrap().contains(location));
    h1.line("volume create --node h3 data").unwrap();
    says(h1, &format!("{export} --node h3"), false, location);
    h1.line(&format!("run --rm --network none -v data:/data {IMAGE} touch /data/other")).unwrap();
    says(h1, &export, true, location);
    says(h1, "node rm --force h2", true, "node `h2` has the only copy of volume `data` of db.1");
}

#[test]
fn an_export_names_the_copies_of_other_slots_unless_its_node_was_chosen() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, archive) = (cluster.rconctl("h1"), lab_file(&cluster, "data.tar"));
    create_on_h2(&cluster, "");
    create(h1, "other", "--constraint node.hostname==h1 --env OTHER=1");
    h1.wait_for_task_error("other", "volume `data` is on node h2");
    h1.line("volume forget -f --service other data").unwrap();
    eventually("it has written", || h1.line("service exec other.1 test -s /data/starts"));
    says(h1, &format!("volume export -o {archive} data"), true, "volume `data` of db.1 is on node h2");
    assert_eq!(h1.finish(&["volume", "export", "--node", "h1", "-o", &archive, "data"]).unwrap().stderr, "");
    says(h1, "volume forget -f --from h2 data", true, "has the data of volume `data`; it is kept as obsolete");
}

#[test]
fn an_export_without_a_quorum_warns_that_other_copies_are_unknown() {
    if !rcon_tests::machine_can() {
        return;
    }
    let cluster = rcon_tests::Cluster::up(3);
    let (h1, archive) = (cluster.rconctl("h1"), lab_file(&cluster, "data.tar"));
    cluster.import_image("h1");
    h1.line(&format!("run --rm --network none -v data:/data {IMAGE} touch /data/file")).unwrap();
    assert_eq!(h1.finish(&["volume", "export", "-o", &archive, "data"]).unwrap().stderr, "");
    cluster.lab.kill("h2", None).unwrap();
    cluster.lab.kill("h3", None).unwrap();
    eventually("the quorum is lost", || h1.fail(&["service", "ls"]));
    says(h1, &format!("volume export -o {archive} data"), true, "could not check whether services use volume `data` on other nodes");
}

#[test]
fn an_export_on_a_worker_without_a_manager_or_on_a_locked_manager_warns_too() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, h2, archive) = (cluster.rconctl("h1"), cluster.rconctl("h2"), lab_file(&cluster, "data.tar"));
    for host in [h1, h2] {
        host.line(&format!("run --rm --network none -v data:/data {IMAGE} touch /data/file")).unwrap();
        assert_eq!(host.finish(&["volume", "export", "-o", &archive, "data"]).unwrap().stderr, "");
    }
    h2.line("volume create empty").unwrap();
    h1.line("swarm update --autolock").unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    for (host, volume) in [(h1, "data"), (h2, "data"), (h2, "empty")] {
        for line in [format!("volume export -o {archive} {volume}"), format!("volume clone {volume} {volume}-copy")] {
            says(host, &line, true, &format!("could not check whether services use volume `{volume}` on other nodes"));
        }
    }
}

#[test]
fn the_remedies_for_a_mistaken_forget_and_for_a_late_import_work() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, archive) = (cluster.rconctl("h1"), lab_file(&cluster, "data.tar"));
    create_on_h2(&cluster, "");
    h1.line(&format!("volume export --node h2 -o {archive} data")).unwrap();
    says(h1, "volume forget -f data", true, "`rconctl volume adopt data h2` returns to it");
    wait_for_db(h1, "h1", 1);
    h1.line("volume adopt data h2").unwrap();
    wait_for_db(h1, "h2", 2);

    let import = format!("volume import --node h2 data {archive}");
    says(h1, &import, false, "`rconctl service scale db=0`");
    h1.line("service scale db=0").unwrap();
    says(h1, &import, false, "`rconctl volume rm -f --node h2 data`");
    h1.line("volume rm -f --node h2 data").unwrap();
    h1.line(&import).unwrap();
    h1.line("service scale --detach db=1").unwrap();
    wait_for_db(h1, "h2", 2);
}

#[test]
fn a_bound_directory_is_missing_without_its_disk_or_its_files() {
    let Some(cluster) = cluster(1) else { return };
    let (h1, disk, point) = (cluster.rconctl("h1"), lab_file(&cluster, "disk"), lab_file(&cluster, "point"));
    let shell = |line: String| cluster.lab.run("h1", &["sh", "-ec", &line]).unwrap().success().unwrap();
    let export = format!("volume export -o {} data", lab_file(&cluster, "data.tar"));
    shell(format!("mkdir {disk} {point}; touch {point}/stale; mount --bind {disk} {point}"));
    h1.line(&format!("volume create -o type=none -o o=bind -o device={point} data")).unwrap();
    create(h1, "db", "");
    wait_for_db(h1, "h1", 1);
    stop_db(h1, h1);
    h1.line(&export).unwrap();

    shell(format!("umount {point}"));
    h1.line("service scale --detach db=1").unwrap();
    wait_for_volumes(h1, &["data h1 db.1 missing"]);
    says(h1, &export, false, &format!("its file system is not mounted at {point}"));
    assert_eq!(shell(format!("ls {point}; mount --bind {disk} {point}")).trim(), "stale");
    // Any change of volumes is reported at once.
    h1.line("volume prune -f").unwrap();
    wait_for_db(h1, "h1", 2);

    stop_db(h1, h1);
    shell(format!("rm {disk}/starts; mkdir {disk}/lost+found"));
    h1.line("service scale --detach db=1").unwrap();
    wait_for_volumes(h1, &["data h1 db.1 missing"]);
    says(h1, &export, false, "its files are gone");
    says(h1, &format!("run --rm --network none -v data:/data {IMAGE} touch /data/new"), true, "are missing");
    h1.line("volume prune -f").unwrap();
    wait_for_volumes(h1, &["data h1 db.1 missing"]);
    h1.line("volume adopt data h1").unwrap();
    wait_for_db(h1, "h1", 1);
}

#[test]
fn a_global_service_does_not_start_without_its_disk() {
    let Some(cluster) = cluster(1) else { return };
    let (h1, disk) = (cluster.rconctl("h1"), lab_file(&cluster, "disk"));
    let shell = |line: String| cluster.lab.run("h1", &["sh", "-ec", &line]).unwrap().success().unwrap();
    h1.line("volume create data").unwrap();
    let point = h1.run(&["volume", "inspect", "--format", "{{.Mountpoint}}", "data"]).unwrap();
    shell(format!("mkdir {disk}; touch {disk}/rows; mount --bind {disk} {point}"));
    create(h1, "db", "--mode global");
    eventually("it has started", || Ok(cluster.lab.run("h1", &["test", "-e", &format!("{disk}/starts")])?.success()?));
    shell(format!("umount {point}"));
    h1.line("service update --detach --force db").unwrap();
    h1.wait_for_task_error("db", "its file system is not mounted");
    assert_eq!(shell(format!("ls {point}")).trim(), "");
}

#[test]
fn a_global_service_does_not_start_on_an_emptied_directory() {
    let Some(cluster) = cluster(1) else { return };
    let h1 = cluster.rconctl("h1");
    let shell = |line: String| anyhow::Ok(cluster.lab.run("h1", &["sh", "-ec", &line])?.success()?);
    h1.line("volume create data").unwrap();
    let point = h1.run(&["volume", "inspect", "--format", "{{.Mountpoint}}", "data"]).unwrap();
    shell(format!("touch {point}/rows")).unwrap();
    create(h1, "db", "--mode global");
    eventually("it has started", || shell(format!("test -s {point}/starts")));
    shell(format!("rm {point}/rows {point}/starts")).unwrap();
    h1.line(&format!("kill {}", h1.line("ps -q").unwrap())).unwrap();
    let remedy = super::advised(h1, "volume rm");
    assert_eq!(shell(format!("ls {point}")).unwrap().trim(), "");
    eventually("the volume is removed", || h1.line(&remedy));
    eventually("it has started empty", || shell(format!("test -s {point}/starts")));
}
