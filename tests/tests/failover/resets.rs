//! Connections to a task end when it is replaced after its host's loss, and not before.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    path::Path,
    time::Duration,
};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, inside, machine_can};

const TIMEOUT: Duration = Duration::from_secs(3);

/// The manager h1 with a client, and the service `echo` on h2. Returns a connection by each path, which has had an answer.
fn connected(flags: &str) -> (Cluster, Vec<(&'static str, TcpStream)>) {
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    cluster.import_image("h2");
    let h1 = cluster.rconctl("h1");
    h1.line("network create --driver overlay --attachable app").unwrap();
    let placement = "--no-resolve-image --constraint node.role==worker --stop-signal KILL";
    h1.line(&format!("service create -d --name echo --network app -p 8080:7 {placement} {flags} {IMAGE} nc -ll -p 7 -e cat")).unwrap();
    h1.wait_for_tasks("echo", 1);
    let client = cluster.network_of("h1", h1.line(&format!("run -d --name client --network app {IMAGE} sleep 600")).unwrap().trim());
    let resolve = |name: &str| {
        eventually(&format!("{name} answers"), || {
            let printed = h1.line(&format!("exec client ping -c 1 -W 1 {name}"))?;
            Ok(format!("{}:7", printed.split(['(', ')']).nth(1).unwrap_or_default()))
        })
    };
    let status = cluster.lab.status().unwrap();
    let host = status.hosts.into_iter().find(|host| host.name == "h1").unwrap().netns.unwrap();
    let connections = vec![
        ("VIP", connect(&client, &resolve("echo"))),
        ("task's address", connect(&client, &resolve("tasks.echo"))),
        ("mesh", connect(&status.fabric.netns, "10.99.0.11:8080")),
        ("mesh from the host", connect(&host, "127.0.0.1:8080")),
        ("mesh from a container", connect(&client, "10.99.0.11:8080")),
        ("relay", connect(&host, "[::1]:8080")),
    ];
    (cluster, connections)
}

fn connect(namespace: &Path, address: &str) -> TcpStream {
    eventually(&format!("{address} echoes"), || {
        let stream = inside(namespace, || TcpStream::connect_timeout(&address.parse().unwrap(), TIMEOUT))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        (&stream).write_all(b"x")?;
        (&stream).read_exact(&mut [0])?;
        Ok(stream)
    })
}

/// Sends nothing, like a client that waits for a notification.
fn wait_for_resets(connections: Vec<(&str, TcpStream)>) {
    for (path, mut stream) in connections {
        eventually(&format!("the connection through the {path} is reset"), || {
            let read = stream.read(&mut [0]).map_err(|error| error.kind());
            ensure!(matches!(read, Ok(0) | Err(io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionAborted)), "{read:?}");
            Ok(())
        });
    }
}

fn wait_until_down(cluster: &Cluster) {
    eventually("h2 is down", || {
        let states = cluster.rconctl("h1").line("node ls --format {{.Status}}")?;
        ensure!(states.contains("Down"), "{states}");
        Ok(())
    });
}

#[test]
fn waiting_clients_are_reset_when_the_task_of_a_lost_host_is_replaced() {
    if !machine_can() {
        return;
    }
    let (cluster, connections) = connected("--reschedule-after 5s");
    cluster.lab.off("h2").unwrap();
    wait_for_resets(connections);
}

#[test]
fn connections_survive_a_partition_but_not_a_reboot() {
    if !machine_can() {
        return;
    }
    let (cluster, connections) = connected("--reschedule-after 10m");
    cluster.lab.partition(&["h2"], rcon_lab::Direction::Both).unwrap();
    wait_until_down(&cluster);
    cluster.lab.heal().unwrap();
    for (path, stream) in &connections {
        let mut stream: &TcpStream = stream;
        stream.write_all(b"x").unwrap_or_else(|error| panic!("{path}: {error}"));
        eventually(&format!("the connection through the {path} goes on"), || Ok(stream.read_exact(&mut [0])?));
    }
    // The mesh leads to a node, so its entries see the end of a task only until the next one runs there.
    cluster.rconctl("h1").line("node update --availability pause h2").unwrap();
    cluster.lab.off("h2").unwrap();
    cluster.lab.on("h2").unwrap();
    wait_for_resets(connections);
}

#[test]
fn after_a_quick_reboot_with_a_new_task_on_the_same_node_the_next_request_fails_at_once() {
    if !machine_can() {
        return;
    }
    let (cluster, connections) = connected("--reschedule-after 10m");
    cluster.lab.off("h2").unwrap();
    cluster.lab.on("h2").unwrap();
    connect(&cluster.lab.status().unwrap().fabric.netns, "10.99.0.11:8080");
    for (_, stream) in &connections {
        let mut stream: &TcpStream = stream;
        // It fails if the connection has been reset already.
        _ = stream.write_all(b"x");
    }
    wait_for_resets(connections);
}
