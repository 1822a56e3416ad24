//! A slot finds its volume.

use anyhow::ensure;
use rcon_tests::{IMAGE, eventually};

use super::{advised, cluster, create, create_on_h2, lab_file, wait_for_db, wait_for_volumes};

#[test]
fn a_first_task_goes_to_data_that_was_written_a_moment_ago_and_a_job_follows_it() {
    let Some(cluster) = cluster(3) else { return };
    let h1 = cluster.rconctl("h1");
    // h3 is the node that the scheduler would choose last.
    h1.line(&format!("service create -d --no-resolve-image --name other --init --constraint node.hostname==h3 {IMAGE} sleep 1000"))
        .unwrap();
    cluster.rconctl("h3").line(&format!("run --rm --network none -v data:/data {IMAGE} sh -c 'echo started >/data/starts'")).unwrap();
    create(h1, "db", "");
    wait_for_db(h1, "h3", 2);

    let job = "--mode replicated-job --mount src=data,dst=/data,readonly";
    h1.line(&format!("service create -q --no-resolve-image --name backup {job} {IMAGE} test -s /data/starts")).unwrap();
    wait_for_volumes(h1, &["data h3 backup.1,db.1"]);
    assert_eq!(h1.rows(&["volume", "ls", "--cluster"]).unwrap()[0]["Size"], "4.1kB");
}

#[test]
fn a_volume_is_found_after_its_service_was_removed_and_after_its_host_has_joined_again() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    create_on_h2(&cluster, "");
    h1.line("service rm db").unwrap();
    h1.line("node update --availability pause h2").unwrap();
    create(h1, "db", "");
    h1.line(&advised(h1, "node update")).unwrap();
    wait_for_db(h1, "h2", 2);

    cluster.rconctl("h2").line("swarm leave").unwrap();
    h1.wait_for_task_error("db", "volume `data` is on node h2, which was removed");
    cluster.join("h2", "worker");
    wait_for_db(h1, "h2", 3);
    wait_for_volumes(h1, &["data h2 db.1"]);
}

#[test]
fn a_cluster_that_is_restored_from_before_a_service_waits_for_the_node_with_its_volume() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, backup) = (cluster.rconctl("h1"), lab_file(&cluster, "cluster.backup"));
    h1.line(&format!("swarm backup --unencrypted --output {backup}")).unwrap();
    create_on_h2(&cluster, "");
    cluster.lab.off("h2").unwrap();
    h1.line("swarm leave --force").unwrap();
    h1.line(&format!("swarm restore --advertise-addr 10.99.0.11 {backup}")).unwrap();

    create(h1, "db", "");
    h1.wait_for_task_error("db", "volume `data` may be on node h2");
    cluster.lab.on("h2").unwrap();
    wait_for_db(h1, "h2", 2);
}

#[test]
fn a_task_does_not_start_on_a_volume_whose_directory_has_disappeared() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    create_on_h2(&cluster, "");
    let files = std::path::PathBuf::from(h1.line("volume inspect --node h2 --format {{.Mountpoint}} data").unwrap());
    cluster.lab.off("h2").unwrap();
    // As with a disk for volumes that was not mounted at boot.
    let (directory, away) = (files.parent().unwrap(), lab_file(&cluster, "unmounted"));
    std::fs::rename(directory, &away).unwrap();
    cluster.lab.on("h2").unwrap();
    h1.wait_for_task_error("db", "no suitable node (volume `data` is missing on node h2)");
    wait_for_volumes(h1, &["data h2 db.1 missing"]);

    cluster.lab.kill("h2", None).unwrap();
    std::fs::remove_dir_all(directory).unwrap();
    std::fs::rename(&away, directory).unwrap();
    cluster.lab.start("h2").unwrap();
    wait_for_db(h1, "h2", 2);
}

#[test]
fn a_task_that_could_not_start_leaves_its_slot_free_even_if_the_image_filled_its_volume() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    h1.line("node update --availability pause h2").unwrap();
    h1.line(&format!("run -d -p 8080:80 {IMAGE} sleep 1000")).unwrap();
    create(h1, "db", "--mount src=programs,dst=/bin -p published=8080,target=80,mode=host --update-deadline 6s");
    h1.wait_for_task_error("db", "8080");
    h1.line("node update --availability drain h1").unwrap();
    h1.line("node update --availability active h2").unwrap();
    wait_for_db(h1, "h2", 1);
}

#[test]
fn a_command_refuses_other_options_for_a_volume_and_says_when_an_update_cannot_start_first() {
    let Some(cluster) = cluster(1) else { return };
    let h1 = cluster.rconctl("h1");
    create(h1, "db", "");
    wait_for_db(h1, "h1", 1);
    let warning = |flags: &[&str]| h1.finish(&[&["service", "update", "--detach"], flags, &["db"]].concat()).unwrap().stderr;
    assert_eq!(warning(&["--label-add", "a=b"]), "");
    assert!(warning(&["--update-order", "start-first"]).contains("writes to the local volume `data`, so it is updated stop-first"));
    let tmpfs = "src=data,dst=/data,volume-opt=type=tmpfs,volume-opt=device=tmpfs";
    let refusal = h1.fail(&["service", "update", "--detach", "--mount-add", tmpfs, "db"]).unwrap();
    assert!(refusal.contains("volume `data` exists on node h1 with another driver or other options"), "{refusal}");
    wait_for_db(h1, "h1", 1);

    assert!(h1.line("volume rm --node h1 data").unwrap_err().to_string().contains("`rconctl service scale db=0`"));
    h1.line("service scale --detach db=0").unwrap();
    eventually("the volume can be removed", || h1.line("volume rm --force --node h1 data"));
    h1.run(&["service", "update", "--detach", "--replicas", "1", "--mount-add", tmpfs, "db"]).unwrap();
    wait_for_db(h1, "h1", 1);
    eventually("the volume has the new options", || {
        ensure!(h1.object(&["volume", "inspect", "data"])?["Options"]["type"] == "tmpfs");
        Ok(())
    });
}
