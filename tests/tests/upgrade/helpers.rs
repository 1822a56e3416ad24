//! Each helper process of a release hands its sockets over to a successor of this build.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    time::Duration,
};

use anyhow::{Context, ensure};
use rcon_lab::{
    HostOptions, HostStatus, Nat, Site,
    process::{self, ProcessId},
};
use rcon_tests::{Cluster, IMAGE, PREVIOUS_RELEASE, Programs, eventually, eventually_within, inside, machine_can, older_build};

use super::HOSTS;
use crate::nat::{cluster_of, start_container, traffic::Connection, wait_until_reachable};

const ROLES: [&str; 6] = ["dns", "ingress", "peer-paths", "peer-relay", "relay", "tunnel"];
/// On h1: the proxy for routes, and a published port at an address that only `rcond relay` serves.
const PROXIED: [&str; 2] = ["10.99.0.11:80", "[::1]:8080"];

#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn all_six_helpers_of_the_previous_release_hand_over_and_no_connection_breaks() {
    let Some(release) = machine_can().then(|| older_build(PREVIOUS_RELEASE)) else { return };
    let programs = [(); 3].map(|()| Programs::of(&release));
    let sites = [None, Some(Site::new(1, Nat::FullyRandom)), Some(Site::new(2, Nat::FullyRandom))];
    let cluster = cluster_of(programs.iter().zip(sites).map(|(programs, site)| HostOptions { site, ..programs.host() }).collect());
    let (h1, server) = (cluster.rconctl("h1"), format!("{IMAGE} httpd -f -h /www"));
    let route = "--route host=site.test,port=80,tls=none --constraint node.hostname==h2";
    h1.line(&format!("service create --detach --no-resolve-image --init --name site {route} {server}")).unwrap();
    h1.line(&format!("run --detach --publish 8080:80 {server}")).unwrap();
    for host in HOSTS {
        start_container(&cluster, host);
    }
    let connections = [("h2", "h3"), ("h1", "h2")].map(|(from, to)| Connection::open(&cluster, from, to));
    connections[0].wait_for_path("relay h1 (udp)");
    let mut downloads = PROXIED.map(|address| eventually(address, || Download::open(&cluster, address)));
    let old = HOSTS.map(|host| helpers(&cluster, host));
    assert_all_roles(&cluster, &old[0]);

    let mut successors = Vec::new();
    for ((host, programs), old) in HOSTS.into_iter().zip(&programs).zip(&old) {
        programs.upgrade(&cluster, host);
        successors.extend(old.iter().map(|helper| wait_for_successor(&cluster, host, helper)));
        connections.iter().for_each(|connection| connection.exchange(&format!("after the upgrade of {host}")));
        downloads.iter_mut().for_each(|download| download.read_new_line().unwrap());
        for address in PROXIED {
            Download::open(&cluster, address).unwrap();
        }
    }

    drop(downloads);
    eventually_within(Duration::from_secs(60), "the release's helpers end with their last connections", || {
        let left: Vec<&Helper> = old.iter().flatten().filter(|helper| helper.process.is_alive()).collect();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    });
    connections[0].wait_for_path("relay h1 (udp)");
    // The successors accept changes too.
    cluster.rconctl("h3").line("rm --force on-h3").unwrap();
    start_container(&cluster, "h3");
    wait_until_reachable(&cluster, "h2", "h3");
    wait_until_reachable(&cluster, "h3", "h2");
    h1.line(&format!("run --detach --publish 8081:80 {server}")).unwrap();
    h1.line("service update --quiet --update-monitor 1s --constraint-rm node.hostname==h2 --constraint-add node.hostname==h3 site")
        .unwrap();
    for address in PROXIED.into_iter().chain(["[::1]:8081"]) {
        eventually(address, || Download::open(&cluster, address));
    }
    successors.retain(|helper| !helper.process.is_alive());
    assert!(successors.is_empty(), "these successors have ended: {successors:?}");
}

#[derive(Debug)]
struct Helper {
    role: &'static str,
    process: ProcessId,
    /// As `/proc` names them: `socket:[INODE]`.
    sockets: BTreeSet<String>,
}

fn status(cluster: &Cluster, host: &str) -> HostStatus {
    cluster.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap()
}

fn helpers(cluster: &Cluster, host: &str) -> Vec<Helper> {
    let describe = |running: process::Running| {
        let role = ROLES.into_iter().find(|role| running.is_called(&format!("rcond {role}")))?;
        let files = fs::read_dir(format!("/proc/{}/fd", running.pid)).ok()?.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        let sockets = files.map(|file| file.display().to_string()).filter(|file| file.starts_with("socket:")).collect();
        Some(Helper { role, process: ProcessId::of(running.pid)?, sockets })
    };
    process::in_pid_namespace_of(status(cluster, host).pid.unwrap()).unwrap().into_iter().filter_map(describe).collect()
}

fn assert_all_roles(cluster: &Cluster, on_h1: &[Helper]) {
    let mut expected = BTreeSet::from(ROLES);
    if !cluster.lab.run("h1", &["test", "-S", "/var/run/wireguard/rcw0.sock"]).unwrap().status.success() {
        eprintln!("SKIPPED: the handover of `rcond tunnel`: this kernel has WireGuard");
        expected.remove("tunnel");
    }
    assert_eq!(on_h1.iter().map(|helper| helper.role).collect::<BTreeSet<_>>(), expected);
}

/// A helper that was started afresh has none of the old one's sockets.
fn wait_for_successor(cluster: &Cluster, host: &str, old: &Helper) -> Helper {
    eventually(&format!("`rcond {}` on {host} hands over", old.role), || {
        let is_successor = |new: &Helper| new.role == old.role && new.process != old.process && !new.sockets.is_disjoint(&old.sockets);
        helpers(cluster, host).into_iter().find(is_successor).context("no other process has its sockets")
    })
}

/// A response that never ends, read on h1.
struct Download(BufReader<TcpStream>);

impl Download {
    fn open(cluster: &Cluster, address: &str) -> anyhow::Result<Self> {
        let mut stream = inside(&status(cluster, "h1").netns.unwrap(), || TcpStream::connect(address))?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream.write_all(b"GET /cgi-bin/ticks HTTP/1.1\r\nHost: site.test\r\n\r\n")?;
        let (mut reader, mut status) = (BufReader::new(stream), String::new());
        reader.read_line(&mut status)?;
        ensure!(status.contains(" 200 "), "{address} answers {status:?}");
        Ok(Self(reader))
    }

    /// Discards what has arrived, and waits for more.
    fn read_new_line(&mut self) -> anyhow::Result<()> {
        self.0.get_ref().set_nonblocking(true)?;
        while self.0.skip_until(b'\n').is_ok_and(|bytes| bytes > 0) {}
        self.0.get_ref().set_nonblocking(false)?;
        ensure!(self.0.skip_until(b'\n')? > 0, "the connection was closed");
        Ok(())
    }
}
