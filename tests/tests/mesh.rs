//! VIPs and the routing mesh end to end: who is reached, as whom, and what keeps working when parts of the cluster fail.

use std::{
    collections::BTreeSet,
    io::{self, Read, Write},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use anyhow::ensure;
use nix::{
    errno::Errno,
    sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, socket},
};
use rcon_tests::{Cluster, IMAGE, eventually, inside, machine_can};

/// A web server that answers with its host name and the client's address.
const WHO: &str = r#"mkdir -p /www/cgi-bin; printf '#!/bin/sh\necho; echo $(hostname) $REMOTE_ADDR\n' > /www/cgi-bin/who; chmod +x /www/cgi-bin/who; exec httpd -f -h /www"#;
const TIMEOUT: Duration = Duration::from_secs(3);
/// With this many requests, one of two backends is missed less than once in a million runs.
const REQUESTS: usize = 24;
const H1: &str = "10.99.0.11:8080";

/// The manager h1 and workers, with the dual-stack overlay `app`, which is not encrypted.
fn cluster(hosts: usize) -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::one_manager(hosts))?;
    (1..=hosts).for_each(|number| cluster.import_image(&format!("h{number}")));
    cluster
        .rconctl("h1")
        .run(&["network", "create", "--driver", "overlay", "--attachable", "--ipv6", "--opt", "encrypted=false", "app"])
        .unwrap();
    Some(cluster)
}

/// Creates the service `web` with one task on each worker, named after its node.
fn create_web(cluster: &Cluster, flags: &str) {
    let fixed = "service create -d --no-resolve-image --name web --mode global --constraint node.role==worker \
                 --hostname {{.Node.Hostname}} --stop-grace-period 1ms";
    let words: Vec<&str> = fixed.split(' ').chain(flags.split(' ')).chain([IMAGE, "sh", "-c", WHO]).collect();
    cluster.rconctl("h1").run(&words).unwrap();
}

/// The network namespace of a client outside the cluster.
fn outside(cluster: &Cluster) -> PathBuf {
    cluster.lab.status().unwrap().fabric.netns
}

fn host(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.lab.status().unwrap().hosts.into_iter().find(|host| host.name == name).unwrap().netns.unwrap()
}

/// The network namespace of the only container on a host.
fn container(cluster: &Cluster, host: &str) -> PathBuf {
    cluster.network_of(host, &cluster.rconctl(host).run(&["ps", "--quiet", "--no-trunc"]).unwrap())
}

fn connect(namespace: &Path, address: &str) -> io::Result<TcpStream> {
    let stream = inside(namespace, || TcpStream::connect_timeout(&address.parse().unwrap(), TIMEOUT))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Over IPv4, always from the same port. An unanswered SYN fails with `EINPROGRESS`.
fn connect_from_fixed_port(namespace: &Path, address: &str) -> nix::Result<TcpStream> {
    let client = TcpStream::from(inside(namespace, || socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None))?);
    client.set_read_timeout(Some(TIMEOUT)).and(client.set_write_timeout(Some(TIMEOUT))).unwrap();
    bind(client.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, 5000))?;
    nix::sys::socket::connect(client.as_raw_fd(), &address.parse::<SockaddrIn>().unwrap())?;
    Ok(client)
}

/// The name of the task that answers, and the client's address as it saw it; `own` if that is the client's real address.
fn request(mut stream: TcpStream) -> anyhow::Result<String> {
    stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (name, seen) = answer.lines().last().and_then(|line| line.split_once(' ')).ok_or_else(|| anyhow::anyhow!("{answer:?}"))?;
    let seen = seen.trim_matches(['[', ']']).parse::<IpAddr>()?.to_canonical();
    Ok(if seen == stream.local_addr()?.ip() { format!("{name}<own") } else { format!("{name}<{seen}") })
}

/// The distinct answers to many requests, none of which may fail.
fn answers(namespace: &Path, address: &str) -> anyhow::Result<String> {
    let found: anyhow::Result<BTreeSet<String>> = (0..REQUESTS).map(|_| request(connect(namespace, address)?)).collect();
    Ok(Vec::from_iter(found?).join(" "))
}

#[track_caller]
fn wait_for_answers(namespace: &Path, address: &str, expected: &str) {
    eventually(&format!("{address} answers `{expected}`"), || {
        let found = answers(namespace, address)?;
        ensure!(found == expected, "it answers `{found}`");
        Ok(())
    });
}

#[track_caller]
fn wait_for_refusal(namespace: &Path, address: &str) {
    eventually(&format!("{address} refuses"), || {
        let result = connect(namespace, address).map_err(|error| error.kind());
        ensure!(matches!(result, Err(io::ErrorKind::ConnectionRefused)), "{result:?}");
        Ok(())
    });
}

/// Checks that a datagram to `address` reaches `server` with its source address, and that the reply comes back.
#[track_caller]
fn assert_udp_round_trip(namespace: &Path, address: &str, server: &UdpSocket) {
    let address: SocketAddr = address.parse().unwrap();
    let client = inside(namespace, || UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })).unwrap();
    client.connect(address).unwrap();
    [&client, server].into_iter().for_each(|socket| socket.set_read_timeout(Some(TIMEOUT)).unwrap());
    client.send(b"ping").unwrap();
    let (_, peer) = server.recv_from(&mut [0; 8]).unwrap();
    assert_eq!(peer.ip().to_canonical(), client.local_addr().unwrap().ip());
    server.send_to(b"pong!", peer).unwrap();
    assert_eq!(client.recv(&mut [0; 8]).unwrap(), 5);
}

#[test]
fn a_node_without_a_task_forwards_clients_encrypted_and_with_their_address() {
    let Some(cluster) = cluster(2) else { return };
    let (outside, capture) = (outside(&cluster), cluster.lab.capture().unwrap());
    create_web(&cluster, "--network app -p 8080:80 -p 8080:53/udp");
    wait_for_answers(&outside, H1, "h2<own");
    for (client, address, expected) in [
        (&outside, "[fd00:99::11]:8080", "h2<own"),
        (&host(&cluster, "h1"), "127.0.0.1:8080", "h2<169.254.213.1"),
        (&host(&cluster, "h1"), "[::1]:8080", "h2<169.254.213.1"),
    ] {
        assert_eq!(request(connect(client, address).unwrap()).unwrap(), expected, "{address}");
    }
    let server = inside(&container(&cluster, "h2"), || UdpSocket::bind("[::]:53")).unwrap();
    for address in [H1, "[fd00:99::11]:8080"] {
        assert_udp_round_trip(&outside, address, &server);
    }
    let frames = capture.stop().unwrap().frames;
    for text in [&b"/cgi-bin/who"[..], b"pong!"] {
        let clear = frames.iter().filter(|frame| frame.bytes.windows(text.len()).any(|window| window == text));
        assert_eq!(clear.map(|frame| frame.port.as_str()).collect::<BTreeSet<_>>(), ["h1"].into(), "only the client's own leg is readable");
    }
    assert_eq!(answers(&outside, "10.99.0.12:8080").unwrap(), "h2<own");
}

#[test]
fn a_waiting_client_is_disconnected_when_its_port_or_its_service_is_removed() {
    let Some(cluster) = cluster(2) else { return };
    let (outside, h1) = (outside(&cluster), cluster.rconctl("h1"));
    create_web(&cluster, "--network app -p 8080:80 -p 8081:81 -p 8082:82");
    let nodes = ["10.99.0.11", "[fd00:99::11]", "10.99.0.12"];
    let firewall = "add table inet wall; add chain inet wall input { type filter hook input priority 0; }; \
                    add chain inet wall output { type filter hook output priority 0; }; \
                    add rule inet wall output tcp sport 8080-8082 ct state new,invalid drop";
    let nft = |script: &str| cluster.lab.run("h1", &["nft", script]).unwrap().success().unwrap();
    nft(firewall);
    for (port, change) in [(81, "service update --no-resolve-image --publish-rm 81 web"), (82, "service rm web")] {
        nodes.iter().for_each(|node| wait_for_answers(&outside, &format!("{node}:8080"), "h2<own"));
        // It outlives the task, so only the node can end its connections.
        let _server = inside(&container(&cluster, "h2"), || TcpListener::bind(("::", port))).unwrap();
        let clients = nodes.map(|node| connect(&outside, &format!("{node}:80{port}")).unwrap());
        let fixed = connect_from_fixed_port(&outside, &format!("10.99.0.11:80{port}")).unwrap();
        nft(&format!("add rule inet wall input tcp dport 80{port} ct state new,invalid drop"));
        h1.run(&Vec::from_iter(change.split(' '))).unwrap();
        for mut client in clients.into_iter().chain([fixed]) {
            eventually("the client is reset", || {
                let read = client.read(&mut [0]).map_err(|error| error.kind());
                ensure!(read == Err(io::ErrorKind::ConnectionReset), "{client:?}: {read:?}");
                Ok(())
            });
        }
    }
    let again = connect_from_fixed_port(&outside, "10.99.0.11:8082");
    assert_eq!(again.unwrap_err(), Errno::EINPROGRESS, "the firewall still drops new connections");
}

#[test]
fn a_service_without_a_network_is_published_and_the_mesh_goes_with_it() {
    let Some(cluster) = cluster(2) else { return };
    let (outside, h1) = (outside(&cluster), cluster.rconctl("h1"));
    create_web(&cluster, "-p 8080:80 -p 127.0.0.1:8081:80");
    wait_for_answers(&outside, H1, "h2<own");
    assert_eq!(answers(&outside, "[fd00:99::11]:8080").unwrap(), "h2<169.254.213.1", "IPv6 goes through the relay");
    assert_eq!(answers(&host(&cluster, "h1"), "127.0.0.1:8081").unwrap(), "h2<169.254.213.1");
    wait_for_refusal(&outside, "10.99.0.11:8081");
    let taken = h1.fail(&["run", "--rm", "-p", "8080:80", IMAGE, "true"]).unwrap();
    assert!(taken.contains("port 8080/tcp is published by a service"), "{taken}");

    h1.run(&["service", "rm", "web"]).unwrap();
    wait_for_refusal(&outside, H1);
    eventually("h1 leaves the mesh and releases the port", || {
        let links = cluster.lab.run("h1", &["nsenter", "--net=/run/rcond/netns/rcon-overlay", "ip", "link"])?.success()?;
        ensure!(!links.contains("rcb1:"), "{links}");
        Ok(inside(&host(&cluster, "h1"), || TcpListener::bind(H1))?)
    });
}

#[test]
fn a_port_that_is_taken_on_one_node_is_reported_and_published_once_it_is_free() {
    let Some(cluster) = cluster(2) else { return };
    let (outside, h1) = (outside(&cluster), cluster.rconctl("h1"));
    let warnings = || h1.run(&["info", "--format", "{{json .Warnings}}"]);
    let other_server = inside(&host(&cluster, "h1"), || TcpListener::bind("0.0.0.0:8080")).unwrap();
    create_web(&cluster, "-p 8080:80");
    wait_for_answers(&outside, "10.99.0.12:8080", "h2<own");
    eventually("h1 reports the port", || {
        let warnings = warnings()?;
        ensure!(warnings.contains("could not publish port 8080/tcp of a service"), "{warnings}");
        Ok(())
    });
    let client = connect(&outside, H1).unwrap();
    other_server.set_nonblocking(true).unwrap();
    assert_eq!(eventually("the other server gets its client", || Ok(other_server.accept()?)).1, client.local_addr().unwrap());

    drop((client, other_server));
    wait_for_answers(&outside, H1, "h2<own");
    assert!(!warnings().unwrap().contains("8080"));
}

#[test]
fn a_wait_for_a_service_names_the_node_on_which_its_port_is_taken() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    let other_server = inside(&host(&cluster, "h2"), || TcpListener::bind("0.0.0.0:8080")).unwrap();
    let warnings = |line: &str| {
        let finished = h1.finish(&Vec::from_iter(line.split(' '))).unwrap();
        assert!(finished.status.success(), "{}", finished.stderr);
        finished.stderr
    };
    let create = |name: &str, port: u16| {
        let flags = "--no-resolve-image --init --constraint node.hostname==h2 --update-monitor 1s";
        warnings(&format!("service create {flags} --name {name} -p {port}:80 {IMAGE} httpd -f"))
    };
    let taken = create("web", 8080);
    assert!(taken.contains("node h2 does not publish port 8080/tcp") && taken.contains("hint: free the port"), "{taken}");
    assert!(!taken.contains("node h1"), "{taken}");
    assert!(!create("other", 80).contains("does not publish"));

    drop(other_server);
    eventually("h2 publishes the port", || {
        let said = warnings("service scale web=1");
        ensure!(!said.contains("does not publish"), "{said}");
        Ok(())
    });
}

/// Starts a container on h1 in `app`, and returns its namespace and the IPv4 and IPv6 address of port 80 at the VIP.
fn start_client(cluster: &Cluster) -> (PathBuf, [String; 2]) {
    let h1 = cluster.rconctl("h1");
    h1.run(&["run", "-d", "--name", "client", "--network", "app", IMAGE, "sleep", "1000"]).unwrap();
    let service = h1.object(&["service", "inspect", "web"]).unwrap();
    let vips = service["Endpoint"]["VirtualIPs"].as_array().unwrap().iter().map(|vip| vip["Addr"].as_str().unwrap());
    let vips = vips.map(|vip| SocketAddr::new(vip.split('/').next().unwrap().parse().unwrap(), 80).to_string());
    (container(cluster, "h1"), vips.collect::<Vec<_>>().try_into().unwrap())
}

#[test]
fn vips_and_the_mesh_work_without_daemons_and_keep_connections_across_their_restart() {
    let Some(cluster) = cluster(2) else { return };
    create_web(&cluster, "--network app -p 8080:80 -p 7007:7");
    let (client, [vip_v4, vip_v6]) = start_client(&cluster);
    let paths = [(outside(&cluster), H1), (client.clone(), &vip_v4), (client.clone(), &vip_v6)];
    paths.iter().for_each(|(namespace, address)| wait_for_answers(namespace, address, "h2<own"));
    let listener = inside(&container(&cluster, "h2"), || TcpListener::bind("[::]:7")).unwrap();
    thread::spawn(move || {
        listener.incoming().flatten().for_each(|stream| drop(thread::spawn(move || io::copy(&mut &stream, &mut &stream))))
    });
    let open = [connect(&paths[0].0, "10.99.0.11:7007").unwrap(), connect(&client, &vip_v4.replace(":80", ":7")).unwrap()];
    let assert_all_work = |when: &str| {
        for (namespace, address) in &paths {
            assert_eq!(answers(namespace, address).unwrap(), "h2<own", "{address} {when}");
        }
        for mut stream in &open {
            stream.write_all(b"x").and_then(|()| stream.read_exact(&mut [0])).unwrap_or_else(|error| panic!("{error} {when}"));
        }
    };
    for host in ["h1", "h2"] {
        cluster.lab.kill(host, None).unwrap();
    }
    assert_all_work("without daemons");
    cluster.lab.start("h2").unwrap();
    assert_all_work("without a manager");
    cluster.lab.start("h1").unwrap();
    // A container starts only after its host has reconciled its network.
    for host in ["h1", "h2"] {
        cluster.rconctl(host).run(&["run", "--rm", IMAGE, "true"]).unwrap();
    }
    assert_all_work("after the restart");
}

#[test]
fn a_host_that_loses_power_gets_no_more_clients() {
    let Some(cluster) = cluster(3) else { return };
    create_web(&cluster, "--network app -p 8080:80");
    let (client, [vip, _]) = start_client(&cluster);
    let paths = [(outside(&cluster), H1), (outside(&cluster), "10.99.0.12:8080"), (client, &vip)];
    paths.iter().for_each(|(namespace, address)| wait_for_answers(namespace, address, "h2<own h3<own"));
    cluster.lab.off("h3").unwrap();
    paths.iter().for_each(|(namespace, address)| wait_for_answers(namespace, address, "h2<own"));
}

#[test]
fn a_node_whose_daemon_is_down_gets_no_new_clients_and_keeps_its_connections() {
    let Some(cluster) = cluster(3) else { return };
    create_web(&cluster, "--network app -p 8080:80");
    let (client, [vip, _]) = start_client(&cluster);
    let paths = [(outside(&cluster), H1), (client, &vip)];
    paths.iter().for_each(|(namespace, address)| wait_for_answers(namespace, address, "h2<own h3<own"));
    let open = paths.each_ref().map(|(namespace, address)| Vec::from_iter((0..REQUESTS).map(|_| connect(namespace, address).unwrap())));
    cluster.lab.kill("h3", None).unwrap();
    paths.iter().for_each(|(namespace, address)| wait_for_answers(namespace, address, "h2<own"));
    for connections in open {
        let found: BTreeSet<String> = connections.into_iter().map(|stream| request(stream).unwrap()).collect();
        assert_eq!(Vec::from_iter(found), ["h2<own", "h3<own"]);
    }
}

#[test]
fn the_doctor_follows_a_vip_to_the_tasks_and_says_when_none_is_serving() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    create_web(&cluster, "--network app");
    let (client, [vip, _]) = start_client(&cluster);
    wait_for_answers(&client, &vip, "h2<own");
    let report = h1.run(&["network", "doctor", "client", "web"]).unwrap();
    assert!(report.contains("`client` reaches service `web`") && report.contains("web."), "{report}");

    let unhealthy = "service create -d --no-resolve-image --name sick --network app --health-cmd false --health-interval 1h \
                     --stop-grace-period 1ms";
    h1.run(&unhealthy.split(' ').chain([IMAGE, "sleep", "1000"]).collect::<Vec<_>>()).unwrap();
    eventually("the doctor finds no serving task", || {
        let report = h1.finish(&["network", "doctor", "client", "sick"])?;
        ensure!(!report.status.success() && report.stdout.contains("reaches no task through the name of service `sick`"), "{report:?}");
        Ok(())
    });
}

#[test]
fn the_doctor_follows_a_published_port_through_the_mesh_and_names_the_broken_part() {
    let Some(cluster) = cluster(2) else { return };
    let expect = |node: &str, code: &str, words: &str| {
        eventually(&format!("the verdict from {node} is `{code}`"), || {
            let report = cluster.rconctl("h1").finish(&["network", "doctor", "--format", "json", node, "web"])?;
            let paths: Vec<serde_json::Value> = serde_json::from_str(&report.stdout)?;
            let fits = |path: &serde_json::Value| path["Code"] == code && path["Verdict"].as_str().is_some_and(|text| text.contains(words));
            ensure!(paths.iter().any(fits), "{}", report.stdout);
            Ok(())
        });
    };
    let nft = |host: &str, script: &str| cluster.lab.run(host, &["nft", script]).unwrap().success().unwrap();
    create_web(&cluster, "-p 8080:80 -p 8081:81");
    expect("h1", "ok", "port 8080/tcp of node h1 reaches the tasks of service `web`");
    expect("h2", "ok", "port 8080/tcp of node h2 reaches");
    expect("h1", "not-listening", "port 8081/tcp of node h1 does not reach all tasks of service `web`: a task on node h2");

    nft("fabric", "table bridge cut { chain c { type filter hook forward priority 0; tcp dport 8080 drop; }; }");
    expect("h1", "unreachable", "node h2 cannot connect to the published port");
    nft("fabric", "add rule bridge cut c meta l4proto . th dport { udp . 2377, udp . 51821, tcp . 51821 } drop");
    // If the block lasts, a node turns to relays, and the verdict is then about them.
    eventually("the doctor blames the path to h2", || {
        let report = cluster.rconctl("h1").finish(&["network", "doctor", "--format", "json", "h1", "web"])?.stdout;
        let needs_relay = cluster.rconctl("h1").line("node inspect --format {{.Status.NeedsRelay}} h1 h2")?.contains("true");
        let fits = |path: &serde_json::Value| {
            (path["Code"] == "path" || (needs_relay && path["Code"] == "no-path"))
                && path["Verdict"].as_str().is_some_and(|text| text.contains("node h2 does not answer through the mesh"))
        };
        ensure!(serde_json::from_str::<Vec<serde_json::Value>>(&report)?.iter().any(fits), "{report}");
        Ok(())
    });
}
