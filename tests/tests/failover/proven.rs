//! A standby can take over: its blocks are intact, its files have their modes, and its node has the service's image.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Rconctl, Standby, eventually, machine_can};

/// Runs `db` on h1, which alone has its image, with a standby on h2.
fn replicated() -> Option<Cluster> {
    let cluster = (Standby::is_supported() && machine_can()).then(|| Cluster::one_manager(2))?;
    let h1 = cluster.rconctl("h1");
    cluster.import_image("h1");
    h1.line("node update --availability pause h2").unwrap();
    let labels = "volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M,volume-label=rcon.standby.interval=1s";
    h1.line(&format!(
        "service create -d --name db --no-resolve-image --stop-signal KILL --mount src=data,dst=/data,{labels} {IMAGE} sleep 1000"
    ))
    .unwrap();
    eventually("db runs", || inside(h1, "true"));
    h1.line("node update --availability active h2").unwrap();
    Some(cluster)
}

fn inside(manager: Rconctl<'_>, script: &str) -> anyhow::Result<String> {
    Ok(manager.run(&["service", "exec", "db.1", "sh", "-ec", script])?.trim().to_owned())
}

/// Runs a command in the directory of a host's images.
fn in_replicas(cluster: &Cluster, host: &str, script: &str) -> String {
    let data_dir = cluster.rconctl(host).run(&["info", "--format", "{{.DockerRootDir}}"]).unwrap();
    let line = format!("cd {}/replicas; {script}", data_dir.trim());
    cluster.lab.run(host, &["sh", "-ec", &line]).unwrap().success().unwrap().trim().to_owned()
}

#[test]
fn a_move_repairs_a_damaged_standby_and_keeps_the_modes_of_files() {
    let Some(cluster) = replicated() else { return };
    let h1 = cluster.rconctl("h1");
    inside(h1, "cd /data; head -c 8192 /dev/zero | tr '\\0' x >orders; touch tool").unwrap();
    for owner in [1, 2] {
        inside(h1, &format!("chown {owner}:{owner} /data/tool; chmod 6755 /data/tool")).unwrap();
        h1.wait_until_replicated("data");
    }
    let describe = "busybox md5sum /data/orders; stat -c '%a %u:%g' /data/tool";
    let before = inside(h1, describe).unwrap();

    let path = in_replicas(&cluster, "h2", "ls $PWD/*.img");
    let (bytes, image) = (fs::read(&path).unwrap(), File::options().write(true).open(&path).unwrap());
    let block = bytes.chunks(4096).position(|block| *block == [b'x'; 4096]).expect("the rows are in the image");
    image.write_all_at(&[0; 4096], block as u64 * 4096).unwrap();
    image.sync_all().unwrap();

    h1.line("volume move data h2").unwrap();
    eventually("db runs on h2", || {
        let tasks = h1.tasks("db")?;
        ensure!(tasks.iter().any(|task| task.is_running() && task.node == "h2"), "{tasks:#?}");
        Ok(())
    });
    assert_eq!(eventually("db reads its files", || inside(h1, describe)), before);
}

#[test]
fn an_idle_volume_gets_no_snapshots_while_its_recovery_point_advances() {
    let Some(cluster) = replicated() else { return };
    let h1 = cluster.rconctl("h1");
    inside(h1, "echo 1 >/data/rows").unwrap();
    let snapshots = || {
        h1.wait_until_replicated("data");
        in_replicas(&cluster, "h2", "ls */snapshots")
    };
    let first = eventually("two recovery points have the same snapshot", || {
        let (first, second) = (snapshots(), snapshots());
        ensure!(first == second, "{first} and {second}");
        Ok(first)
    });
    inside(h1, "echo 2 >>/data/rows").unwrap();
    assert_ne!(snapshots(), first);
    eventually("the standby has the image", || cluster.rconctl("h2").line(&format!("image inspect {IMAGE}")));
}
