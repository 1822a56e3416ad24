//! `rconctl network doctor`: each link of the chain between two containers is broken on purpose, and named.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};
use serde_json::Value;

/// What the doctor says on h1.
fn examine(cluster: &Cluster, words: &[&str]) -> anyhow::Result<Value> {
    let finished = cluster.rconctl("h1").finish(&[&["network", "doctor", "--format", "json"], words].concat())?;
    ensure!(!finished.stdout.is_empty(), "{}: {}", finished.line, finished.stderr);
    let pairs: Vec<Value> = serde_json::from_str(&finished.stdout)?;
    let well = pairs.iter().all(|pair| pair["Code"] == "ok");
    ensure!(finished.status.success() == well, "{}: {}", finished.status, finished.stdout);
    let worst = pairs.iter().find(|pair| pair["Code"] != "ok").or(pairs.first());
    Ok(worst.cloned().unwrap_or_default())
}

/// Waits until the doctor comes to this verdict, whose words must be in what he says.
#[track_caller]
fn expect(cluster: &Cluster, words: &[&str], code: &str, said: &str) {
    eventually(&format!("the verdict on {words:?} is `{code}`"), || {
        let pair = examine(cluster, words)?;
        ensure!(pair["Code"] == code && format!("{} {}", pair["Verdict"], pair["Hint"]).contains(said), "{pair:#}");
        Ok(())
    });
}

/// The same while WireGuard's port is blocked. If that lasts, a node turns to relays, and the verdict is then about them.
#[track_caller]
fn expect_while_blocked(cluster: &Cluster, words: &[&str], code: &str, said: &str) {
    eventually(&format!("the verdict on {words:?} is `{code}`"), || {
        let pair = examine(cluster, words)?;
        let needs_relay = cluster.rconctl("h1").line("node inspect --format {{.Status.NeedsRelay}} h1 h2")?.contains("true");
        let is_expected = pair["Code"] == code && format!("{} {}", pair["Verdict"], pair["Hint"]).contains(said);
        ensure!(is_expected || (needs_relay && pair["Code"] == "no-path"), "{pair:#}");
        Ok(())
    });
}

/// A command in the network of a container, as its root might run it.
fn inside(cluster: &Cluster, host: &str, container: &str, command: &str) {
    let id = cluster.rconctl(host).object(&["inspect", container]).unwrap()["Id"].as_str().unwrap().to_owned();
    let namespace = format!("--net=/run/rcond/netns/{id}");
    cluster
        .lab
        .run(host, &[&["nsenter", namespace.as_str()][..], &command.split(' ').collect::<Vec<_>>()].concat())
        .unwrap()
        .success()
        .unwrap();
}

/// A firewall in the network of a container.
fn forbid(cluster: &Cluster, host: &str, container: &str, hook: &str, rule: &str) {
    let chain = format!("add chain inet own c {{ type filter hook {hook} priority 0; }}");
    for line in ["add table inet own", &chain, &format!("add rule inet own c {rule}")] {
        inside(cluster, host, container, &format!("nft {line}"));
    }
}

/// Drops frames between the hosts.
fn cut(cluster: &Cluster, rule: &str) {
    let script = format!(
        "add table bridge cut; add chain bridge cut c {{ type filter hook forward priority 0; }}; add rule bridge cut c {rule} drop"
    );
    cluster.lab.run("fabric", &["nft", &script]).unwrap().success().unwrap();
}

fn mend(cluster: &Cluster) {
    cluster.lab.run("fabric", &["nft", "delete table bridge cut"]).unwrap().success().unwrap();
}

fn start(cluster: &Cluster, host: &str, name: &str, network: &str) {
    cluster.rconctl(host).run(&["run", "-d", "--name", name, "--network", network, IMAGE, "sleep", "10000"]).unwrap();
}

#[test]
fn the_doctor_names_each_broken_link_between_two_hosts() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    for (network, options) in [("sealed", &["--opt", "encrypted", "--ipv6"][..]), ("other", &["--opt", "encrypted=false"])] {
        let line = [&["network", "create", "--driver", "overlay", "--attachable"], options, &[network]].concat();
        cluster.rconctl("h1").run(&line).unwrap();
    }
    start(&cluster, "h1", "web", "sealed");
    start(&cluster, "h2", "db", "sealed");
    start(&cluster, "h2", "alone", "other");
    for words in [&["web", "db"][..], &["db", "web"], &["h1", "h2"], &["sealed"]] {
        expect(&cluster, words, "ok", "reach each other");
    }
    expect(&cluster, &["web", "alone"], "no-common-network", "network connect");
    expect(&cluster, &["h1", "alone"], "unprobed", "h1 has no other container on a network of it");
    expect(&cluster, &["alone", "h1"], "ok", "`alone` reaches h1");

    eventually("what was changed by hand is told", || {
        // The kernel announces no change of a setting like this, so rcond does not repair it before the doctor looks.
        let overlay = ["nsenter", "--net=/run/rcond/netns/rcon-overlay", "sysctl", "-w", "net.ipv4.conf.all.arp_ignore=0"];
        cluster.lab.run("h2", &overlay)?.success()?;
        let pair = examine(&cluster, &["web", "db"])?;
        let verdict = pair["Verdict"].as_str().unwrap_or_default();
        ensure!(pair["Code"] == "kernel" && verdict.contains("the kernel state of node h2") && verdict.contains("arp_ignore"), "{pair:#}");
        Ok(())
    });
    expect(&cluster, &["web", "db"], "ok", "");

    forbid(&cluster, "h2", "db", "input", "meta l4proto udp counter drop");
    expect(&cluster, &["web", "db"], "firewall", "node h2 dropped");
    inside(&cluster, "h2", "db", "nft delete table inet own");
    forbid(&cluster, "h2", "db", "input", "ip6 nexthdr udp drop");
    expect(&cluster, &["web", "db"], "path", "over IPv6; IPv4 works");
    inside(&cluster, "h2", "db", "nft delete table inet own");
    forbid(&cluster, "h1", "web", "output", "ip daddr 127.0.0.11 drop");
    expect(&cluster, &["web", "db"], "name", "cannot resolve `db`");
    inside(&cluster, "h1", "web", "nft delete table inet own");
    expect(&cluster, &["web", "db"], "ok", "");

    for host in ["h1", "h2"] {
        // A veth passes a GSO batch of small datagrams as one large packet, which the rule would drop.
        cluster.lab.run(host, &["ethtool", "-K", "eth0", "tx-udp-segmentation", "off"]).unwrap().success().unwrap();
    }
    cut(&cluster, "udp dport 2377 ip length > 1300");
    expect(&cluster, &["web", "db"], "mtu", "is below the MTU of their interfaces");
    mend(&cluster);
    cut(&cluster, "meta l4proto { tcp, udp } th dport 51821");
    cut(&cluster, "iifname h2 udp dport 2377");
    expect_while_blocked(&cluster, &["web", "db"], "path", "nothing that `db` sends arrives at `web`");
    for host in ["h1", "h2"] {
        // Whoever comes back has no session with anybody.
        cluster.lab.kill(host, Some("rcond tunnel")).unwrap();
    }
    expect_while_blocked(&cluster, &["web", "db"], "no-handshake", "UDP port 2377");
    let joined = cluster.rconctl("h1").finish(&["run", "--rm", "--network", "sealed", IMAGE, "true"]).unwrap();
    assert!(joined.stderr.contains("no WireGuard handshake yet with h2"), "{joined:?}");
    mend(&cluster);
    expect(&cluster, &["web", "db"], "ok", "");

    start(&cluster, "h1", "here", "other");
    expect(&cluster, &["here", "alone"], "ok", "reach each other");
    let between_nodes = cluster.rconctl("h1").finish(&["network", "doctor", "h1", "h2"]).unwrap().stdout;
    assert!(between_nodes.contains("`sealed`") && between_nodes.contains("`other`"), "{between_nodes}");
    let loss = "udp dport 4789 ip length 150-159 numgen inc mod 3 0";
    cut(&cluster, loss);
    expect(&cluster, &["here", "alone"], "loss", "of 10 packets from node");
    mend(&cluster);
    // A card that spoils what it should only add checksums to.
    for host in ["h1", "h2"] {
        cluster.lab.run(host, &["ethtool", "-K", "eth0", "tx", "off"]).unwrap().success().unwrap();
    }
    let spoil = "add table bridge cut; add chain bridge cut c { type filter hook forward priority 0; }; add rule bridge cut c udp dport 4789 @th,960,8 set 0xee";
    cluster.lab.run("fabric", &["nft", spoil]).unwrap().success().unwrap();
    expect(&cluster, &["here", "alone"], "checksum", "arrive corrupted");
    mend(&cluster);
    expect(&cluster, &["here", "alone"], "ok", "");

    cut(&cluster, "iifname h2 tcp dport 2377");
    expect(&cluster, &["web", "db"], "stale", "node h2 reaches no manager");
    mend(&cluster);
    cluster.lab.freeze("h2").unwrap();
    expect(&cluster, &["web", "db"], "node-silent", "node h2 does not answer");
    expect(&cluster, &["sealed"], "node-silent", "node h2 does not answer");
    cluster.lab.thaw("h2").unwrap();
    expect(&cluster, &["web", "db"], "ok", "");
}

/// Runs the commands in the doctor's hint on h1.
fn follow_hint(cluster: &Cluster, words: &[&str]) {
    let pair = examine(cluster, words).unwrap();
    let commands: Vec<&str> = pair["Hint"].as_str().unwrap().split('`').filter_map(|part| part.strip_prefix("rconctl ")).collect();
    assert!(!commands.is_empty(), "{pair:#}");
    for command in commands {
        cluster.rconctl("h1").line(command).unwrap();
    }
}

#[test]
fn the_doctor_takes_slots_and_services_and_its_remedies_work() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    for (name, host) in [("app", "h1"), ("api", "h2"), ("near", "h1")] {
        let flags = format!("--name {name} --constraint node.hostname=={host} --stop-grace-period 1ms --update-monitor 100ms");
        h1.line(&format!("service create --detach --no-resolve-image {flags} {IMAGE} sleep 10000")).unwrap();
    }
    ["app", "api", "near"].into_iter().for_each(|service| drop(h1.wait_for_tasks(service, 1)));

    for client in ["app", "app.1", "app.h1"] {
        expect(&cluster, &[client, "api"], "no-common-network", "service update --network-add");
    }
    expect(&cluster, &["app", "near"], "name", "the default bridge, which has no DNS names");
    follow_hint(&cluster, &["app.1", "api"]);
    expect(&cluster, &["app", "api"], "ok", "reaches service `api`");
    expect(&cluster, &["api.1", "app.1"], "ok", "reach each other on network `app-net`");
    follow_hint(&cluster, &["near", "api"]);
    expect(&cluster, &["near", "api"], "ok", "reaches service `api`");

    ["one", "two"].into_iter().for_each(|name| start(&cluster, "h1", name, "bridge"));
    expect(&cluster, &["one", "two"], "ok", "it has no DNS names: `two` does not resolve");
    follow_hint(&cluster, &["one", "two"]);
    assert_eq!(examine(&cluster, &["one", "two"]).unwrap()["Verdict"], "`one` and `two` reach each other on network `one-net`");
}

#[test]
fn the_doctor_examines_networks_of_one_host_and_the_way_out() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    for (network, options) in [("open", &[][..]), ("closed", &["--opt", "icc=false"]), ("inner", &["--internal"])] {
        h1.run(&[&["network", "create"], options, &[network]].concat()).unwrap();
        for container in ["a", "b"] {
            start(&cluster, "h1", &format!("{container}-{network}"), network);
        }
    }
    expect(&cluster, &["a-open", "b-open"], "ok", "reach each other on network `open`");
    expect(&cluster, &["inner"], "ok", "");
    expect(&cluster, &["a-closed", "b-closed"], "policy", "icc=false");
    expect(&cluster, &["a-open", "198.51.100.1"], "ok", "reaches 198.51.100.1");
    expect(&cluster, &["a-inner", "198.51.100.1"], "no-way-out", "network connect");
    expect(&cluster, &["a-open", "198.51.100.1:9"], "unreachable", "refused");
    start(&cluster, "h1", "single", "bridge");
    expect(&cluster, &["h1", "single"], "ok", "node h1 reaches `single`");
    expect(&cluster, &["single", "h1"], "ok", "`single` reaches h1");
    inside(&cluster, "h1", "single", "ip route del default");
    expect(&cluster, &["single", "198.51.100.1"], "own-settings", "the route 0.0.0.0/0");
    inside(&cluster, "h1", "b-open", "ip -4 addr flush dev eth0");
    expect(&cluster, &["a-open", "b-open"], "own-settings", "was removed from eth0");
    inside(&cluster, "h1", "single", "ip link set eth0 down");
    expect(&cluster, &["h1", "single"], "unreachable", "node h1 does not reach `single`");
    h1.run(&["stop", "--time", "0", "b-open"]).unwrap();
    let stopped = h1.fail(&["network", "doctor", "a-open", "b-open"]).unwrap();
    assert!(stopped.contains("container `b-open` is not running") && stopped.contains("rconctl start b-open"), "{stopped}");
    let nobody = h1.fail(&["network", "doctor", "a-open", "nobody"]).unwrap();
    assert!(nobody.contains("`nobody`"), "{nobody}");
}
