//! Networks of one host as a user of Docker knows them, on a host that is in no cluster.

use std::{
    collections::BTreeSet,
    fs, thread,
    time::{Duration, Instant},
};

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};
use serde_json::Value;

fn host() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::hosts(1))?;
    cluster.import_image("h1");
    Some(cluster)
}

/// Starts a web server.
fn serve(h1: Rconctl<'_>, name: &str, options: &[&str]) {
    h1.run(&[&["run", "-d", "--name", name], options, &[IMAGE, "httpd", "-f", "-h", "/www"]].concat()).unwrap();
    eventually("it listens", || h1.run(&["exec", name, "grep", "-q", ":0050 ", "/proc/net/tcp", "/proc/net/tcp6"]));
}

/// What a command in a running container prints.
fn exec(h1: Rconctl<'_>, name: &str, script: &str) -> anyhow::Result<String> {
    h1.run(&["exec", name, "sh", "-c", script])
}

fn page(h1: Rconctl<'_>, from: &str, of: &str) -> anyhow::Result<()> {
    let read = exec(h1, from, &format!("timeout 3 wget -qO- http://{of}/"))?;
    ensure!(read.contains("a page"), "{read}");
    Ok(())
}

fn place(h1: Rconctl<'_>, container: &str, network: &str) -> Value {
    h1.object(&["container", "inspect", container]).unwrap()["NetworkSettings"]["Networks"][network].clone()
}

#[test]
fn a_container_without_a_wish_is_on_the_default_bridge_and_finds_nobody_by_name() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let names = || h1.run(&["network", "ls", "--format", "{{.Name}} {{.Driver}} {{.Scope}}"]).unwrap();
    assert_eq!(names(), "bridge bridge local\nhost host local\nnone null local");
    // Who asks where it is, is told before there is any container; and that is true.
    let gateway = h1.run(&["network", "inspect", "bridge", "--format", "{{(index .IPAM.Config 0).Gateway}}"]).unwrap();
    let addresses = cluster.lab.run("h1", &["ip", "-o", "-4", "address", "show", "rcon0"]).unwrap().success().unwrap();
    assert!(addresses.contains(&format!("inet {gateway}/16")), "{gateway}: {addresses}");
    serve(h1, "web", &[]);
    serve(h1, "other", &["--hostname", "me"]);
    let web = place(h1, "web", "bridge");
    assert_eq!((&web["IPAddress"], &web["Gateway"], &web["IPPrefixLen"]), (&"172.17.0.2".into(), &"172.17.0.1".into(), &16.into()));
    page(h1, "other", "172.17.0.2").unwrap();
    exec(h1, "other", "! timeout 1 wget -qO- http://web/").unwrap();
    // Out of the host, with its address; and the host reaches the container.
    exec(h1, "web", "ping -c 1 -W 2 10.99.0.11").unwrap();
    cluster.lab.run("h1", &["busybox", "wget", "-qO-", "http://172.17.0.2/"]).unwrap().success().unwrap();
    assert_eq!(exec(h1, "other", "hostname; tail -n 1 /etc/hosts").unwrap(), "me\n172.17.0.3\tme");
    assert_eq!(names(), "bridge bridge local\nhost host local\nnone null local");
    let bridge = h1.object(&["network", "inspect", "bridge"]).unwrap();
    assert_eq!(bridge["IPAM"]["Config"][0]["Subnet"], "172.17.0.0/16");
    assert_eq!(bridge["Containers"].as_object().unwrap().len(), 2);
    // The address of one that has ended is free again.
    h1.run(&["rm", "-f", "web"]).unwrap();
    serve(h1, "next", &[]);
    assert_eq!(place(h1, "next", "bridge")["IPAddress"], "172.17.0.2");
}

#[test]
fn containers_find_each_other_by_name_and_alias_on_networks_that_people_make() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&[
        "network",
        "create",
        "--ipv6",
        "--subnet",
        "10.5.0.0/24",
        "--ip-range",
        "10.5.0.128/25",
        "--aux-address",
        "printer=10.5.0.128",
        "front",
    ])
    .unwrap();
    h1.run(&["network", "create", "--internal", "back"]).unwrap();
    serve(h1, "web", &["--network", "front:alias=www,mac=02:42:0a:05:00:99", "--network", "back"]);
    serve(h1, "db", &["--network", "back", "--network-alias", "store"]);
    let front = place(h1, "web", "front");
    assert_eq!((&front["IPAddress"], &front["MacAddress"]), (&"10.5.0.129".into(), &"02:42:0a:05:00:99".into()));
    page(h1, "web", "store").unwrap();
    page(h1, "db", "web").unwrap();
    exec(h1, "db", "! ping -c 1 -W 1 10.99.0.11").unwrap();
    exec(h1, "web", "ping -c 1 -W 2 10.99.0.11").unwrap();

    // A running container comes and goes.
    serve(h1, "late", &[]);
    exec(h1, "late", "! timeout 1 wget -qO- http://www/").unwrap();
    h1.run(&["network", "connect", "--ip", "10.5.0.9", "--alias", "tardy", "front", "late"]).unwrap();
    page(h1, "late", "www").unwrap();
    page(h1, "web", "tardy").unwrap();
    exec(h1, "web", "ping -6 -c 1 -W 2 late").unwrap();
    let taken = h1.fail(&["run", "--rm", "--network", "front", "--ip", "10.5.0.9", IMAGE, "true"]).unwrap();
    assert!(taken.contains("10.5.0.9 is in use by another container"), "{taken}");
    let used = h1.fail(&["network", "rm", "front"]).unwrap();
    assert!(used.contains("late") && used.contains("web") && used.contains("hint:"), "{used}");
    h1.run(&["network", "disconnect", "front", "late"]).unwrap();
    exec(h1, "late", "! timeout 1 wget -qO- http://www/ && ping -c 1 -W 2 10.99.0.11").unwrap();

    h1.run(&["rm", "-f", "web", "late"]).unwrap();
    h1.run(&["network", "rm", "front"]).unwrap();
    assert_eq!(h1.run(&["network", "prune", "--force"]).unwrap(), "", "a container is on `back`");
    h1.run(&["stop", "-t", "0", "db"]).unwrap();
    assert_eq!(h1.run(&["network", "prune", "--force"]).unwrap(), "", "and will be again when it starts");
    h1.run(&["rm", "db"]).unwrap();
    assert_eq!(h1.run(&["network", "prune", "--force"]).unwrap(), "Deleted Networks:\nback");
    let left = cluster.lab.run("h1", &["sh", "-c", "ls /sys/class/net"]).unwrap().success().unwrap();
    assert!(!left.contains("rcn") && !left.contains("rcp"), "{left}");
    let told =
        ["events", "--since", "1h", "--until", "0s", "--filter", "type=network", "--format", "{{.Action}} {{.Actor.Attributes.name}}"];
    let told = h1.run(&told).unwrap();
    assert!(told.starts_with("create front\ncreate back\nconnect front\nconnect back\n") && told.ends_with("destroy back"), "{told}");
}

#[test]
fn networks_and_addresses_outlive_a_daemon_that_is_killed() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "front"]).unwrap();
    for name in ["one", "two"] {
        serve(h1, name, &["--network", "front"]);
    }
    cluster.lab.kill("h1", None).unwrap();
    // What is lost while nobody looks is there again when somebody does.
    cluster
        .lab
        .run("h1", &["sh", "-c", "for link in $(ls /sys/class/net | grep ^rcn); do ip link del $link; done"])
        .unwrap()
        .success()
        .unwrap();
    cluster.lab.start("h1").unwrap();
    eventually("the containers reach each other again", || page(h1, "one", "two"));
    serve(h1, "three", &["--network", "front"]);
    let addresses = ["one", "two", "three"].map(|name| place(h1, name, "front")["IPAddress"].as_str().unwrap().to_owned());
    assert_eq!(addresses, ["172.17.0.2", "172.17.0.3", "172.17.0.4"]);
}

#[test]
fn a_container_may_use_the_network_of_the_host_or_of_another_container() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    serve(h1, "web", &["--hostname", "site"]);
    let beside =
        h1.run(&["run", "--rm", "--network", "container:web", IMAGE, "sh", "-c", "hostname; wget -qO- http://127.0.0.1/"]).unwrap();
    assert_eq!(beside, "site\na page");
    let host = h1.run(&["run", "--rm", "--network", "host", IMAGE, "sh", "-c", "hostname; ip -o addr show eth0"]).unwrap();
    assert!(host.starts_with("h1\n") && host.contains("10.99.0.11/"), "{host}");
    let setting = h1.fail(&["run", "--rm", "--network", "host", "--sysctl", "net.ipv4.ip_forward=0", IMAGE, "true"]).unwrap();
    assert!(setting.contains("would change the host's network"), "{setting}");
    h1.run(&["stop", "-t", "0", "web"]).unwrap();
    let gone = h1.fail(&["run", "--rm", "--network", "container:web", IMAGE, "true"]).unwrap();
    assert!(gone.contains("is not running") && gone.contains("rconctl start web"), "{gone}");
}

#[test]
fn flags_apply_beside_the_namespaces_of_another_container() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    serve(h1, "owner", &["--hostname", "site", "--ipc", "shareable"]);
    let shared = "run --rm --network container:owner --ipc container:owner --uts host --shm-size 1m";
    let sysctls = "--sysctl net.ipv4.ip_default_ttl=9 --sysctl kernel.msgmax=9000";
    assert_eq!(h1.line(&format!("{shared} {sysctls} {IMAGE} hostname")).unwrap(), "h1");
    assert_eq!(h1.line("exec owner cat /proc/sys/net/ipv4/ip_default_ttl /proc/sys/kernel/msgmax").unwrap(), "9\n9000");

    let body = serde_json::json!({"Image": IMAGE, "Cmd": ["true"], "HostConfig": {"IpcMode": "container:owner", "ShmSize": 1 << 20}});
    let created = rcon_tests::Docker::rcon(&cluster.lab, "h1").request("POST", "/containers/create", &body).unwrap().json();
    assert_eq!(created["Warnings"], serde_json::json!([]), "{created}");

    h1.line(&format!("create --name outside --network host {IMAGE} true")).unwrap();
    let refusal = h1.fail(&["create", "--network", "container:outside", "--sysctl", "net.ipv4.ip_default_ttl=9", IMAGE, "true"]).unwrap();
    assert!(refusal.contains("would change the host's network"), "{refusal}");

    let hosts = h1.run(&["run", "--rm", "--add-host", "one two:192.0.2.4", IMAGE, "cat", "/etc/hosts"]).unwrap();
    assert_eq!(hosts.matches("192.0.2.4").count(), 2, "{hosts}");
}

#[test]
fn a_container_starts_again_while_another_one_keeps_the_network_of_its_last_run() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.create_lan();
    for (network, name) in [("lan", "wired"), ("bridge", "web")] {
        serve(h1, name, &["--network", network]);
        h1.run(&["run", "-d", "--network", &format!("container:{name}"), IMAGE, "sleep", "1000"]).unwrap();
        serve(h1, &format!("beside-{name}"), &["--network", network]);
        let before = place(h1, name, network)["IPAddress"].clone();
        h1.run(&["restart", "-t", "0", name]).unwrap();
        assert_eq!(place(h1, name, network)["IPAddress"], before);
        eventually("it serves again", || page(h1, &format!("beside-{name}"), before.as_str().unwrap()));
    }
}

#[test]
fn a_container_that_leaves_a_network_while_it_starts_is_not_on_it() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    for network in ["front", "back"] {
        h1.run(&["network", "create", network]).unwrap();
    }
    for number in 0..5 {
        let name = format!("web{number}");
        h1.run(&["create", "--name", &name, "--network", "front", "--network", "back", IMAGE, "sleep", "1000"]).unwrap();
        thread::scope(|scope| {
            let start = scope.spawn(|| h1.run(&["start", &name]));
            h1.run(&["network", "disconnect", "front", &name]).unwrap();
            start.join().unwrap().unwrap();
        });
        assert!(place(h1, &name, "front").is_null() && place(h1, &name, "back").is_object());
        assert!(h1.run(&["exec", &name, "ip", "-o", "link"]).unwrap().lines().count() == 2);
    }
}

#[test]
fn a_name_never_means_the_network_of_somebody_else() {
    let Some(cluster) = machine_can().then(|| Cluster::hosts(2)) else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    let own = h2.run(&["network", "create", "shared"]).unwrap();
    h1.run(&["network", "create", "front"]).unwrap();
    cluster.init();
    let overlay = |name: &str| h1.finish(&["network", "create", "--driver", "overlay", "--attachable", name]).unwrap();
    let hidden = overlay("front");
    assert!(!hidden.status.success() && hidden.stderr.contains("this host has a local network named `front`"), "{hidden:?}");
    for name in ["shared", "back", &own[..3]] {
        overlay(name).success().unwrap();
    }
    assert!(h1.fail(&["network", "create", "back"]).unwrap().contains("network `back` already exists"));
    cluster.join("h2", "worker");
    cluster.import_image("h2");
    let run = |network: &str| h2.finish(&["run", "--rm", "--network", network, IMAGE, "ip", "-o", "-4", "addr", "show", "eth0"]).unwrap();
    let two = run("shared");
    assert!(!two.status.success() && two.stderr.contains("two networks `shared`") && two.stderr.contains("hint:"), "{two:?}");
    assert!(run(&own).success().unwrap().contains("inet 172."));
    // It is also how the id of this host's own network begins.
    assert!(run(&own[..3]).success().unwrap().contains("inet 10."));
    assert!(run(&own[..12]).success().unwrap().contains("inet 172."));
}

#[test]
fn files_of_names_are_as_the_flags_say() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    serve(h1, "db", &["--expose", "80", "--env", "MODE=fast"]);
    let options = [
        "--add-host",
        "printer:10.0.0.9",
        "--add-host",
        "outside=host-gateway",
        "--dns",
        "192.0.2.53",
        "--dns-search",
        "example.com",
        "--dns-option",
        "ndots:3",
    ];
    let read = |more: &[&str], script: &str| {
        h1.run(&[&["run", "--rm", "--name", "me", "--hostname", "me"], &options[..], more, &[IMAGE, "sh", "-c", script]].concat()).unwrap()
    };
    assert_eq!(read(&[], "cat /etc/resolv.conf"), "nameserver 192.0.2.53\nsearch example.com\noptions ndots:3");
    assert_eq!(read(&[], "tail -n 3 /etc/hosts"), "10.0.0.9\tprinter\n172.17.0.1\toutside\n172.17.0.3\tme");
    assert_eq!(read(&["--link", "db:store"], "timeout 3 wget -qO- http://store/"), "a page");
    let told = read(&["--link", "db:store", "--env", "STORE_ENV_MODE=slow"], "env | grep ^STORE | sort");
    assert_eq!(
        told,
        "STORE_ENV_MODE=slow\nSTORE_NAME=/me/store\nSTORE_PORT=tcp://172.17.0.2:80\nSTORE_PORT_80_TCP=tcp://172.17.0.2:80\nSTORE_PORT_80_TCP_ADDR=172.17.0.2\nSTORE_PORT_80_TCP_PORT=80\nSTORE_PORT_80_TCP_PROTO=tcp"
    );
    h1.run(&["stop", "-t", "0", "db"]).unwrap();
    let silent = h1.fail(&["run", "--rm", "--link", "db", IMAGE, "true"]).unwrap();
    assert!(silent.contains("links to `db`, which is not running"), "{silent}");
}

#[test]
fn a_network_has_its_own_address_for_published_ports() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--internal", "back"]).unwrap();
    h1.run(&["network", "create", "-o", "com.docker.network.bridge.host_binding_ipv4=127.0.0.1", "front"]).unwrap();
    serve(h1, "web", &["--network", "back", "--network", "front", "-p", "8080:80", "-p", "0.0.0.0:8081:80"]);
    assert_eq!(h1.run(&["port", "web"]).unwrap(), "80/tcp -> 0.0.0.0:8081\n80/tcp -> 127.0.0.1:8080");
    let read = |place: &str| cluster.lab.run("h1", &["busybox", "wget", "-qO-", &format!("http://{place}/")]).unwrap();
    assert!(read("127.0.0.1:8080").success().unwrap().contains("a page") && read("10.99.0.11:8081").status.success());
    assert!(!read("10.99.0.11:8080").status.success());
}

#[test]
fn a_host_has_its_own_address_for_published_ports() {
    if !machine_can() {
        return;
    }
    let daemon = Daemon::Rcond { arguments: vec!["--publish-address".into(), "127.0.0.1".into()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    cluster.import_image("h1");
    serve(cluster.rconctl("h1"), "web", &["-p", "8080:80", "-p", "0.0.0.0:8081:80"]);
    let reads = |place: &str| cluster.lab.run("h1", &["busybox", "wget", "-qO-", &format!("http://{place}/")]).unwrap().status.success();
    assert_eq!(["127.0.0.1:8080", "10.99.0.11:8080", "10.99.0.11:8081"].map(reads), [true, false, true]);
}

#[test]
fn the_options_of_a_bridge_decide_as_whom_containers_leave_and_what_comes_in() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(2);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let on_h2 = |script: &str| cluster.lab.run("h2", &["sh", "-c", script]).unwrap().status.success();
    // What is to work has all the time that it needs; what is not to work has a second.
    let seconds = |works: bool| if works { 20 } else { 1 };
    let cases = [
        ("gateway_mode_ipv4=nat", [true, false, false]),
        ("gateway_mode_ipv4=nat-unprotected", [true, true, true]),
        ("gateway_mode_ipv4=routed", [false, true, false]),
        ("enable_ip_masquerade=false", [false, false, false]),
    ];
    for (number, (option, [masqueraded, pinged, open])) in cases.into_iter().enumerate() {
        let (name, subnet, address) = (format!("n{number}"), format!("10.7.{number}.0/24"), format!("10.7.{number}.2"));
        h1.run(&["network", "create", "--subnet", &subnet, "-o", option, &name]).unwrap();
        serve(h1, &name, &["--network", &name]);
        // h2 knows no way back yet, but that to the host's address.
        let leaves = |works| exec(h1, &name, &format!("ping -c 1 -W {} 10.99.0.12", seconds(works))).is_ok();
        assert_eq!(leaves(masqueraded), masqueraded, "{option}");
        assert!(on_h2(&format!("ip route add {subnet} via 10.99.0.11")) && leaves(true), "{option}");
        assert_eq!(on_h2(&format!("ping -c 1 -W {} {address}", seconds(pinged))), pinged, "{option}");
        assert_eq!(on_h2(&format!("timeout {} busybox wget -qO- http://{address}/", seconds(open))), open, "{option}");
    }
}

#[test]
fn an_isolated_bridge_has_no_address_of_its_host_and_its_containers_have_its_mtu() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let create = ["network", "create", "-o", "gateway_mode_ipv4=isolated", "-o", "name=br-alone", "-o", "mtu=1400", "--label", "a=b"];
    assert!(h1.fail(&[&create[..], &["alone"]].concat()).unwrap().contains("add --internal"));
    assert!(h1.fail(&[&create[..], &["--internal", "--scope", "swarm", "alone"]].concat()).unwrap().contains("cannot have this scope"));
    let id = h1.run(&[&create[..], &["--internal", "--scope", "local", "alone"]].concat()).unwrap();
    serve(h1, "web", &["--network", "alone", "--network-alias", "www"]);
    serve(h1, "other", &["--network", "alone"]);
    eventually("they talk", || page(h1, "other", "www"));
    assert_eq!(cluster.lab.run("h1", &["ip", "-4", "address", "show", "br-alone"]).unwrap().success().unwrap(), "");
    assert_eq!(exec(h1, "web", "cat /sys/class/net/eth0/mtu").unwrap(), "1400");
    let web = place(h1, "web", "alone");
    assert_eq!((&web["NetworkID"], &web["Aliases"], &web["Gateway"]), (&id.into(), &["www"].into(), &"".into()));
    assert_eq!(h1.run(&["network", "inspect", "alone", "--format", "{{.Labels.a}}"]).unwrap(), "b");
}

#[test]
fn a_network_in_the_way_of_the_hosts_routes_is_refused_with_the_reason() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let overlap = h1.fail(&["network", "create", "--subnet", "10.99.0.128/25", "front"]).unwrap();
    assert!(overlap.contains("routed by this host through `eth0`") && overlap.contains("hint:"), "{overlap}");
    h1.run(&["network", "create", "--subnet", "10.5.0.0/24", "-o", "com.docker.network.bridge.name=br-front", "front"]).unwrap();
    for (arguments, reason) in [
        (&["--subnet", "10.5.0.0/16", "other"][..], "the network `front`"),
        (&["front"], "network `front` already exists"),
        (&["host"], "network `host` already exists"),
        (&["-o", "colour=red", "other"], "no option `colour`"),
        (&["-o", "name=eth0", "other"], "interface `eth0`"),
        (&["--driver", "token-ring", "other"], "unknown network driver"),
    ] {
        let refusal = h1.fail(&[&["network", "create"], arguments].concat()).unwrap();
        assert!(refusal.contains(reason), "{arguments:?}: {refusal}");
    }
    cluster.lab.run("h1", &["ip", "link", "show", "br-front"]).unwrap().success().unwrap();
    assert!(h1.fail(&["network", "rm", "bridge"]).unwrap().contains("is predefined"));
    h1.run(&["network", "rm", "front"]).unwrap();
    cluster.lab.run("h1", &["sh", "-c", "! ip link show br-front"]).unwrap().success().unwrap();
}

#[test]
fn containers_are_on_the_wire_of_an_interface_with_addresses_of_their_own() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let wire = ["--driver", "macvlan", "--subnet", "10.99.0.0/24", "--ip-range", "10.99.0.192/26", "--gateway", "10.99.0.1"];
    h1.run(&[&["network", "create"], &wire[..], &["-o", "parent=eth0", "lan"]].concat()).unwrap();
    serve(h1, "web", &["--network", "lan"]);
    serve(h1, "other", &["--network", "lan"]);
    let web = place(h1, "web", "lan");
    assert_eq!((&web["IPAddress"], &web["MacAddress"]), (&"10.99.0.192".into(), &"02:42:0a:63:00:c0".into()));
    page(h1, "other", "web").unwrap();
    exec(h1, "web", "ip -o route | grep 'default via 10.99.0.1'").unwrap();
    for (options, reason) in [
        (&["-o", "parent=eth7"][..], "no interface `eth7`"),
        (&[], "-o parent=eth0"),
        (&["-o", "parent=eth0", "-o", "icc=false"], "no option `icc`"),
    ] {
        let refusal = h1.fail(&[&["network", "create"], &wire[..], options, &["another"]].concat()).unwrap();
        assert!(refusal.contains(reason), "{refusal}");
    }
    h1.run(&["rm", "-f", "web", "other"]).unwrap();
    h1.run(&["network", "rm", "lan"]).unwrap();

    // A VLAN needs a kernel that has them; one that has not says so at once, and nothing stays.
    let begin = Instant::now();
    let vlan = h1.finish(&[&["network", "create"], &wire[..], &["-o", "parent=eth0.90", "tagged"]].concat()).unwrap();
    if vlan.status.success() {
        h1.run(&["network", "rm", "tagged"]).unwrap();
    } else {
        assert!(vlan.stderr.contains("modprobe 8021q") && begin.elapsed() < Duration::from_secs(5), "{vlan:?}");
        assert!(!h1.run(&["network", "ls"]).unwrap().contains("tagged"));
    }

    // An interface that somebody takes away is the trouble of its own network alone.
    let on_host = |script: &str| cluster.lab.run("h1", &["sh", "-c", script]).unwrap().success().unwrap();
    on_host("ip link add spare type veth peer name other-end && ip link set spare up");
    h1.run(&["network", "create", "--driver", "macvlan", "--subnet", "10.6.0.0/24", "-o", "parent=spare", "lost"]).unwrap();
    serve(h1, "stranded", &["--network", "lost"]);
    on_host("ip link del spare");
    eventually("the loss is told", || {
        let lost = h1.object(&["network", "inspect", "lost"])?["Host"]["Problems"].to_string();
        ensure!(lost.contains("eth0 as macvlan on spare"), "{lost}");
        Ok(())
    });
    serve(h1, "well", &[]);
    page(h1, "well", "172.17.0.2").unwrap();
}

#[test]
fn containers_on_a_wire_have_ipv6_too_and_the_mode_that_was_asked_for() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let v4 = ["--subnet", "10.99.0.0/24", "--ip-range", "10.99.0.192/26"];
    let v6 = ["--ipv6", "--subnet", "fd00:99::/64", "--ip-range", "fd00:99::1:0/112", "--gateway", "fd00:99::1"];
    let options = ["-o", "parent=eth0", "-o", "macvlan_mode=private", "lan"];
    h1.run(&[&["network", "create", "--driver", "macvlan"], &v4[..], &v6, &options].concat()).unwrap();
    serve(h1, "web", &["--network", "lan", "--ip6", "fd00:99::1:7"]);
    serve(h1, "other", &["--network", "lan"]);
    assert_eq!(place(h1, "web", "lan")["GlobalIPv6Address"], "fd00:99::1:7");
    for name in ["web", "other"] {
        eventually("it reaches what is beyond the wire's router", || exec(h1, name, "ping -6 -c 1 -W 1 2001:db8:100::1"));
    }
    assert!(exec(h1, "other", "nslookup -type=AAAA web.").unwrap().contains("fd00:99::1:7"));
    exec(h1, "other", "! ping -6 -c 1 -W 1 fd00:99::1:7").expect("private containers do not hear each other");
}

#[test]
fn a_daemon_killed_while_containers_start_leaves_no_port_and_gives_no_address_twice() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    serve(h1, "first", &[]);
    let init = cluster.lab.status().unwrap().hosts[0].pid.unwrap();
    let seen = |what: &str| fs::read_dir(format!("/proc/{init}/root/run/rcond/{what}")).map_or(0, Iterator::count);
    // Each is there a little later than the one before.
    for moment in ["netns", "endpoints", "shim"] {
        let before = seen(moment);
        thread::scope(|scope| {
            let starts = [1, 2].map(|_| scope.spawn(|| h1.finish(&["run", "-d", IMAGE, "httpd", "-f", "-h", "/www"])));
            eventually("a start is under way", || {
                ensure!(seen(moment) > before || starts.iter().all(|start| start.is_finished()));
                Ok(())
            });
            cluster.lab.kill("h1", None).unwrap();
        });
        cluster.lab.start("h1").unwrap();
    }
    serve(h1, "last", &[]);
    eventually("every container has its port, its own address, and an answer", || {
        let mut addresses = BTreeSet::new();
        let running = h1.run(&["ps", "--quiet"])?;
        for container in running.lines() {
            let address = place(h1, container, "bridge")["IPAddress"].as_str().unwrap_or_default().to_owned();
            ensure!(addresses.insert(address.clone()), "{address} was given twice");
            page(h1, "last", &address)?;
        }
        let ports = cluster.lab.run("h1", &["sh", "-c", "ls /sys/class/net | grep -c ^rcp"])?.success()?;
        ensure!(ports.trim() == addresses.len().to_string(), "{ports} ports for {addresses:?}");
        Ok(())
    });
}

#[test]
fn neighbours_learn_the_mac_address_of_the_next_owner_of_an_ip_address() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    for (number, driver) in [(1, "bridge"), (2, "macvlan -o parent=eth0")] {
        let (name, v4, v6) = (format!("net{number}"), format!("10.77.{number}.50"), format!("fd77:{number}::50"));
        h1.line(&format!("network create -d {driver} --ipv6 --subnet 10.77.{number}.0/24 --subnet fd77:{number}::/64 {name}")).unwrap();
        h1.line(&format!("run -d --name {name} --network {name} {IMAGE} sleep 10000")).unwrap();
        let start = |mac: &str| {
            h1.line(&format!("run -d --name db --network {name} --ip {v4} --ip6 {v6} --mac-address {mac} {IMAGE} sleep 10000")).unwrap()
        };
        start("02:00:ac:11:00:02");
        eventually("it is reached", || exec(h1, &name, &format!("ping -c 1 -W 1 {v4} && ping -c 1 -W 1 {v6}")));
        h1.line("rm -f db").unwrap();
        start("92:d0:c6:0a:29:33");
        // The neighbour sends nothing more, so only an announcement can change its entries.
        for address in [&v4, &v6] {
            eventually("the entry is updated", || exec(h1, &name, &format!("ip neigh | grep '^{address} .*92:d0:c6:0a:29:33'")));
        }
        h1.line("rm -f db").unwrap();
    }
}
