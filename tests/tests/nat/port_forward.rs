//! `rconctl port-forward`. The servers are sockets of the test inside the containers' network namespaces.

use std::{
    io::{ErrorKind, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    path::Path,
    time::Duration,
};

use anyhow::ensure;
use rcon_lab::Nat;
use rcon_tests::{Cluster, IMAGE, Laptop, Terminal, eventually, inside, machine_can};

use super::cluster_behind;

/// Only a broken test waits this long.
const DEADLINE: Duration = Duration::from_secs(120);

pub(super) fn listen(cluster: &Cluster, host: &str, container: &str, address: &str) -> TcpListener {
    let id = cluster.rconctl(host).line(&format!("inspect --format {{{{.Id}}}} {container}")).unwrap();
    let listener = inside(&cluster.network_of(host, &id), || TcpListener::bind(address)).unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

fn with_deadline(socket: TcpStream) -> TcpStream {
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    socket.set_write_timeout(Some(DEADLINE)).unwrap();
    socket
}

/// `None` if the connection was reset before `connect` returned, as happens on a busy machine.
fn connect(namespace: &Path, port: u16) -> Option<TcpStream> {
    match inside(namespace, || TcpStream::connect(("127.0.0.1", port))) {
        Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
        connected => Some(with_deadline(connected.unwrap())),
    }
}

/// The client's and the server's socket of a new connection. One that is refused meanwhile is made again.
pub(super) fn pair(namespace: &Path, port: u16, listener: &TcpListener) -> (TcpStream, TcpStream) {
    let mut client = connect(namespace, port);
    let server = eventually("the server gets a connection", || {
        if client.as_ref().is_none_or(|client| client.take_error().unwrap().is_some()) {
            client = connect(namespace, port);
        }
        Ok(listener.accept()?.0)
    });
    (client.unwrap(), with_deadline(server))
}

/// `first` sends a request and closes its direction; then `second` answers with 2 MB.
pub(super) fn exchange(mut first: TcpStream, mut second: TcpStream) {
    let (mut request, mut received) = (String::new(), Vec::new());
    first.write_all(b"request").unwrap();
    first.shutdown(Shutdown::Write).unwrap();
    second.read_to_string(&mut request).unwrap();
    assert_eq!(request, "request");
    let answer: Vec<u8> = (0..2_000_000_u32).map(|at| (at % 251) as u8).collect();
    std::thread::scope(|scope| {
        let answer = &answer;
        scope.spawn(move || second.write_all(answer).unwrap());
        first.read_to_end(&mut received).unwrap();
    });
    assert!(received == answer, "{} bytes arrived", received.len());
}

/// Writes until the whole way to the other end, which does not read, is full.
fn fill(socket: &mut TcpStream) {
    socket.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
    let is_full = (0..1024).any(|_| socket.write(&[0; 65536]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
    assert!(is_full, "64 MiB were buffered for a peer that does not read");
}

fn assert_reset(mut socket: TcpStream) {
    assert_eq!(socket.read_to_end(&mut Vec::new()).unwrap_err().kind(), ErrorKind::ConnectionReset);
}

/// A new connection is reset, while it is made or afterwards.
fn assert_refused(namespace: &Path, port: u16) {
    if let Some(socket) = connect(namespace, port) {
        assert_reset(socket);
    }
}

#[test]
fn a_laptop_reaches_a_service_behind_nat_over_ssh_through_stalls_updates_and_restarts() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_behind(&[Nat::FullyRandom]);
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let (h1, h2, here) = (cluster.rconctl("h1"), cluster.rconctl("h2"), cluster.lab.status().unwrap().fabric.netns);
    laptop.run("ip link set lo up").unwrap();
    let flags = "--constraint node.hostname==h2 --network backend --update-monitor 1s";
    h1.line(&format!("service create --quiet --no-resolve-image --name db {flags} --init {IMAGE} sleep 1000")).unwrap();
    let server = || listen(&cluster, "h2", &h2.line("ps -q").unwrap(), "127.0.0.1:5432");
    let listener = server();
    let mut terminal = laptop.terminal("rconctl -H ssh://gateway port-forward 15432:5432 db.1");
    terminal.expect("Forwarding from 127.0.0.1:15432 to port 5432 of db.1");

    // In each direction these hold more than the window of an HTTP/2 connection.
    let mut stalled: Vec<_> = (0..10).map(|_| pair(&here, 15432, &listener)).collect();
    std::thread::scope(|scope| {
        for socket in stalled.iter_mut().flat_map(|(client, server)| [client, server]) {
            scope.spawn(|| fill(socket));
        }
    });
    let (client, server_side) = pair(&here, 15432, &listener);
    exchange(client, server_side);
    let (client, server_side) = pair(&here, 15432, &listener);
    exchange(server_side, client);
    drop(stalled);
    let logins = std::fs::read_to_string(laptop.home().join("sshd.log")).unwrap().matches("Accepted publickey").count();
    assert_eq!(logins, 2, "one login has tested sshd, and one carries all connections");
    let events = h2.line("events --since 1h --until 0s").unwrap();
    assert_eq!((events.matches(" port_forward ").count(), events.matches("remote: port-forward 5432").count()), (12, 12), "{events}");

    drop(listener);
    h1.line("service update --quiet --force db").unwrap();
    let listener = server();
    let (mut client, mut server_side) = pair(&here, 15432, &listener);
    // The server has the connection before the command knows that it is established.
    server_side.write_all(b"x").unwrap();
    client.read_exact(&mut [0]).unwrap();

    cluster.lab.kill("h1", None).unwrap();
    assert_reset(client);
    terminal.expect("was interrupted");
    // A login fails meanwhile.
    assert_refused(&here, 15432);
    cluster.lab.start("h1").unwrap();
    let (client, server_side) = pair(&here, 15432, &listener);
    exchange(client, server_side);
}

#[test]
fn a_port_forward_finds_any_address_of_a_container_and_says_what_is_wrong() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let (h1, here) = (cluster.rconctl("h1"), cluster.lab.status().unwrap().hosts.remove(0).netns.unwrap());
    h1.line(&format!("run -d --name box --init {IMAGE} sleep 1000")).unwrap();
    h1.line(&format!("create --name idle {IMAGE} true")).unwrap();
    h1.line(&format!("service create --quiet --no-resolve-image --name none --replicas 0 {IMAGE} true")).unwrap();
    let address = h1.line("inspect --format {{.NetworkSettings.IPAddress}} box").unwrap();
    let listener = listen(&cluster, "h1", "box", &format!("{address}:80"));
    let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &["port-forward", "box", "8080:80", "81"]);
    terminal.expect("Forwarding from 127.0.0.1:81 ");

    assert_refused(&here, 81);
    terminal.expect("nothing listens on port 81/tcp in container `box`");
    let (client, server) = pair(&here, 8080, &listener);
    exchange(client, server);

    for (line, complaint) in [
        ("8080:80 h1/box", "could not listen on 127.0.0.1:8080"),
        ("80 none", "`none` has no running task"),
        ("80 idle", "container `idle` is not running"),
        ("80 missing", "there is no service, task or container `missing`"),
        ("80 h9/box", "there is no node `h9`"),
        ("70000 box", "invalid port `70000`"),
    ] {
        let error = h1.line(&format!("port-forward {line}")).unwrap_err().to_string();
        assert!(error.contains(complaint), "{line}: {error}");
    }

    // The test keeps the server's socket open, so only the daemon can end this connection.
    let (client, _server) = pair(&here, 8080, &listener);
    h1.line("restart -t 0 box").unwrap();
    assert_reset(client);

    let listener = listen(&cluster, "h1", "box", "127.0.0.1:80");
    let (client, server) = pair(&here, 8080, &listener);
    terminal.press("\x03");
    eventually("the command has closed its port", || {
        ensure!(inside(&here, || TcpListener::bind("127.0.0.1:8080")).is_ok());
        Ok(())
    });
    [client, server].into_iter().for_each(assert_reset);
}
