//! Without flags, a task is stopped only when it has answered its requests. The tasks run on h2, and the test is their server.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread::sleep,
    time::Duration,
};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, eventually_within, inside, machine_can};

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n";
/// The response lacks one byte.
const PAUSED: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n<";
/// Longer than a connection may be silent if it is not recognised as a request.
const WORK: Duration = Duration::from_secs(6);
/// Less than what is left of the 30 s that a task has for its requests.
const STOP: Duration = Duration::from_secs(18);

/// The client's and the server's end of a request for the route `name`, which enters at a port of a host.
fn request(cluster: &Cluster, server: &TcpListener, (name, host, port): (&str, &str, u16), headers: &str) -> (TcpStream, TcpStream) {
    let status = cluster.lab.status().unwrap();
    let address = status.hosts.iter().find(|known| known.name == host).unwrap().address;
    let (client, served) = eventually("a request reaches the task", || {
        let mut client = inside(&status.fabric.netns, || TcpStream::connect((address, port)))?;
        client.write_all(format!("GET / HTTP/1.1\r\nHost: {name}.test\r\n{headers}\r\n").as_bytes())?;
        client.set_read_timeout(Some(Duration::from_millis(10)))?;
        let served = eventually("it arrives or is refused", || match server.accept() {
            Ok((served, _)) => {
                served.set_read_timeout(Some(STOP))?;
                ensure!(served.peek(&mut [0])? > 0, "that was a proxy's probe");
                Ok(Some(served))
            }
            Err(_) => Ok(client.peek(&mut [0]).map(|_| None)?),
        });
        served.map(|served| (client, served)).ok_or_else(|| anyhow::anyhow!("the proxy has answered"))
    });
    read_until(&served, "\r\n\r\n");
    (client, served)
}

fn read_until(mut stream: &TcpStream, end: &str) {
    stream.set_read_timeout(Some(STOP)).unwrap();
    let (mut text, mut byte) = (Vec::new(), [0]);
    while !text.ends_with(end.as_bytes()) {
        stream.read_exact(&mut byte).unwrap();
        text.extend(byte);
    }
}

#[test]
fn a_stopping_task_finishes_its_requests_and_waits_for_no_websocket_or_idle_connection() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h2");
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    // One service for each path, so that no request protects another.
    let paths = [("remote", "h1", 80), ("local", "h2", 80), ("mesh", "h1", 8080), ("zero", "h1", 8081)];
    for (name, _, port) in paths {
        let entry = if port == 80 { format!("--route host={name}.test,port=80,tls=none") } else { format!("-p {port}:80") };
        let drain = if name == "zero" { " --stop-drain 0s" } else { "" };
        let flags = format!("--name {name} {entry}{drain} --constraint node.hostname==h2 --stop-signal KILL");
        h1.line(&format!("service create -d --no-resolve-image {flags} {IMAGE} sleep 1000")).unwrap();
    }
    let [mut open @ .., _unanswered] = paths.map(|path @ (name, _, port)| {
        h1.wait_for_task_error(name, "the task does not listen on port 80; it listens on no TCP port");
        let container = h2.line(&format!("ps -q --no-trunc --filter name={name}.1")).unwrap();
        let server = inside(&cluster.network_of("h2", &container), || TcpListener::bind("0.0.0.0:80")).unwrap();
        server.set_nonblocking(true).unwrap();
        let (mut slow, mut lasting) = (request(&cluster, &server, path, ""), request(&cluster, &server, path, UPGRADE));
        lasting.1.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}\r\n").as_bytes()).unwrap();
        read_until(&lasting.0, "\r\n\r\n");
        if port == 80 {
            slow.1.write_all(PAUSED.as_bytes()).unwrap();
        }
        (slow, lasting, server)
    });

    let running = || h2.line("ps --format {{.Names}}").unwrap();
    h1.line("service scale -d zero=0").unwrap();
    eventually_within(STOP, "`--stop-drain 0s` waits for no request", || {
        ensure!(!running().contains("zero"));
        Ok(())
    });
    h1.line("service scale -d remote=0 local=0 mesh=0").unwrap();
    #[allow(clippy::disallowed_methods, reason = "it is the time that the server takes for its requests")]
    sleep(WORK);
    assert_eq!(running().lines().count(), open.len(), "{}", running());
    for ((client, served), ..) in &mut open {
        served.write_all(b">").unwrap();
        read_until(client, ">");
    }
    eventually_within(STOP, "the tasks stop", || {
        ensure!(running().is_empty(), "{}", running());
        Ok(())
    });
}
