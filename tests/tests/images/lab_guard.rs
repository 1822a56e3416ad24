//! A lab's daemons refuse registries outside the lab. The refused registry and the DNS server are sockets of the test on the host.

use std::{
    fs,
    io::ErrorKind,
    net::{TcpListener, UdpSocket},
};

use rcon_lab::{Daemon, DockerEngine, HostOptions};
use rcon_tests::{Cluster, IMAGE, Programs, inside, machine_can};

/// Not in the lab's networks. The test adds it to the host's loopback interface.
const ADDRESS: &str = "192.0.2.77";

/// Asserts that each line fails on h1 with these words, and that neither the registry nor the DNS server is contacted.
fn assert_refused(cluster: &Cluster, lines: &[String], words: &str) {
    let namespace = cluster.lab.status().unwrap().hosts[0].netns.clone().unwrap();
    let (registry, dns) = inside(&namespace, || (TcpListener::bind((ADDRESS, 5000)).unwrap(), UdpSocket::bind("127.0.0.1:53").unwrap()));
    for line in lines {
        let finished = cluster.lab.run("h1", &["sh", "-c", line]).unwrap();
        assert!(!finished.status.success() && finished.stderr.contains(words), "{finished:?}");
    }
    registry.set_nonblocking(true).unwrap();
    dns.set_nonblocking(true).unwrap();
    assert_eq!(registry.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    assert_eq!(dns.recv(&mut [0; 512]).unwrap_err().kind(), ErrorKind::WouldBlock);
}

/// A host that has [`ADDRESS`], and is its own DNS server.
fn host(options: HostOptions) -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::hosts_with(vec![options]))?;
    let script = "ip address add $0/32 dev lo; echo nameserver 127.0.0.1 >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf";
    cluster.lab.run("h1", &["sh", "-ec", script, ADDRESS]).unwrap().success().unwrap();
    Some(cluster)
}

#[test]
fn rcond_refuses_a_registry_outside_the_lab_without_a_query_or_a_connection() {
    // With an insecure network, the daemon would resolve a registry's name before its first request.
    let config = tempfile::NamedTempFile::new().unwrap();
    fs::write(&config, r#"insecure_registries = ["10.99.0.0/16"]"#).unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.path().display().to_string()] };
    let Some(cluster) = host(HostOptions { daemon, ..HostOptions::default() }) else { return };
    cluster.import_image("h1");
    for registry in [ADDRESS, "h1.test"] {
        let lines = [
            format!("rconctl pull {registry}:5000/web"),
            format!("rconctl tag {IMAGE} {registry}:5000/own && rconctl push {registry}:5000/own"),
            format!("DOCKER_CONFIG=/run/logins rconctl login -u ann -p secret {registry}:5000"),
        ];
        assert_refused(&cluster, &lines, &format!("`{registry}` is outside the lab"));
    }
}

#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn a_released_rcond_refuses_a_registry_outside_the_lab() {
    // The last release that does not know the lab's networks.
    let programs = Programs::of(&rcon_tests::older_build("0265ab6c"));
    let Some(cluster) = host(programs.host()) else { return };
    assert_refused(&cluster, &[ADDRESS, "h1.test"].map(|registry| format!("rconctl pull {registry}:5000/web")), "outside-the-lab");
}

#[test]
fn a_docker_engine_refuses_a_registry_outside_the_lab() {
    let Some(cluster) = host(HostOptions::default()) else { return };
    let Some(engine) = DockerEngine::start(&cluster.lab, "h1").unwrap() else {
        return eprintln!("SKIPPED: no dockerd; Debian's docker.io has it");
    };
    assert_refused(&cluster, &[format!("{} pull {ADDRESS}:5000/web", engine.client())], "outside-the-lab");
}
