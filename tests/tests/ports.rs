//! Published ports end to end: asked for as with Docker, reached by real clients, and whose they are when somebody else wants them.

use std::{
    fs::File,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use nix::sched::{CloneFlags, setns};
use rcon_lab::HostOptions;
use rcon_tests::{Cluster, IMAGE, Programs, Rconctl, eventually, machine_can};

/// A web server that tells who asks.
const WHO: &str = r#"mkdir -p /www/cgi-bin; printf '#!/bin/sh\necho; echo $REMOTE_ADDR\n' > /www/cgi-bin/who; chmod +x /www/cgi-bin/who; exec httpd -f -h /www"#;

const PATIENCE: Duration = Duration::from_secs(5);

/// Two hosts, the image on the first, and a network of both families.
fn cluster() -> Cluster {
    cluster_of(vec![HostOptions::default(); 2])
}

fn cluster_of(hosts: Vec<HostOptions>) -> Cluster {
    let cluster = Cluster::hosts_with(hosts);
    cluster.init();
    cluster.join("h2", "worker");
    cluster.import_image("h1");
    cluster.rconctl("h1").run(&["network", "create", "--driver", "overlay", "--attachable", "--ipv6", "backend"]).unwrap();
    cluster
}

fn publish(rconctl: Rconctl<'_>, name: &str, flags: &[&str]) {
    let line = [&["run", "-d", "--name", name, "--network", "backend"], flags, &[IMAGE, "sh", "-c", WHO]].concat();
    rconctl.run(&line).unwrap();
}

/// As whom a process of a host is seen by the server at `place`.
fn seen(cluster: &Cluster, host: &str, place: &str) -> anyhow::Result<String> {
    let status = cluster.lab.status()?.hosts.into_iter().find(|status| status.name == host);
    let namespace = File::open(status.and_then(|status| status.netns).context("the host is off")?)?;
    let place: SocketAddr = place.parse()?;
    let ask = move || -> anyhow::Result<String> {
        setns(namespace, CloneFlags::CLONE_NEWNET)?;
        let mut stream = TcpStream::connect_timeout(&place, PATIENCE)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(address(&answer))
    };
    let asked = std::thread::spawn(ask).join().unwrap_or_else(|_| bail!("the asking thread panicked"));
    asked.with_context(|| format!("{host} asks {place}"))
}

/// The last word of an answer, as a plain address.
fn address(answer: &str) -> String {
    answer.split_whitespace().last().unwrap_or_default().trim_matches(['[', ']']).trim_start_matches("::ffff:").to_owned()
}

/// Asks from the other host, from the host itself by each of its addresses, and from a container beside the server.
fn reached_from_everywhere(cluster: &Cluster, port: &str) {
    for (host, address, expected) in [
        ("h2", "10.99.0.11", "10.99.0.12"),
        ("h2", "[fd00:99::11]", "fd00:99::12"),
        ("h1", "10.99.0.11", "10.99.0.11"),
        ("h1", "127.0.0.1", "169.254.213.1"),
        ("h1", "[::1]", "169.254.213.1"),
    ] {
        let place = format!("{address}:{port}");
        eventually(&format!("{host} reaches {place}"), || {
            let seen = seen(cluster, host, &place)?;
            ensure!(seen == expected, "it is seen as {seen}");
            Ok(())
        });
    }
    for address in ["10.99.0.11", "[fd00:99::11]"] {
        let url = format!("http://{address}:{port}/cgi-bin/who");
        let answer = cluster.rconctl("h1").run(&["exec", "client", "wget", "-qO-", &url]).unwrap();
        assert!(["169.254.213.1", "fd72:636f:6e00::1"].contains(&self::address(&answer).as_str()), "{answer}");
    }
}

#[test]
fn a_published_port_is_reached_from_everywhere_also_while_the_daemon_is_away() {
    if !machine_can() {
        return;
    }
    let cluster = cluster();
    let h1 = cluster.rconctl("h1");
    h1.run(&["run", "-d", "--name", "client", "--network", "backend", IMAGE, "sleep", "1000"]).unwrap();
    publish(h1, "web", &["-p", "8080:80", "-p", "80"]);
    reached_from_everywhere(&cluster, "8080");
    let ports = h1.run(&["port", "web"]).unwrap();
    let lines: Vec<&str> = ports.lines().collect();
    let any = lines.iter().find_map(|line| line.strip_prefix("80/tcp -> 0.0.0.0:").filter(|port| *port != "8080")).unwrap();
    assert!(lines.len() == 4 && lines.contains(&"80/tcp -> [::]:8080"), "{ports}");

    cluster.lab.kill("h1", None).unwrap();
    for (host, place) in [("h2", "10.99.0.11:8080"), ("h2", "[fd00:99::11]:8080"), ("h1", "127.0.0.1:8080"), ("h1", "[::1]:8080")] {
        seen(&cluster, host, place).unwrap();
    }
    cluster.lab.start("h1").unwrap();
    assert_eq!(h1.run(&["port", "web"]).unwrap(), ports, "a port that was chosen stays while its container runs");
    reached_from_everywhere(&cluster, any);

    // Killed, the relay is back by itself.
    cluster.lab.kill("h1", Some("rcond relay")).unwrap();
    eventually("the loopback of IPv6 answers again", || seen(&cluster, "h1", "[::1]:8080"));
    h1.run(&["stop", "-t", "0", "web"]).unwrap();
    eventually("the port is closed", || {
        ensure!(seen(&cluster, "h2", "10.99.0.11:8080").is_err());
        Ok(())
    });
}

/// Which programs the processes beside the daemon run.
const HELPERS: &str = r#"
    for one in /proc/[0-9]*; do
        case $(tr '\0' ' ' < $one/cmdline) in rcond\ dns\ *|rcond\ relay\ *|rcond\ tunnel\ *) readlink $one/exe ;; esac
    done
"#;

#[test]
fn an_upgraded_daemon_has_upgraded_helpers_and_no_port_is_lost() {
    if !machine_can() {
        return;
    }
    let programs = Programs::tested();
    let cluster = cluster_of(vec![programs.host(), HostOptions::default()]);
    let h1 = cluster.rconctl("h1");
    publish(h1, "web", &["-p", "8080:80"]);
    eventually("the relay serves", || seen(&cluster, "h1", "[::1]:8080"));
    cluster.import_image("h2");
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", "sealed"]).unwrap();
    for (host, name) in [("h1", "one"), ("h2", "other")] {
        cluster.rconctl(host).run(&["run", "-d", "--name", name, "--network", "sealed", IMAGE, "sleep", "1000"]).unwrap();
    }
    let talk = || h1.run(&["exec", "one", "ping", "-c", "1", "-W", "1", "other"]);
    eventually("the encrypted network carries", talk);
    let shell = |script: &str| cluster.lab.run("h1", &["sh", "-c", script]).unwrap().stdout;
    programs.upgrade(&cluster, "h1");
    eventually("the helpers run the new program", || {
        seen(&cluster, "h1", "[::1]:8080")?;
        let helpers = shell(HELPERS);
        ensure!(helpers.lines().count() == 3 && helpers.lines().all(|program| program.ends_with("/rcond")), "they run {helpers}");
        Ok(())
    });
    h1.run(&["exec", "web", "nslookup", "web"]).unwrap();
    eventually("the encrypted network carries on", talk);
}

#[test]
fn a_port_that_is_taken_is_an_error_that_names_who_has_it() {
    if !machine_can() {
        return;
    }
    let cluster = cluster();
    let h1 = cluster.rconctl("h1");
    publish(h1, "web", &["-p", "8080:80"]);
    let run = |port: &str| ["run", "--rm", "--network", "backend", "-p", port, IMAGE, "true"].map(str::to_owned);
    let fail = |port: &str| h1.fail(&run(port).each_ref().map(String::as_str)).unwrap();
    let complaint = fail("127.0.0.1:8080:80");
    assert!(complaint.contains("port 127.0.0.1:8080/tcp is published by container `web`") && complaint.contains("hint:"), "{complaint}");
    let serve = |place: &str| cluster.lab.run("h1", &["sh", "-c", &format!("busybox httpd -p {place} > /dev/null 2>&1")]);
    serve("10.99.0.11:8081").unwrap().success().unwrap();
    let complaint = fail("8081:80");
    assert!(complaint.contains("port 8081/tcp is in use by `busybox` (process "), "{complaint}");
    let complaint = fail("192.0.2.77:80:80");
    assert!(complaint.contains("192.0.2.77:80/tcp") && complaint.contains("hint:"), "{complaint}");
    assert_eq!(h1.rows(&["ps", "--all"]).unwrap().len(), 1, "nothing is left of them");
    // Nobody else gets a published port, and one that was given back is free at once.
    assert!(!serve("8080").unwrap().status.success());
    h1.run(&["rm", "--force", "web"]).unwrap();
    publish(h1, "next", &["-p", "8080:80"]);
    h1.run(&["rm", "--force", "next"]).unwrap();
    eventually("the host may have it", || Ok(serve("8080")?.success()?));
}

#[test]
fn ports_are_shown_as_in_docker() {
    if !machine_can() {
        return;
    }
    let cluster = cluster();
    let h1 = cluster.rconctl("h1");
    publish(h1, "web", &["-p", "127.0.0.1:8000-8001:80-81", "-p", "5300:53/udp", "--expose", "443"]);
    let row = &h1.rows(&["ps"]).unwrap()[0];
    assert_eq!(row["Ports"], "443/tcp, 0.0.0.0:5300->53/udp, [::]:5300->53/udp, 127.0.0.1:8000->80/tcp, 127.0.0.1:8001->81/tcp");
    assert_eq!(h1.run(&["port", "web", "80"]).unwrap(), "127.0.0.1:8000");
    assert!(h1.fail(&["port", "web", "443/tcp"]).unwrap().contains("no public port '443/tcp' published for web"));
    let web = h1.object(&["container", "inspect", "web"]).unwrap();
    assert_eq!(web["NetworkSettings"]["Ports"]["80/tcp"][0]["HostPort"], "8000", "{web}");
    assert_eq!(web["HostConfig"]["PortBindings"]["53/udp"][0]["HostPort"], "5300", "{web}");
    assert!(web["Config"]["ExposedPorts"]["443/tcp"].is_object(), "{web}");

    publish(h1, "all", &["-P", "--expose", "80"]);
    let place = h1.run(&["port", "all", "80"]).unwrap();
    let port = place.lines().find_map(|line| line.strip_prefix("0.0.0.0:")).unwrap();
    eventually("it is reached there", || seen(&cluster, "h2", &format!("10.99.0.11:{port}")));
    let lost = h1.finish(&["run", "--rm", "--network", "none", "-p", "80", IMAGE, "true"]).unwrap();
    assert!(lost.status.success() && lost.stderr.contains("ports are unreachable"), "{lost:?}");
    h1.create_lan();
    let lost = h1.finish(&["run", "--rm", "--network", "lan", "-p", "80", IMAGE, "true"]).unwrap();
    assert!(lost.status.success() && lost.stderr.contains("have no effect: on the macvlan network `lan`"), "{lost:?}");
}

/// Seconds for which the kernel remembers a silent connection with this port, by the table of a network namespace of h1.
fn remembered(cluster: &Cluster, namespace: &[&str], port: &str) -> anyhow::Result<u32> {
    let table = cluster.lab.run("h1", &[namespace, &["cat", "/proc/thread-self/net/nf_conntrack"]].concat())?.success()?;
    let line = table.lines().find(|line| line.contains("ESTABLISHED") && line.contains(&format!("{port} ")));
    let line = line.with_context(|| format!("no connection with {port}: {table}"))?;
    Ok(line.split_ascii_whitespace().nth(4).context("no time")?.parse()?)
}

#[test]
fn an_idle_connection_through_a_published_port_is_remembered_for_days() {
    if !machine_can() {
        return;
    }
    let cluster = cluster();
    publish(cluster.rconctl("h1"), "web", &["-p", "8080:80"]);
    let mut idle = cluster.lab.command("h2", "bash").unwrap();
    let mut idle = idle.args(["-c", "until exec 3<>/dev/tcp/10.99.0.11/8080; do sleep 0.1; done; exec sleep 100"]).spawn().unwrap();
    let inside = ["nsenter", "--net=/run/rcond/netns/rcon-overlay"];
    for (namespace, port) in [(&[][..], "dport=8080"), (&inside, "sport=80")] {
        eventually(&format!("the connection with {port} outlives a long silence"), || {
            let seconds = remembered(&cluster, namespace, port)?;
            ensure!(seconds > 24 * 3600, "only {seconds} s");
            Ok(())
        });
    }
    idle.kill().unwrap();
    idle.wait().unwrap();
}
