//! Images that the nodes of a cluster get from each other.

use std::{fs, path::Path, thread};

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{
    Cluster, IMAGE, machine_can,
    registry::{Layout, Registry, Security, Troublemaker},
};

use super::{assert_changed, copy_image};

/// A cluster of a manager and two workers whose daemons take any registry of the lab.
fn cluster_of_three(config: &std::path::Path) -> Cluster {
    fs::write(config, "insecure_registries = [\"10.99.0.0/16\"]\n").unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }; 3]);
    cluster.init();
    cluster.join("h2", "worker");
    cluster.join("h3", "worker");
    cluster
}

#[test]
fn an_image_that_one_node_has_is_there_for_all_without_a_registry() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = cluster_of_three(&directory.path().join("rcond.toml"));
    cluster.import_image("h2");
    let run = |host: &str| cluster.rconctl(host).finish(&["run", "--rm", "--network", "none", IMAGE, "cat", "/www/index.html"]).unwrap();
    let there = run("h3");
    assert!(there.stdout == "a page\n" && there.stderr.contains("another node"), "{there:?}");
    // One that has gone costs little: the others have it, too.
    cluster.lab.off("h2").unwrap();
    let begin = std::time::Instant::now();
    let there = run("h1");
    assert_eq!(there.stdout, "a page\n", "{there:?}");
    assert!(begin.elapsed().as_secs() < 10, "{:?}", begin.elapsed());
    // A node that is no member is given nothing.
    let nobody = cluster.rconctl("h1").fail(&["run", "--rm", "--network", "none", "127.0.0.1:1/nobody-has-it", "true"]).unwrap();
    assert!(nobody.contains("hint:"), "{nobody}");
}

#[test]
fn a_registry_sends_each_blob_once_for_the_whole_cluster() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = cluster_of_three(&directory.path().join("rcond.toml"));
    let layout = Layout::make(&cluster.lab);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let to = format!("docker://{}/web", registry.address);
    copy_image(&cluster, &layout.image("changed"), &to);
    let trouble = Troublemaker::before(&cluster.lab, "h1", &registry.address, "10.99.0.11");
    let name = format!("{}/web", trouble.address);
    thread::scope(|scope| {
        for host in ["h1", "h2", "h3"] {
            let (cluster, name) = (&cluster, &name);
            scope.spawn(move || cluster.rconctl(host).run(&["pull", "--quiet", name]).unwrap());
        }
    });
    let blobs = trouble.requests().into_iter().filter(|request| request.starts_with("GET") && request.contains("/blobs/"));
    assert_eq!(blobs.count(), 4, "three layers and a configuration");
    for host in ["h1", "h2", "h3"] {
        assert_changed(&cluster.rconctl(host), &name);
    }
    // Copies that went bad on the other nodes do not matter: the registry is asked again.
    let h3 = cluster.rconctl("h3");
    h3.run(&["rmi", &name]).unwrap();
    for host in cluster.lab.status().unwrap().hosts.iter().filter(|host| host.name != "h3") {
        damage_largest_blob(&host.data_dir);
    }
    h3.run(&["run", "--rm", "--network", "none", &name]).unwrap();
    assert_changed(&h3, &name);
}

/// Turns a bit in the middle of the largest blob that a host has.
fn damage_largest_blob(data: &Path) {
    let blobs = fs::read_dir(data.join("content/sha256")).unwrap().map(|entry| entry.unwrap().path());
    let largest = blobs.max_by_key(|path| fs::metadata(path).unwrap().len()).unwrap();
    let mut bytes = fs::read(&largest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&largest, bytes).unwrap();
}
