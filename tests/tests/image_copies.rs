//! Images that no registry has: their copies on several nodes, prunes, and collection by disk use.

use std::{collections::BTreeSet, fs};

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

use crate::services::SERVER;

fn shell(cluster: &Cluster, host: &str, script: &str) -> String {
    let script = format!("cd {}; {script}", cluster.lab.directory().display());
    cluster.lab.run(host, &["sh", "-ec", &script]).unwrap().success().unwrap().trim().to_owned()
}

fn id(cluster: &Cluster, host: &str, image: &str) -> String {
    cluster.rconctl(host).run(&["image", "inspect", "--format", "{{.Id}}", image]).unwrap()
}

/// The ids of a node's images, as the manager h1 gets them.
fn images(cluster: &Cluster, node: &str) -> anyhow::Result<BTreeSet<String>> {
    Ok(cluster.rconctl("h1").line(&format!("images -q --no-trunc --node {node}"))?.lines().map(str::to_owned).collect())
}

fn wait_for_images(cluster: &Cluster, node: &str, expected: &BTreeSet<String>) {
    eventually(&format!("{node} has {expected:?}"), || {
        let found = images(cluster, node)?;
        ensure!(found == *expected, "{found:?}");
        Ok(())
    });
}

#[test]
fn a_service_scales_up_and_rolls_back_after_the_loss_of_its_images_node_and_prunes_everywhere() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(4);
    cluster.init();
    cluster.join("h2", "worker");
    let h1 = cluster.rconctl("h1");
    cluster.import_image("h2");
    let first = id(&cluster, "h2", IMAGE);
    h1.line(&format!("service create -d --name web --replicas 0 --update-monitor 0s --rollback-monitor 0s {SERVER}")).unwrap();
    fs::write(cluster.lab.directory().join("rootfs/www/index.html"), "second\n").unwrap();
    cluster.import_image("h2");
    h1.line(&format!("service update -d --image {IMAGE} web")).unwrap();
    let both = BTreeSet::from([first.clone(), id(&cluster, "h2", IMAGE)]);
    assert_eq!(images(&cluster, "h1").unwrap(), both, "the manager has them when the commands return");

    assert!(cluster.rconctl("h2").fail(&["rmi", &first]).unwrap().contains("needed by service web"));
    let untagged = cluster.rconctl("h2").finish(&["rmi", IMAGE]).unwrap();
    assert!(untagged.status.success() && untagged.stderr.contains("stays without a tag"), "{untagged:?}");
    assert_eq!(images(&cluster, "h2").unwrap(), both);

    // The only manager chooses another worker for the second copy.
    cluster.lab.off("h2").unwrap();
    cluster.join("h3", "worker");
    h1.line("node rm --force h2").unwrap();
    wait_for_images(&cluster, "h3", &both);

    // `--node` prunes that node and no other.
    for host in ["h1", "h3"] {
        cluster.import_image(host);
        shell(&cluster, host, &format!("rconctl create -v /data {IMAGE} true; rconctl network create unused"));
    }
    let totals = |node: &str| h1.line(&format!("system df --node {node} --format {{{{.TotalCount}}}}")).unwrap();
    let networks = |host: &str| cluster.rconctl(host).line("network ls -q --filter name=unused").unwrap().lines().count();
    let pruned = h1.finish(&["system", "prune", "-af", "--volumes", "--node", "h3"]).unwrap();
    assert!(pruned.status.success() && pruned.stderr.contains("kept 2 images that services need"), "{pruned:?}");
    assert!(totals("h3").starts_with("2\n0\n0") && totals("h1").starts_with("3\n1\n1"), "{:?}", ["h3", "h1"].map(totals));
    assert_eq!(["h3", "h1"].map(networks), [0, 1]);
    h1.line("system prune -af").unwrap();
    assert_eq!(images(&cluster, "h1").unwrap(), both);

    cluster.join("h4", "worker");
    h1.line("node promote h4").unwrap();
    wait_for_images(&cluster, "h4", &both);

    h1.line("service rollback -d web").unwrap();
    h1.line("service scale -d web=3").unwrap();
    for task in h1.wait_for_tasks("web", 3) {
        assert_eq!(h1.run(&["service", "exec", &task.name, "cat", "/www/index.html"]).unwrap(), "a page");
    }
}

#[test]
fn a_node_fetches_only_the_layers_that_it_lacks_and_collects_only_old_images_of_tasks() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("rcond.toml");
    fs::write(&config, "image_gc_high_percent = 100\n").unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    let cluster = Cluster::one_manager_with(vec![HostOptions::default(), HostOptions { daemon, ..HostOptions::default() }]);
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    cluster.import_image("h2");
    // The same base on both nodes, compressed on one.
    shell(&cluster, "h1", "tar -C rootfs -c . | gzip -1 | rconctl import - base; rconctl create --name box base true");
    let [older, newer, previous, current, tagged, used] = ["older", "newer", "previous", "current", "tagged", "used"].map(|name| {
        h1.run(&["commit", "--change", &format!("ENV NAME={name}"), "box", name]).unwrap();
        id(&cluster, "h1", name)
    });
    // Those that must stay come first, so that they would be collected first.
    let mut copied = BTreeSet::from([id(&cluster, "h2", IMAGE)]);
    for name in ["previous", "tagged", "used", "older", "newer"] {
        h1.line(&format!("service create -d --name {name} --replicas 0 {name} sleep 1000")).unwrap();
        copied.insert(id(&cluster, "h1", name));
        wait_for_images(&cluster, "h2", &copied);
    }
    // Only a specification that has served becomes the next rollback target.
    h1.line("service update -q --image current previous").unwrap();
    let kept = BTreeSet::from([id(&cluster, "h2", IMAGE), previous, current.clone(), tagged.clone(), used.clone()]);
    wait_for_images(&cluster, "h2", &(&kept | &copied));
    assert_eq!(shell(&cluster, "h2", "find h2/data/content/sha256 -size +100k | wc -l"), "1");

    // h2 has another manifest of it than the service is pinned to, and serves it all the same.
    h1.run(&["rmi", "--force", &current]).unwrap();
    h1.line("service update -d --replicas 1 --constraint-add node.hostname==h1 --stop-signal KILL previous").unwrap();
    h1.wait_for_tasks("previous", 1);
    h1.line("service update -d --replicas 0 --image previous previous").unwrap();

    h2.run(&["tag", &tagged, "mine"]).unwrap();
    h2.run(&["create", &used, "true"]).unwrap();
    h1.line("service rm older newer tagged used").unwrap();
    fs::write(&config, "image_gc_high_percent = 0\nimage_gc_min_age_s = 0\n").unwrap();
    cluster.lab.kill("h2", None).unwrap();
    cluster.lab.start("h2").unwrap();
    let deleted = eventually("two images are collected", || {
        let deleted = h2.line("events --since 10m --until 0s --filter type=image --filter event=delete --format {{.Actor.ID}}")?;
        ensure!(deleted.lines().count() >= 2, "{deleted}");
        Ok(deleted)
    });
    assert_eq!(deleted, format!("{older}\n{newer}"));
    wait_for_images(&cluster, "h2", &kept);

    // Without a manager, a prune cannot know what services need.
    cluster.lab.off("h1").unwrap();
    let pruned = h2.finish(&["image", "prune", "-af"]).unwrap();
    assert!(pruned.status.success() && pruned.stderr.contains("kept 4 images that services may need"), "{pruned:?}");
}
