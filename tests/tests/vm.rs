//! A cluster of both kinds of hosts: with the machine's kernel, and with Debian's in a virtual machine.

mod apparmor;
mod encryption;
mod nat;
mod policy;
mod shop;
mod standby;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use anyhow::ensure;
use rcon_lab::capture::Ports;
use rcon_lab::{Binaries, Daemon, HostOptions, Machine, VirtualMachine, debian};
use rcon_tests::{Cluster, IMAGE, eventually_within, machine_can};

/// What takes a second on a host takes ten in software, and more while others use the processors.
const PATIENCE: Duration = Duration::from_secs(180);

/// The overlays' namespace.
const OVERLAYS: &str = "--net=/run/rcond/netns/rcon-overlay";

/// What a test needs to boot virtual machines: a host that can, and that nobody else does so meanwhile, since each takes a processor.
fn turn() -> Option<MutexGuard<'static, ()>> {
    static TURN: Mutex<()> = Mutex::new(());
    let can = machine_can() && VirtualMachine::is_available();
    can.then(|| TURN.lock().unwrap_or_else(PoisonError::into_inner))
}

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn the_kernels_wireguard_and_our_own_carry_one_encrypted_network() {
    let Some(_turn) = turn() else { return };
    let machine = HostOptions { machine: Machine::Virtual(VirtualMachine::default()), ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), machine]);
    let capture = cluster.lab.capture().unwrap();
    cluster.init();
    cluster.join("h2", "worker");
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--ipv6", "--opt", "encrypted", "sealed"]).unwrap();
    for host in ["h1", "h2"] {
        cluster.import_image(host);
    }
    for (server, client) in [("h1", "h2"), ("h2", "h1")] {
        let run = |host, name, words: &[&str]| {
            let line = [&["run", "-d", "--name", name, "--network", "sealed", IMAGE], words].concat();
            // What a quick host does in time, a slow one has by the next try.
            eventually_within(PATIENCE, &format!("{name} runs on {host}"), || {
                cluster.rconctl(host).run(&["rm", "--force", name])?;
                cluster.rconctl(host).run(&line)
            });
        };
        run(server, "web", &["httpd", "-f", "-h", "/www"]);
        run(client, "client", &["sleep", "1000"]);
        reads_the_page(&cluster, client);
        both_show_their_session(&cluster);
        if server == "h1" {
            cluster.rconctl(server).run(&["rm", "--force", "web"]).unwrap();
            cluster.rconctl(client).run(&["rm", "--force", "client"]).unwrap();
        }
    }
    nothing_is_made_anew(&cluster);
    a_stream_outlives_new_keys(&cluster);
    the_kernel_fails_closed(&cluster);
    let recording = capture.stop().unwrap();
    let verdict = recording.judge(Ports::default());
    assert!(verdict.is_clean() && recording.find(b"a page").is_none(), "{verdict}: {:?}", verdict.offences);
    a_port_that_is_taken_is_named(&cluster);
}

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn the_routing_mesh_and_vips_work_between_kernel_and_userspace_wireguard() {
    let Some(_turn) = turn() else { return };
    let machine = HostOptions { machine: Machine::Virtual(VirtualMachine::default()), ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), machine]);
    let capture = cluster.lab.capture().unwrap();
    cluster.init();
    cluster.join("h2", "worker");
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "--ipv6", "--opt", "encrypted", "sealed"]).unwrap();
    for (host, port) in [("h1", 8081), ("h2", 8082)] {
        cluster.import_image(host);
        let flags = format!("service create -d --no-resolve-image --name on-{host} --network sealed");
        let flags = format!("{flags} --constraint node.hostname=={host} -p {port}:80");
        h1.run(&flags.split(' ').chain([IMAGE, "httpd", "-f", "-h", "/www"]).collect::<Vec<_>>()).unwrap();
    }
    let reads = |host: &str, command: &str| {
        eventually_within(PATIENCE, &format!("`{command}` on {host} reads the page"), || {
            let page = cluster.lab.run(host, &["sh", "-c", command])?.success()?;
            ensure!(page.contains("a page"), "{page}");
            Ok(())
        });
    };
    for (host, other, port, number) in [("h1", "h2", 8082, 11), ("h2", "h1", 8081, 12)] {
        for address in [format!("10.99.0.{number}"), format!("[fd00:99::{number}]")] {
            reads(host, &format!("rconctl run --rm --network host {IMAGE} timeout 20 wget -qO- http://{address}:{port}/"));
        }
        reads(host, &format!("rconctl exec $(rconctl ps --quiet) timeout 20 wget -qO- http://on-{other}/"));
    }
    let recording = capture.stop().unwrap();
    let verdict = recording.judge(Ports::default());
    assert!(verdict.is_clean() && recording.find(b"a page").is_none(), "{verdict}: {:?}", verdict.offences);
}

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn a_network_on_a_vlan_sends_frames_with_its_tag() {
    let Some(_turn) = turn() else { return };
    let machine = HostOptions { machine: Machine::Virtual(VirtualMachine::default()), ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), machine]);
    cluster.import_image("h2");
    let h2 = cluster.rconctl("h2");
    h2.run(&["network", "create", "--driver", "macvlan", "--subnet", "10.90.0.0/24", "-o", "parent=eth0.90", "tagged"]).unwrap();
    // Its questions for a neighbour that nobody is reach everybody on the wire.
    h2.run(&["run", "-d", "--name", "caller", "--network", "tagged", IMAGE, "ping", "10.90.0.99"]).unwrap();
    // Only ARP, because the kernel also sends IPv6 multicast reports on a new link.
    let seen = cluster.lab.run("h1", &["timeout", "120", "tcpdump", "-i", "eth0", "-e", "-n", "-c", "2", "vlan 90 and arp"]).unwrap();
    let seen = seen.success().unwrap();
    assert!(seen.contains("vlan 90") && seen.contains("who-has 10.90.0.99 tell 10.90.0.2"), "{seen}");
    h2.run(&["rm", "--force", "caller"]).unwrap();
    h2.run(&["network", "rm", "tagged"]).unwrap();
    cluster.lab.run("h2", &["sh", "-c", "! ip link show eth0.90"]).unwrap().success().unwrap();
}

#[test]
#[ignore = "boots two virtual machines in software; `./dev test --only vm` runs it"]
fn every_step_of_the_demo_holds_on_debians_and_a_host_of_the_other_kind() {
    let Some(_turn) = turn() else { return };
    let program = Binaries::find().unwrap().program("xtask");
    let output =
        Command::new(&program).args(["vms", "--lab", &format!("demo-{}", std::process::id()), "demo", "--check"]).output().unwrap();
    let (told, complaints) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    println!("{told}{complaints}");
    assert!(output.status.success() && told.lines().count() >= 16, "{told}{complaints}");
    assert!((1..).zip(told.lines()).all(|(number, step)| step.starts_with(&format!("ok {number} "))), "{told}");
}

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn a_port_of_sctp_leads_to_its_container_and_is_not_taken_from_anybody() {
    let Some(_turn) = turn() else { return };
    let cluster = Cluster::hosts_with(vec![HostOptions { machine: Machine::Virtual(VirtualMachine::default()), ..HostOptions::default() }]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    // Every Debian has Perl, and it knows sockets of any protocol: 132 is SCTP.
    let perl = |script: &str| format!("perl -MSocket -e 'socket S, AF_INET, SOCK_STREAM, 132 or die $!; {script}'");
    let shell = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap();
    let serve = perl(
        "bind S, sockaddr_in(9000, INADDR_ANY) and listen S, 1 or die $!; fork and exit; \
         close STDOUT; close STDERR; syswrite C, q(hello) while accept C, S",
    );
    shell(&serve);
    let taken = h1.fail(&["run", "--rm", "-p", "9000:9000/sctp", IMAGE, "true"]).unwrap();
    assert!(taken.contains("`perl`"), "{taken}");
    let id = h1.run(&["run", "-d", "-p", "9001:9000/sctp", IMAGE, "sleep", "10000"]).unwrap();
    shell(&format!("nsenter --net=/run/rcond/netns/{id} {serve}"));
    assert_eq!(shell(&perl("connect S, sockaddr_in(9001, inet_aton(q(10.99.0.11))) or die $!; sysread S, $_, 5; print")), "hello");
}

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn under_systemd_containers_are_confined_by_apparmor_and_stopped_before_a_shutdown() {
    let Some(_turn) = turn() else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = debian::package(&Binaries::find().unwrap(), env!("CARGO_PKG_VERSION"), directory.path()).unwrap();
    let (daemon, machine) = (Daemon::Package { file, settings: String::new() }, Machine::Virtual(VirtualMachine::default()));
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, machine, ..HostOptions::default() }]);
    cluster.import_image("h1");
    let shell = |line: &str| cluster.lab.run_within("h1", &["sh", "-ec", line], PATIENCE).unwrap().success().unwrap().trim().to_owned();

    // It takes longer to stop than the unit's TimeoutStopSec, and notes whether its network is still there.
    let server = "trap \"sleep 35; ip route > /routes; exit 0\" USR1; while :; do sleep 1000 & wait; done";
    let flags = "--stop-signal USR1 --stop-timeout 300 --restart on-failure --cap-add SYS_ADMIN";
    shell(&format!("rconctl run -d --name db {flags} --device-write-bps /dev/vda:100m {IMAGE} sh -c '{server}'"));
    apparmor_confines_db(&shell);
    assert!(shell("rconctl exec db cat /sys/fs/cgroup/io.max").contains("wbps=104857600"));

    let pid = shell("rconctl inspect -f '{{.State.Pid}}' db");
    assert_eq!(shell("systemctl restart rcond; rconctl inspect -f '{{.State.Pid}}' db"), pid, "a restart of the daemon stops nothing");
    shell("rconctl exec db test ! -e /routes; systemctl --no-block halt");
    eventually_within(PATIENCE, "the host has halted", || {
        ensure!(String::from_utf8_lossy(&std::fs::read(cluster.lab.directory().join("h1/console.log"))?).contains("System halted"));
        Ok(())
    });
    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    let routes = eventually_within(PATIENCE, "it runs again", || cluster.rconctl("h1").run(&["exec", "db", "cat", "/routes"]));
    assert!(routes.contains("default via"), "{routes}");
}

fn apparmor_confines_db(shell: &dyn Fn(&str) -> String) {
    let inside = "cat /proc/1/attr/current /proc/self/attr/current; mount -t tmpfs tmpfs /tmp 2>/dev/null || echo refused; \
                  sleep 1000 & kill $! && echo signalled";
    assert_eq!(shell(&format!("rconctl exec db sh -c '{inside}'")), "rcon-default (enforce)\nrcon-default (enforce)\nrefused\nsignalled");
    assert_eq!(shell("rconctl inspect -f '{{.AppArmorProfile}}' db"), "rcon-default");
    let profile = |flags: &str| shell(&format!("rconctl run --rm --network none {flags} {IMAGE} cat /proc/self/attr/current"));
    assert_eq!(profile("--security-opt apparmor=unconfined"), "unconfined");
    shell("printf rcon-default > /sys/kernel/security/apparmor/.remove");
    assert_eq!(profile("--security-opt no-new-privileges"), "rcon-default (enforce)", "a profile that was unloaded is loaded again");
    let built =
        shell(&format!("cd $(mktemp -d); printf 'FROM {IMAGE}\nRUN cat /proc/self/attr/current' > Dockerfile; rconctl build . 2>&1"));
    assert!(built.contains("rcon-default (enforce)"), "{built}");
}

/// What `wg` says of the encrypted networks of a host: our own process is asked on h1, the kernel on h2.
fn wg(cluster: &Cluster, host: &str, what: &str) -> anyhow::Result<String> {
    let place: &[&str] = if host == "h2" { &["nsenter", OVERLAYS] } else { &[] };
    Ok(cluster.lab.run(host, &[place, &["wg", "show", "rcw0", what][..]].concat())?.success()?)
}

fn reads_the_page(cluster: &Cluster, host: &str) {
    eventually_within(PATIENCE, &format!("the client on {host} reads the page"), || {
        let page = cluster.rconctl(host).run(&["exec", "client", "timeout", "20", "wget", "-qO-", "http://web/"])?;
        ensure!(page.contains("a page"), "{page}");
        Ok(())
    });
}

/// With no daemon on h2 to mend anything, its container keeps saying what the capture is searched for.
fn the_kernel_fails_closed(cluster: &Cluster) {
    let web = format!("--net=/run/rcond/netns/{}", cluster.rconctl("h2").run(&["inspect", "--format", "{{.Id}}", "web"]).unwrap());
    let client = cluster.rconctl("h1").object(&["inspect", "client"]).unwrap();
    let client = client["NetworkSettings"]["Networks"]["sealed"]["IPAddress"].as_str().unwrap();
    // "a page", as ping fills its packets.
    let ping = ["nsenter", &web, "ping", "-c", "3", "-W", "2", "-p", "612070616765", client];
    let is_answered = || cluster.lab.run("h2", &ping).unwrap().status.success();
    let shell = |line: &str| cluster.lab.run("h2", &["nsenter", OVERLAYS, "sh", "-c", line]).unwrap().success().unwrap();
    // The first makes the client a container that h1 may not speak for.
    for damage in ["nft flush set inet rcon residents_v4", "wg genkey | wg set rcw0 private-key /dev/stdin", "ip link delete rcw0"] {
        cluster.lab.kill("h2", None).unwrap();
        assert!(is_answered(), "the network needs no daemon");
        shell(damage);
        assert!(!is_answered(), "after `{damage}`");
        assert!(!damage.starts_with("nft") || !shell("nft list counter inet rcon impostors").contains("packets 0 "));
        cluster.lab.start("h2").unwrap();
        reads_the_page(cluster, "h1");
    }
}

fn a_port_that_is_taken_is_named(cluster: &Cluster) {
    let hold = "socket(S, PF_INET, SOCK_DGRAM, 0) && bind(S, sockaddr_in(51900, INADDR_ANY)) or die $!; fork and exit; close STDOUT; close STDERR; sleep";
    cluster.lab.run("h2", &["perl", "-MSocket", "-e", hold]).unwrap().success().unwrap();
    cluster.rconctl("h1").run(&["swarm", "update", "--encrypted-port", "51900"]).unwrap();
    eventually_within(PATIENCE, "h2 says what is in its way", || {
        let problems = cluster.rconctl("h2").object(&["network", "inspect", "sealed"])?["Host"]["Problems"].to_string();
        ensure!(problems.contains("another program is using"), "{problems}");
        Ok(())
    });
    cluster.rconctl("h1").run(&["swarm", "update", "--encrypted-port", "2377"]).unwrap();
    reads_the_page(cluster, "h1");
}

fn both_show_their_session(cluster: &Cluster) {
    for host in ["h1", "h2"] {
        let sessions = wg(cluster, host, "latest-handshakes").unwrap();
        assert!(sessions.split_ascii_whitespace().nth(1).is_some_and(|time| time != "0"), "{host}: {sessions}");
    }
}

fn nothing_is_made_anew(cluster: &Cluster) {
    let device = || cluster.lab.run("h2", &["nsenter", OVERLAYS, "ip", "-o", "link", "show", "rcw0"]).unwrap().success().unwrap();
    let before = device();
    cluster.rconctl("h2").run(&["run", "--rm", "--network", "sealed", IMAGE, "true"]).unwrap();
    assert_eq!(device(), before);
}

/// The kernel drops its sessions with its key; a TCP connection sends again what was lost.
fn a_stream_outlives_new_keys(cluster: &Cluster) {
    let client = "(printf 'GET /cgi-bin/ticks HTTP/1.0\\r\\n\\r\\n'; sleep 100000) | nc web 80";
    let mut command = cluster.lab.command("h1", "rconctl").unwrap();
    let mut stream = command.args(["exec", "client", "sh", "-c", client]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let (tick, ticks) = mpsc::channel();
    let output = BufReader::new(stream.stdout.take().unwrap());
    std::thread::spawn(move || output.lines().map_while(Result::ok).filter(|line| line == "tick").try_for_each(|line| tick.send(line)));
    let listen = |what: &str| (0..20).for_each(|_| drop(ticks.recv_timeout(PATIENCE).expect(what)));
    listen("the stream begins");
    let keys = || ["h1", "h2"].map(|host| wg(cluster, host, "public-key").unwrap());
    let before = keys();
    cluster.rconctl("h1").run(&["swarm", "rotate-keys"]).unwrap();
    eventually_within(PATIENCE, "both hosts have new keys, and have shaken hands with them", || {
        let now = keys();
        ensure!(now.iter().zip(&before).all(|(now, before)| now != before), "{before:?} {now:?}");
        for (host, other) in [("h1", &now[1]), ("h2", &now[0])] {
            let sessions = wg(cluster, host, "latest-handshakes")?;
            ensure!(sessions.contains(&**other) && !sessions.ends_with("\t0"), "{host}: {sessions}");
        }
        Ok(())
    });
    // What was on its way is past now.
    ticks.try_iter().for_each(drop);
    listen("the stream goes on");
    assert!(stream.try_wait().unwrap().is_none(), "it is the same connection");
    stream.kill().unwrap();
    stream.wait().unwrap();
}
