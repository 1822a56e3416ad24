//! `volume adopt` and `volume forget`, by the commands that the pending task names.

use anyhow::ensure;
use rcon_tests::{IMAGE, eventually};

use super::{advised, cluster, create_on_h2, lab_file, wait_for_db, wait_for_volumes};

#[test]
fn a_restored_backup_is_adopted_while_the_old_node_is_down_and_its_copy_is_kept_when_it_returns() {
    let Some(cluster) = cluster(3) else { return };
    let (h1, archive) = (cluster.rconctl("h1"), lab_file(&cluster, "data.tar.zst"));
    create_on_h2(&cluster, "--constraint node.role==worker");
    h1.line(&format!("volume export --node h2 -o {archive} data")).unwrap();
    cluster.lab.off("h2").unwrap();

    let (import, adopt) = (advised(h1, "volume import"), advised(h1, "volume adopt"));
    assert!(h1.line(&adopt).unwrap_err().to_string().contains("has no volume `data`"));
    assert!(h1.line("volume move data h3").unwrap_err().to_string().contains("which is down"));
    h1.line(&import.replace("FILE", &archive)).unwrap();
    wait_for_volumes(h1, &["data h2 db.1 node down", "data h3"]);
    h1.line(&adopt).unwrap();
    wait_for_db(h1, "h3", 2);

    cluster.lab.on("h2").unwrap();
    wait_for_volumes(h1, &["data h2 obsolete", "data h3 db.1"]);
    h1.line("node update --availability drain h3").unwrap();
    h1.wait_for_task_error("db", "volume `data` is on node h3");
    assert!(h1.line("volume move data h2").unwrap_err().to_string().contains("`rconctl volume rm --force --node h2 data`"));
    eventually("the old task's container does not keep the obsolete copy", || h1.line("volume rm --node h2 data"));
    h1.line(&advised(h1, "volume move")).unwrap();
    wait_for_db(h1, "h2", 3);
}

#[test]
fn files_that_were_just_copied_in_on_the_host_are_adopted() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    create_on_h2(&cluster, "");
    h1.line("volume create data").unwrap();
    let directory = h1.line("volume inspect --format {{.Mountpoint}} data").unwrap();
    cluster.lab.run("h1", &["sh", "-c", &format!("seq 5 >{directory}/starts")]).unwrap().success().unwrap();
    h1.line("volume adopt data h1").unwrap();
    wait_for_db(h1, "h1", 6);
}

#[test]
fn a_volume_of_a_removed_node_is_forgotten_only_after_a_confirmation() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    create_on_h2(&cluster, "");
    cluster.lab.off("h2").unwrap();
    h1.line("node rm --force h2").unwrap();
    let forget = advised(h1, "volume forget");
    let answer = |answer: &str| cluster.lab.run("h1", &["sh", "-c", &format!("echo {answer} | rconctl {forget}")]).unwrap();

    let declined = answer("n");
    assert!(!declined.status.success() && declined.stderr.contains("db.1 will start on a new, EMPTY volume `data`"), "{declined:?}");
    wait_for_volumes(h1, &["data h2 db.1 node removed"]);
    answer("y").success().unwrap();
    wait_for_db(h1, "h1", 1);
    assert!(h1.line("volume forget -f other").unwrap_err().to_string().contains("knows no volume `other`"));
}

#[test]
fn a_node_takes_a_slot_again_whose_volume_was_forgotten_before_it_was_created() {
    let Some(cluster) = cluster(1) else { return };
    let h1 = cluster.rconctl("h1");
    // A registry that never answers keeps each task from creating its volume.
    h1.line(&format!("run -d --network host {IMAGE} nc -ll -p 5000 -e sleep 1000")).unwrap();
    eventually("the registry listens", || h1.line(&format!("run --rm --network host {IMAGE} nc 127.0.0.1 5000 -e true")));
    h1.line("service create --detach --no-resolve-image --name db --mount src=data,dst=/data 127.0.0.1:5000/db").unwrap();
    let wait_for_pull = |count: usize| {
        eventually(&format!("task {count} pulls its image"), || {
            let tasks = h1.tasks("db")?;
            ensure!(tasks.len() == count && tasks.iter().any(|task| task.state == "Preparing"), "{tasks:#?}");
            Ok(())
        });
    };
    wait_for_pull(1);
    h1.line("volume forget --force data").unwrap();
    wait_for_pull(2);
}

#[test]
fn the_volumes_of_another_node_are_managed_only_from_a_manager() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    h1.line("volume create --node h2 --label tier=db data").unwrap();
    h1.line("volume create data").unwrap();
    assert_eq!(h1.object(&["volume", "inspect", "--node", "h2", "data"]).unwrap(), h2.object(&["volume", "inspect", "data"]).unwrap());
    for (host, line, why) in [
        (h2, "volume rm --node h1 data", "only managers may access the volumes"),
        (h2, "volume adopt data h2", "manager"),
        (h1, "volume rm --node h9 data", "there is no node `h9`"),
        (h1, "volume inspect --node h2 dat", "there is no volume `dat` on node `h2`"),
        (h1, "volume export --node h2 -o /nonexistent/x.tar other", "other"),
    ] {
        let refusal = host.line(line).unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
    h1.line("volume rm --node h2 data").unwrap();
    wait_for_volumes(h1, &["data h1"]);
}
