//! Without flags, a task is stopped only when it has answered its requests. The tasks run on h2, and the test is their server.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread::sleep,
    time::{Duration, Instant},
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
                let mut first = [0];
                ensure!(served.peek(&mut first)? > 0 && first == *b"G", "that was a proxy's probe or HEAD check");
                Ok(Some(served))
            }
            Err(_) => Ok(client.peek(&mut [0]).map(|_| None)?),
        });
        served.map(|served| (client, served)).ok_or_else(|| anyhow::anyhow!("the proxy has answered"))
    });
    read_until(&served, "\r\n\r\n");
    (client, served)
}

/// Listens on port 80 of the service's task, and waits until that runs.
fn listen_in_task(cluster: &Cluster, service: &str) -> TcpListener {
    let container = eventually("its container runs", || {
        let id = cluster.rconctl("h2").line(&format!("ps -q --no-trunc --filter name={service}.1"))?;
        ensure!(!id.is_empty());
        Ok(id)
    });
    let server = inside(&cluster.network_of("h2", &container), || TcpListener::bind("0.0.0.0:80")).unwrap();
    server.set_nonblocking(true).unwrap();
    cluster.rconctl("h1").wait_for_tasks(service, 1);
    server
}

/// The server sends data, and the client sends more after a pause.
fn exchange((client, served): &mut (TcpStream, TcpStream), pause: Duration) {
    served.write_all(b">").unwrap();
    read_until(client, ">");
    #[allow(clippy::disallowed_methods, reason = "it is the client's time between two messages")]
    sleep(pause);
    client.write_all(b"<").unwrap();
    read_until(served, "<");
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
        let server = listen_in_task(&cluster, name);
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

#[test]
fn an_update_stops_a_task_between_requests_or_warns_and_does_not_wait_long_for_a_pong() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h2");
    let h1 = cluster.rconctl("h1");
    let [(mut busy, _busy_server), (mut pong, _pong_server), _slow] =
        [("busy", 8080, ""), ("pong", 8081, ""), ("slow", 8082, " --stop-drain 100ms")].map(|(name, port, drain)| {
            let flags = format!("--name {name} -p {port}:80{drain} --constraint node.hostname==h2 --stop-signal KILL --update-monitor 1s");
            h1.line(&format!("service create -d --no-resolve-image {flags} {IMAGE} sleep 1000")).unwrap();
            let server = listen_in_task(&cluster, name);
            ([(); 2].map(|()| request(&cluster, &server, (name, "h1", port), "")), server)
        });
    let warnings = |arguments: &[&str]| {
        let finished = h1.finish(arguments).unwrap();
        assert!(finished.status.success(), "{}", finished.stderr);
        finished.stderr
    };
    for connection in &mut pong {
        // On a busy machine, the client may be too slow for a pong.
        eventually("the client replies at once", || {
            let began = Instant::now();
            exchange(connection, Duration::from_millis(12));
            ensure!(began.elapsed() < Duration::from_millis(40));
            Ok(())
        });
    }

    // For three seconds, one of the two connections always has a request.
    h1.run(&["service", "update", "-d", "--args", "httpd -f", "busy"]).unwrap();
    for round in 0..10 {
        exchange(&mut busy[round % 2], Duration::from_millis(300));
    }
    // The kernel cannot order a request and a response within one tick of its clock.
    #[allow(clippy::disallowed_methods, reason = "it is the time that the server takes for the last request")]
    sleep(Duration::from_millis(50));
    for (_, served) in &mut busy {
        served.write_all(b">").unwrap();
    }

    let began = Instant::now();
    let warned = warnings(&["service", "update", "--args", "httpd -f", "pong"]);
    assert!(began.elapsed() < Duration::from_secs(29), "the pongs were waited for as requests");
    assert!(warned.contains("pong.1: stopped with requests in progress") && warned.contains("--stop-drain"), "{warned}");
    h1.wait_for_task_error("pong", "on 2 connections");

    let warned = warnings(&["node", "update", "--availability", "drain", "--wait", "h2"]);
    assert!(warned.contains("slow.1: stopped with requests in progress"), "{warned}");
    let tasks = h1.tasks("busy").unwrap();
    assert!(tasks.iter().all(|task| !task.error.contains("requests")), "{tasks:#?}");
}
