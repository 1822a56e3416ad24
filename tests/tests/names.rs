//! Names as containers look them up: those of other containers, also while nobody is there to tell of changes, and those that only the
//! host's own resolvers know.

use std::{
    fs::File,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use nix::sched::{CloneFlags, setns};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// Where containers ask.
const RESOLVER: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 0, 11), 53);
/// For one answer.
const PATIENCE: Duration = Duration::from_secs(10);
/// What only the resolvers of the host know.
const PRINTER: [u8; 4] = [192, 0, 2, 77];

/// A host with its containers, each of which does nothing.
fn host(containers: &[(&str, &[&str])]) -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::hosts(1))?;
    cluster.import_image("h1");
    cluster.rconctl("h1").run(&["network", "create", "front"]).unwrap();
    for (name, flags) in containers {
        cluster.rconctl("h1").run(&[&["run", "-d", "--name", name], *flags, &[IMAGE, "sleep", "1000"]].concat()).unwrap();
    }
    Some(cluster)
}

/// The network of a container, or of the host itself, as the machine sees it.
fn network_of(cluster: &Cluster, container: Option<&str>) -> PathBuf {
    let init = cluster.lab.status().unwrap().hosts[0].pid.unwrap();
    let pid = container.map(|name| cluster.rconctl("h1").run(&["inspect", "--format", "{{.State.Pid}}", name]).unwrap());
    format!("/proc/{init}/root/proc/{}/ns/net", pid.as_deref().unwrap_or("1")).into()
}

fn enter(network: &PathBuf) {
    setns(File::open(network).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
}

/// A question for the addresses of a name (RFC 1035 section 4.1).
fn question(name: &str, number: u16) -> Vec<u8> {
    let mut message = [&number.to_be_bytes()[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0]].concat();
    for label in name.split('.') {
        message.push(label.len() as u8);
        message.extend(label.as_bytes());
    }
    message.extend([0, 0, 1, 0, 1]);
    message
}

/// The address in an answer that has nothing after it; `None`: the name is not known.
fn address_in(answer: &[u8]) -> Option<Ipv4Addr> {
    (answer[7] > 0).then(|| answer.last_chunk::<4>().copied().unwrap_or_default().into())
}

/// Asks from a network, once.
fn look_up(network: &PathBuf, name: &str) -> anyhow::Result<Ipv4Addr> {
    let ask = || {
        enter(network);
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect(RESOLVER)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.send(&question(name, 7))?;
        let mut answer = [0; 512];
        let length = socket.recv(&mut answer).context("no answer")?;
        address_in(&answer[..length]).with_context(|| format!("`{name}` is not known"))
    };
    thread::scope(|scope| scope.spawn(ask).join().unwrap_or_else(|_| bail!("the asking thread panicked")))
}

#[test]
fn names_are_found_while_the_daemon_is_away_and_those_of_ended_containers_are_gone_at_once() {
    let Some(cluster) = host(&[("one", &["--network", "front"]), ("two", &["--network", "front", "--hostname", "vault"])]) else { return };
    let h1 = cluster.rconctl("h1");
    let one = network_of(&cluster, Some("one"));
    let address = h1.run(&["inspect", "--format", "{{.NetworkSettings.Networks.front.IPAddress}}", "two"]).unwrap();
    let names = ["two", "vault", "two.front"];
    let all_found = || names.iter().all(|name| look_up(&one, name).is_ok_and(|found| found.to_string() == address));
    assert!(all_found());
    let told = h1.run(&["inspect", "--format", "{{.NetworkSettings.Networks.front.DNSNames}}", "two"]).unwrap();
    assert!(told.starts_with("[two ") && told.ends_with(" vault]"), "{told}");
    cluster.lab.kill("h1", None).unwrap();
    assert!(all_found());
    cluster.lab.start("h1").unwrap();
    h1.run(&["stop", "-t", "0", "two"]).unwrap();
    for name in names {
        assert!(look_up(&one, name).is_err(), "{name}");
    }
}

/// Answers every question at an address of the host, until `stop`.
pub(crate) fn serve(network: &PathBuf, address: SocketAddr, stop: &AtomicBool) {
    enter(network);
    let socket = UdpSocket::bind(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let mut message = [0; 512];
    while !stop.load(Ordering::Relaxed) {
        let Ok((length, from)) = socket.recv_from(&mut message) else { continue };
        // Its name, its type and its class.
        let end = 12 + message[12..length].iter().position(|byte| *byte == 0).unwrap() + 5;
        let answer = [&message[..2], &[0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0], &message[12..end], &[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4]];
        socket.send_to(&[&answer.concat()[..], &PRINTER].concat(), from).unwrap();
    }
}

#[test]
fn the_hosts_resolvers_answer_containers_also_on_its_loopback_or_by_ipv6_alone() {
    let Some(cluster) = host(&[]) else { return };
    let h1 = cluster.rconctl("h1");
    let own = network_of(&cluster, None);
    let file = cluster.lab.directory().join("resolv.conf");
    std::fs::write(&file, "").unwrap();
    let bind = format!("mount --bind {} /etc/resolv.conf", file.display());
    cluster.lab.run("h1", &["sh", "-c", &bind]).unwrap().success().unwrap();
    // systemd-resolved's, one that has IPv6 alone, and one that a container reaches by itself.
    for (number, address) in ["127.0.0.53:53", "[fd00:99::11]:53", "10.99.0.11:53"].into_iter().enumerate() {
        let address: SocketAddr = address.parse().unwrap();
        std::fs::write(&file, format!("nameserver {}\n", address.ip())).unwrap();
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| serve(&own, address, &stop));
            let found = eventually("a container finds the printer", || {
                // The default bridge has IPv4 alone.
                let found = ["bridge", "front"].map(|network| {
                    let name = format!("{network}{number}");
                    h1.run(&["run", "--rm", "--name", &name, "--network", network, IMAGE, "nslookup", "printer.example.com"])
                });
                ensure!(found.iter().flatten().count() == 2, "{found:?}");
                Ok(found.map(Result::unwrap_or_default))
            });
            stop.store(true, Ordering::Relaxed);
            for found in found {
                assert!(found.contains("192.0.2.77"), "{address}: {found}");
            }
        });
    }
}

#[test]
fn a_thousand_names_a_second_are_found_while_another_container_asks_without_end() {
    let Some(cluster) = host(&[("quiet", &["--network", "front"]), ("loud", &["--network", "front"])]) else { return };
    let [quiet, loud] = ["quiet", "loud"].map(|name| network_of(&cluster, Some(name)));
    let stop = AtomicBool::new(false);
    let open = |network: &PathBuf| {
        enter(network);
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
        socket.connect(RESOLVER).unwrap();
        socket
    };
    let flood = || {
        let socket = open(&loud);
        socket.set_nonblocking(true).unwrap();
        let (mut sent, mut answer) = (0_u64, [0; 512]);
        while !stop.load(Ordering::Relaxed) {
            sent += u64::from(socket.send(&question("quiet", 1)).is_ok());
            let _ = socket.recv(&mut answer);
        }
        sent
    };
    const QUESTIONS: u16 = 2000;
    let ask = || {
        let socket = open(&quiet);
        nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::RcvBufForce, &(8 << 20)).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(3))).unwrap();
        let receiver = socket.try_clone().unwrap();
        thread::scope(|scope| {
            let answers = scope.spawn(move || {
                let mut answer = [0; 512];
                (0..QUESTIONS)
                    .take_while(|_| receiver.recv(&mut answer).is_ok_and(|length| address_in(&answer[..length]).is_some()))
                    .count()
            });
            let begin = Instant::now();
            for number in 0..QUESTIONS {
                let due = begin + Duration::from_millis(1) * u32::from(number);
                // A pace, not a wait for something.
                #[allow(clippy::disallowed_methods)]
                thread::sleep(due.saturating_duration_since(Instant::now()));
                socket.send(&question("loud", number)).unwrap();
            }
            answers.join().unwrap()
        })
    };
    // Where the machine stalls for a second, more questions pile up than any server has room for.
    eventually("every question is answered beside a flood", || {
        stop.store(false, Ordering::Relaxed);
        let (answered, flooded) = thread::scope(|scope| {
            let flood = scope.spawn(flood);
            let answered = scope.spawn(ask).join();
            stop.store(true, Ordering::Relaxed);
            (answered.unwrap(), flood.join().unwrap())
        });
        ensure!(flooded > 10 * u64::from(QUESTIONS), "{flooded} questions are no flood");
        ensure!(answered == usize::from(QUESTIONS), "{answered} were answered");
        Ok(())
    });
}
