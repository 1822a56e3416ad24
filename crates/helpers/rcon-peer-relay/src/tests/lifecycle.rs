//! The port, the privileges, the tables, and the replacement of the process.

use std::{
    io::{BufRead, BufReader, Write},
    net::{Ipv4Addr, TcpListener, UdpSocket},
    os::unix::net::UnixStream,
    time::SystemTime,
};

use super::{Cluster, Peer, authority, eventually, issue, member};
use crate::{
    client::Transport,
    control::{Outcome, Reply},
};

/// A free port below those that the kernel hands out, so that no other test gets it by chance. Each test has a `series` of its own.
fn free_port(series: u16) -> u16 {
    let first = 10_000 + 5000 * series + (std::process::id() % 4000) as u16;
    let is_free =
        |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok() && UdpSocket::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    (first..first + 1000).find(is_free).unwrap()
}

#[test]
fn a_port_that_is_taken_shows_in_the_status_and_is_bound_when_it_is_free() {
    let port = free_port(0);
    let (tcp, udp) = (TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap(), UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).unwrap());
    let cluster = Cluster::on_port(port);
    let status = cluster.status();
    let error = status.error.unwrap();
    assert_eq!((status.port, error.message), (None, format!("the relay could not bind TCP port {port}")));
    assert!(error.hint.unwrap().contains("--relay-port"));
    drop(tcp);
    eventually("UDP is named", || cluster.status().error.is_some_and(|error| error.message.contains("UDP port")));
    drop(udp);
    eventually("the port is bound", || cluster.status().port == Some(port));
    assert_eq!(cluster.status().error, None);
    cluster.connect(1);
}

#[test]
fn a_relay_with_its_port_has_no_privileges() {
    let cluster = Cluster::new();
    let thread = cluster.relay.as_ref().unwrap().1;
    let status = std::fs::read_to_string(format!("/proc/self/task/{thread}/status")).unwrap();
    for line in ["CapPrm:\t0000000000000000", "CapEff:\t0000000000000000", "NoNewPrivs:\t1"] {
        assert!(status.contains(line), "{status}");
    }
    let maps_all_users = std::fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.contains("4294967295"));
    if rustix::process::geteuid().is_root() && maps_all_users {
        assert!(status.contains("Uid:\t65534\t65534\t65534\t65534") && status.contains("Gid:\t65534\t65534\t65534\t65534"), "{status}");
    } else {
        eprintln!("SKIPPED: the switch to user 65534 needs root, and a user namespace that maps that user");
    }
}

#[test]
fn another_port_ends_the_process_and_a_new_one_binds_it() {
    let mut cluster = Cluster::new();
    cluster.tables.port = free_port(1);
    assert_eq!(cluster.apply(), Ok(Outcome::Restart));
    cluster.start_relay();
    assert_eq!(cluster.apply(), Ok(Outcome::Applied));
    assert_eq!(cluster.status().port, Some(cluster.tables.port));
}

#[test]
fn a_successor_inherits_the_port_and_the_tables_and_the_clients_reconnect() {
    let mut cluster = Cluster::new();
    let (target, a, b) = (cluster.target(), cluster.connect(1), cluster.connect(2));
    cluster.start_relay();
    assert_eq!(cluster.target(), target);
    eventually("both are connected to the successor", || cluster.status().udp_sessions == 2);
    a.reaches(&b);
    assert_eq!(cluster.apply(), Ok(Outcome::Applied));
}

#[test]
fn new_credentials_apply_to_new_connections_and_leave_sessions_alone() {
    let mut cluster = Cluster::new();
    let a = cluster.connect(1);
    let next = authority();
    for number in [0, 2] {
        cluster.nodes[number] = issue(&next, number as u8, SystemTime::now());
        cluster.tables.members[number] = member(&cluster.nodes[number]);
    }
    cluster.tables.credentials = cluster.nodes[0].credentials();
    assert_eq!(cluster.apply(), Ok(Outcome::Applied));
    a.reaches(&cluster.connect(2));
}

#[test]
fn a_second_session_of_a_member_replaces_the_first() {
    let cluster = Cluster::new();
    let (first, b) = (cluster.connect(1), cluster.connect(2));
    let second = Peer::start(cluster.target(), &cluster.nodes[1]);
    first.wait_for_error("another process");
    drop(first);
    second.wait_for(Transport::Udp);
    b.eventually_reaches(&second, "to the newer process");
}

#[test]
fn bad_requests_change_nothing_and_a_silent_one_blocks_nobody() {
    let mut cluster = Cluster::new();
    let connect = || UnixStream::connect(cluster.directory.path().join("relay.sock")).unwrap();
    let (mut silent, mut wrong) = (connect(), connect());
    silent.write_all(b"\"sta").unwrap();
    wrong.write_all(b"{}\n").unwrap();
    let reply = |stream: UnixStream| serde_json::from_str::<Reply>(&BufReader::new(stream).lines().next().unwrap().unwrap()).unwrap();
    assert!(matches!(reply(wrong), Reply::Failed(_)));
    cluster.tables.members[1].vtep = cluster.tables.members[2].vtep;
    assert!(cluster.apply().unwrap_err().to_string().contains("listed twice"));
    cluster.connect(1).reaches(&cluster.connect(2));
    silent.write_all(b"tus\"\n").unwrap();
    assert!(matches!(reply(silent), Reply::Status(_)));
}

/// Like the helpers of the releases, this one does not notice that it has lost its control socket.
#[tokio::test]
async fn a_relay_that_has_missed_the_confirmation_is_ended_by_the_supervisor() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("relay.sock");
    let (options, (tell, ended)) = (crate::Options { socket: socket.clone() }, tokio::sync::oneshot::channel());
    std::thread::spawn(move || tell.send(crate::run(&options)));
    let handover = async {
        while !socket.exists() {
            tokio::task::yield_now().await;
        }
        rcon_helper::predecessor::keep_reachable(&socket).unwrap();
        drop(rcon_helper::handover::take::<String, 1>(&socket, &"hand_over").unwrap());
        let _successor = rcon_helper::control::bind(&socket).unwrap();
        rcon_helper::predecessor::settle(&socket).await.unwrap();
        ended.await.unwrap().unwrap();
        UnixStream::connect(&socket).unwrap();
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), handover).await.unwrap();
    assert!(!socket.with_extension("old").exists());
}
