//! A directory that services write to ties and groups them, and is listed like a volume.

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

#[test]
fn services_stay_with_the_directory_that_they_write_to_until_its_copy_is_adopted() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    let (h1, disk) = (cluster.rconctl("h1"), cluster.lab.directory().join("disk").display().to_string());
    let shell = |host: &str, script: &str| {
        cluster.lab.run(host, &["sh", "-ec", script]).unwrap().success().unwrap();
    };
    for host in ["h1", "h2"] {
        cluster.import_image(host);
        shell(host, &format!("mkdir -p {disk}; mount -t tmpfs none {disk}"));
    }
    shell("h2", &format!("mkdir {disk}/db {disk}/site; echo old >{disk}/db/rows; touch {disk}/site/index"));
    let create = "service create --detach --no-resolve-image --stop-signal KILL --restart-delay 100ms";
    for (name, replicas, source) in [("db", 2, "db"), ("backup", 1, "db,readonly"), ("site", 2, "site,readonly")] {
        let mount = format!("--mount type=bind,dst=/data,src={disk}/{source}");
        h1.line(&format!("{create} --name {name} --replicas {replicas} {mount} {IMAGE} sleep 1000")).unwrap();
    }
    [("db", 2), ("backup", 1), ("site", 2)].into_iter().for_each(|(name, replicas)| wait_for(h1, name, &vec!["h2"; replicas]));
    eventually("the directory is listed", || {
        let listed = h1.run(&["volume", "ls", "--cluster", "--format", "{{.Name}} {{.Node}} {{.Slots}}"])?;
        let row = listed.lines().find(|row| row.starts_with(&format!("{disk}/db h2 "))).with_context(|| listed.clone())?;
        ensure!(["backup.1", "db.1", "db.2"].iter().all(|slot| row.contains(slot)) && !listed.contains("/site"), "{listed}");
        Ok(())
    });

    h1.line("node update --availability drain h2").unwrap();
    let adopt = format!("volume adopt {disk}/db h1");
    eventually("db waits for its directory", || {
        let tasks = h1.tasks("db")?;
        ensure!(tasks.iter().any(|task| task.error.contains(&adopt)) && tasks.iter().all(|task| task.node != "h1"), "{tasks:#?}");
        Ok(())
    });
    shell("h1", &format!("mkdir {disk}/db; echo copied >{disk}/db/rows"));
    h1.line(&adopt).unwrap();
    wait_for(h1, "db", &["h1", "h1"]);
    wait_for(h1, "backup", &["h1"]);
    assert_eq!(h1.line("service exec backup.1 cat /data/rows").unwrap().trim(), "copied");
    shell("h2", &format!("grep -q old {disk}/db/rows"));
}

#[track_caller]
fn wait_for(manager: Rconctl<'_>, service: &str, nodes: &[&str]) {
    eventually(&format!("{service} runs on {nodes:?}"), || {
        let tasks = manager.tasks(service)?;
        ensure!(tasks.iter().filter(|task| task.is_running()).map(|task| task.node.as_str()).eq(nodes.iter().copied()), "{tasks:#?}");
        Ok(())
    });
}
