//! Garbage on every port and socket of a host: answered or dropped, and nobody on it is worse off.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{ErrorKind, Read, Write},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream, UdpSocket},
    os::{
        fd::AsRawFd,
        unix::{fs::FileTypeExt, net::UnixStream},
    },
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use anyhow::ensure;
use nix::sched::{CloneFlags, setns};
use rand::prelude::*;
use rcon_lab::{Daemon, HostOptions, HostStatus, process};
use rcon_tests::{Cluster, IMAGE, eventually, history::seed, machine_can};

/// Datagrams to each port, from each sender.
const DATAGRAMS: usize = 2_000;
/// Connections to each socket, one for each kind of [`greeting`] and more.
const CONNECTIONS: usize = 12;
/// When a server has to have hung up on whoever talks nonsense; ours take ten seconds at most.
const PATIENCE: Duration = Duration::from_secs(20);
/// Ports that other nodes reach: plain and encrypted overlays.
const UDP_PORTS: [u16; 2] = [4789, 2377];
const CONTROL_PORT: u16 = 2377;

#[test]
fn garbage_on_every_port_and_socket_harms_nothing() {
    if !machine_can() {
        return;
    }
    let seed = seed();
    println!("seed {seed} (RCON_SEED)");
    // The third host is a stranger.
    let stranger = HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), HostOptions::default(), stranger]);
    cluster.init();
    cluster.join("h2", "worker");
    let networks = [("plain", &["--opt", "encrypted=false"][..]), ("sealed", &["--opt", "encrypted"][..])];
    for (host, name) in [("h1", "client"), ("h2", "web")] {
        cluster.import_image(host);
        for (network, options) in networks {
            if host == "h1" {
                let line = [&["network", "create", "--driver", "overlay", "--attachable"], options, &[network]].concat();
                cluster.rconctl("h1").run(&line).unwrap();
            }
            let name = format!("{name}-{network}");
            cluster.rconctl(host).run(&["run", "-d", "--name", &name, "--network", network, IMAGE, "httpd", "-f", "-h", "/www"]).unwrap();
        }
    }
    everything_works(&cluster);
    let hosts = cluster.lab.status().unwrap().hosts;
    let before = [&hosts[0], &hosts[1]].map(processes);

    thread::scope(|scope| {
        for (number, sender) in hosts.iter().enumerate() {
            for target in hosts.iter().take(2).filter(|target| target.name != sender.name) {
                let random = StdRng::seed_from_u64(seed.wrapping_add(number as u64));
                scope.spawn(|| over_the_fabric(sender, target.address, random));
            }
        }
        for host in hosts.iter().take(2) {
            for socket in sockets(host) {
                scope.spawn(move || at_the_socket(&socket, StdRng::seed_from_u64(seed)));
            }
        }
    });

    everything_works(&cluster);
    assert_eq!([&hosts[0], &hosts[1]].map(processes), before, "nobody was started again");
    for host in ["h1", "h2"] {
        let log = fs::read_to_string(cluster.lab.daemon_log(host)).unwrap();
        assert!(!log.contains("panicked"), "{log}");
    }
}

/// The cluster answers, and containers reach each other by name on both networks.
fn everything_works(cluster: &Cluster) {
    for network in ["plain", "sealed"] {
        eventually("the page is read", || {
            let page =
                cluster.rconctl("h1").run(&["exec", &format!("client-{network}"), "wget", "-qO-", &format!("http://web-{network}/")])?;
            ensure!(page.contains("a page"), "{page}");
            Ok(())
        });
    }
    eventually("both nodes are ready", || {
        let nodes = cluster.rconctl("h1").nodes()?;
        ensure!(nodes.len() == 2 && nodes.iter().all(|node| node.status == "Ready"), "{nodes:?}");
        Ok(())
    });
}

/// Everything of ours that runs on the host, by number and name.
fn processes(host: &HostStatus) -> BTreeSet<(i32, String)> {
    let running = process::in_pid_namespace_of(host.pid.unwrap()).unwrap();
    running.iter().map(|one| (one.pid, one.title())).filter(|(_, title)| title.starts_with("rcon")).collect()
}

fn over_the_fabric(sender: &HostStatus, target: Ipv4Addr, mut random: StdRng) {
    setns(File::open(sender.netns.as_ref().unwrap()).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
    for number in 0..DATAGRAMS {
        for port in UDP_PORTS {
            // Refusals of earlier ones are told here, and mean nothing.
            let _ = socket.send_to(&datagram(number, &mut random), (target, port));
        }
    }
    thread::scope(|scope| {
        for number in 0..CONNECTIONS {
            let noise = greeting(number, &mut random);
            let network = File::open(sender.netns.as_ref().unwrap()).unwrap();
            scope.spawn(move || {
                setns(network, CloneFlags::CLONE_NEWNET).unwrap();
                let mut stream = TcpStream::connect(SocketAddr::from((target, CONTROL_PORT))).unwrap();
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                talk_nonsense(&mut stream, &noise, &format!("{target}:{CONTROL_PORT}"));
            });
        }
    });
}

fn at_the_socket(path: &Path, mut random: StdRng) {
    // Through a descriptor of the directory: the whole path is longer than an address may be.
    let directory = File::open(path.parent().unwrap()).unwrap();
    let short = format!("/proc/self/fd/{}/{}", directory.as_raw_fd(), path.file_name().unwrap().to_str().unwrap());
    for number in 0..CONNECTIONS {
        let mut stream = match UnixStream::connect(&short) {
            // The OCI runtime leaves sockets behind on which it has waited for its own next command.
            Err(error) if error.kind() == ErrorKind::ConnectionRefused && path.components().any(|part| part.as_os_str() == "oci") => return,
            connected => connected.unwrap_or_else(|error| panic!("{}: {error}", path.display())),
        };
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let noise = greeting(number, &mut random);
        // Some hang up half way, so that nobody has to wait for their rest.
        let _ = (number % 2 == 0).then(|| stream.write_all(&noise).and_then(|()| stream.shutdown(Shutdown::Write)));
        talk_nonsense(&mut stream, if number % 2 == 0 { b"" } else { &noise }, &path.display().to_string());
    }
}

/// Says it, and waits until the other side has hung up, whatever it answers.
fn talk_nonsense(stream: &mut (impl Read + Write), noise: &[u8], whom: &str) {
    // It may have hung up in the middle.
    let _ = stream.write_all(noise);
    let mut answer = [0; 4096];
    loop {
        match stream.read(&mut answer) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("{whom} still listens to {:02x?}", &noise[..noise.len().min(32)]),
            Err(_) => return,
        }
    }
}

/// Every unix socket that the host's daemon and its helpers serve.
fn sockets(host: &HostStatus) -> Vec<PathBuf> {
    let mut directories = vec![host.socket.as_ref().unwrap().parent().unwrap().to_owned()];
    let mut found = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).unwrap().flatten() {
            let kind = entry.file_type().unwrap();
            if kind.is_dir() {
                directories.push(entry.path());
            } else if kind.is_socket() {
                found.push(entry.path());
            }
        }
    }
    let names: Vec<String> = found.iter().map(|path| path.file_name().unwrap().to_string_lossy().into_owned()).collect();
    assert!(["rcond.sock", "tunnel.sock", "dns.sock"].iter().all(|name| names.iter().any(|found| found == name)), "{names:?}");
    assert!(names.len() >= 5, "two of shims, too: {names:?}");
    found
}

fn noise(length: usize, random: &mut StdRng) -> Vec<u8> {
    let mut bytes = vec![0; length];
    random.fill_bytes(&mut bytes);
    bytes
}

/// Pure noise, or noise that begins as a packet of WireGuard or VXLAN would, in a length that it may have.
fn datagram(number: usize, random: &mut StdRng) -> Vec<u8> {
    let length = [random.random_range(0..1400), 148, 92, 64, 32, 128][number % 6];
    let mut bytes = noise(length, random);
    match number % 6 {
        kind @ 1..=4 => bytes[..4].copy_from_slice(&[u8::try_from(kind).unwrap(), 0, 0, 0]),
        5 => bytes[..8].copy_from_slice(&[8, 0, 0, 0, 0, 16, 0, 0]),
        _ => {}
    }
    bytes
}

/// Pure noise, or the beginning of something that one of the servers speaks, and then noise.
fn greeting(number: usize, random: &mut StdRng) -> Vec<u8> {
    let beginning: &[u8] = match number % 6 {
        0 => b"",
        1 => b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        2 => b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        3 => b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        4 => b"\x00\x00\x00\x10{\"version\":1,",
        _ => b"\x00\x00\x00\x08\x00{\"requ\"",
    };
    [beginning, &noise(2_000, random), b"\n"].concat()
}
