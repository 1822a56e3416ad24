//! Networks that CNI plugins make, with Debian's plugins as they are.

use std::path::Path;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};
use serde_json::{Value, json};

/// What the plugin `host-local` knows; `/run` is the host's own.
const LEASES: &str = "/run/cni/networks";

fn host() -> Option<Cluster> {
    if !Path::new("/usr/lib/cni/bridge").exists() {
        eprintln!("SKIPPED: Debian's package containernetworking-plugins is not installed");
        return None;
    }
    let cluster = machine_can().then(|| Cluster::hosts(1))?;
    cluster.import_image("h1");
    Some(cluster)
}

fn on_host(cluster: &Cluster, script: &str) -> String {
    cluster.lab.run("h1", &["sh", "-c", script]).unwrap().success().unwrap()
}

/// Makes a network of these plugins.
fn create(cluster: &Cluster, name: &str, plugins: &Value) {
    // Debian 12's `portmap` asks for rules of IPv6 also where there is none.
    let unchecked = plugins.to_string().contains("portmap");
    let list = json!({"cniVersion": "1.0.0", "name": name, "disableCheck": unchecked, "plugins": plugins}).to_string();
    let path = format!("/run/{name}.conflist");
    cluster.lab.run("h1", &["sh", "-c", r#"printf %s "$1" > "$2""#, "sh", &list, &path]).unwrap().success().unwrap();
    cluster.rconctl("h1").run(&["network", "create", "--driver", "cni", "-o", &format!("conflist={path}"), name]).unwrap();
}

fn addresses(subnet: &str) -> Value {
    json!({"type": "host-local", "dataDir": LEASES, "ranges": [[{"subnet": subnet}]], "routes": [{"dst": "0.0.0.0/0"}]})
}

fn bridge() -> Value {
    let ports = json!({"type": "portmap", "capabilities": {"portMappings": true}});
    let bridge = json!({"type": "bridge", "bridge": "cni0", "isGateway": true, "ipMasq": true, "capabilities": {"ips": true}, "ipam": addresses("10.22.0.0/24")});
    json!([bridge, ports])
}

fn serve(h1: Rconctl<'_>, name: &str, options: &[&str]) -> String {
    h1.run(&[&["run", "-d", "--name", name], options, &[IMAGE, "httpd", "-f", "-h", "/www"]].concat()).unwrap()
}

fn place(h1: Rconctl<'_>, container: &str, network: &str) -> Value {
    h1.object(&["container", "inspect", container]).unwrap()["NetworkSettings"]["Networks"][network].clone()
}

fn page(h1: Rconctl<'_>, from: &str, of: &str) -> anyhow::Result<()> {
    let read = h1.run(&["exec", from, "timeout", "3", "wget", "-qO-", &format!("http://{of}/")])?;
    ensure!(read.contains("a page"), "{read}");
    Ok(())
}

#[test]
fn plugins_give_containers_addresses_ways_out_and_ports_and_take_all_of_it_away() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    create(&cluster, "front", &bridge());
    let web = serve(h1, "web", &["--network", "front", "--network-alias", "www", "-p", "8080:80"]);
    serve(h1, "other", &["--network", "front", "--ip", "10.22.0.9"]);
    let (at, other) = (place(h1, "web", "front"), place(h1, "other", "front"));
    assert_eq!((&at["IPAddress"], &at["Gateway"], &at["IPPrefixLen"]), (&"10.22.0.2".into(), &"10.22.0.1".into(), &24.into()));
    assert_eq!(other["IPAddress"], "10.22.0.9");
    page(h1, "other", "www").unwrap();
    h1.run(&["exec", "other", "ping", "-c", "1", "-W", "2", "10.99.0.11"]).unwrap();
    assert!(on_host(&cluster, "busybox wget -qO- http://10.99.0.11:8080/").contains("a page"));

    let shown = h1.object(&["network", "inspect", "front"]).unwrap();
    assert_eq!((&shown["Driver"], &shown["IPAM"]["Config"][0]["Subnet"]), (&"cni".into(), &"10.22.0.0/24".into()));
    assert_eq!(shown["Containers"][&web]["IPv4Address"], "10.22.0.2/24");
    assert_eq!(shown["CNI"]["Results"][&web]["ips"][0]["address"], "10.22.0.2/24");
    assert_eq!(shown["Host"]["Problems"], json!([]));
    let used = h1.fail(&["network", "rm", "front"]).unwrap();
    assert!(used.contains("web"), "{used}");

    h1.run(&["rm", "-f", "web", "other"]).unwrap();
    let left = || on_host(&cluster, &format!("ls {LEASES}/front | grep ^10 || true; iptables-save -t nat | grep 10.22.0 || true"));
    eventually("no plugin keeps anything", || {
        ensure!(left().is_empty(), "{}", left());
        Ok(())
    });
    h1.run(&["network", "rm", "front"]).unwrap();
}

#[test]
fn containers_find_each_other_by_the_ipv6_addresses_that_plugins_give() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let ipam = json!({"type": "host-local", "dataDir": LEASES, "ranges": [[{"subnet": "10.25.0.0/24"}], [{"subnet": "fd00:25::/64"}]]});
    create(&cluster, "both", &json!([{"type": "bridge", "bridge": "cni2", "ipam": ipam}]));
    serve(h1, "web", &["--network", "both"]);
    let at = place(h1, "web", "both");
    assert_eq!((&at["GlobalIPv6Address"], &at["GlobalIPv6PrefixLen"]), (&"fd00:25::2".into(), &64.into()));
    serve(h1, "other", &["--network", "both"]);
    let pinged = eventually("it answers", || h1.run(&["exec", "other", "ping", "-6", "-c", "1", "-W", "1", "web"]));
    assert!(pinged.contains("from fd00:25::2"), "{pinged}");
}

/// So it is on all networks; those of plugins take longest to leave.
#[test]
fn the_address_of_a_container_that_removes_itself_is_free_when_run_returns() {
    let Some(cluster) = host() else { return };
    create(&cluster, "front", &bridge());
    // The shell looks by itself: while another program starts, the agent could catch up.
    let job = format!("rconctl run --rm --network front --ip 10.22.0.9 {IMAGE} true && test ! -e {LEASES}/front/10.22.0.9");
    on_host(&cluster, &format!("{job} && {job}"));
}

#[test]
fn what_a_killed_daemon_has_asked_of_plugins_is_taken_down_by_the_next() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    create(&cluster, "front", &bridge());
    serve(h1, "web", &["--network", "front"]);
    serve(h1, "stays", &["--network", "front"]);
    let pid = h1.object(&["container", "inspect", "web"]).unwrap()["State"]["Pid"].to_string();
    cluster.lab.kill("h1", None).unwrap();
    on_host(&cluster, &format!("kill -9 {pid}"));
    assert!(on_host(&cluster, &format!("ls {LEASES}/front")).contains("10.22.0.2"));
    cluster.lab.start("h1").unwrap();
    eventually("the address of the container that has ended is free", || {
        let kept = on_host(&cluster, &format!("ls {LEASES}/front"));
        ensure!(!kept.contains("10.22.0.2\n") && kept.contains("10.22.0.3"), "{kept}");
        Ok(())
    });
    h1.run(&["start", "web"]).unwrap();
    page(h1, "web", "stays").unwrap();
}

#[test]
fn running_containers_join_and_leave_networks_of_plugins_beside_others() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    create(&cluster, "line", &json!([{"type": "ptp", "ipMasq": true, "ipam": addresses("10.23.0.0/24")}]));
    let on_wire = json!({"type": "host-local", "dataDir": LEASES, "ranges": [[{"subnet": "10.99.0.0/24", "rangeStart": "10.99.0.200"}]]});
    create(&cluster, "wire", &json!([{"type": "macvlan", "master": "eth0", "ipam": on_wire}]));
    serve(h1, "web", &[]);
    let other = serve(h1, "other", &["--network", "wire"]);
    for network in ["line", "wire"] {
        h1.run(&["network", "connect", network, "web"]).unwrap();
    }
    // Another of our own networks leaves alone what the plugins have made.
    h1.run(&["network", "create", "back"]).unwrap();
    h1.run(&["network", "connect", "back", "web"]).unwrap();
    let addresses = h1.run(&["exec", "web", "ip", "-o", "-4", "addr"]).unwrap();
    for (interface, address) in [("eth0", "172.17.0.2/16"), ("eth1", "10.23.0.2/24"), ("eth2", "10.99.0.201/24"), ("eth3", "172.18.0.2/16")]
    {
        let found = addresses.lines().any(|line| line.contains(interface) && line.contains(address));
        assert!(found, "{interface} has no {address}: {addresses}");
    }
    page(h1, "other", "10.99.0.201").unwrap();
    page(h1, "other", "web").unwrap();
    assert!(on_host(&cluster, "busybox wget -qO- http://10.23.0.2/").contains("a page"));
    h1.run(&["network", "disconnect", "line", "web"]).unwrap();
    assert!(!h1.run(&["exec", "web", "ip", "-o", "-4", "addr"]).unwrap().contains("eth1"));
    h1.run(&["restart", "-t", "0", "web"]).unwrap();
    eventually("it serves again", || page(h1, "other", "web"));

    // The plugins say what is not as they have made it.
    let problems = || h1.object(&["network", "inspect", "wire"]).unwrap()["Host"]["Problems"].to_string();
    assert_eq!(problems(), "[]");
    on_host(&cluster, &format!("nsenter --net=/run/rcond/netns/{other} ip addr flush dev eth0"));
    assert!(problems().contains(&other[..12]) && problems().contains("refused CHECK"), "{}", problems());
}

#[test]
fn a_list_of_plugins_that_cannot_work_is_refused_with_the_reason() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    on_host(&cluster, "echo '{}' > /run/empty.conflist");
    for (options, reason) in [
        (&[][..], "-o conflist="),
        (&["-o", "conflist=/run/none.conflist"], "could not read the CNI configuration list `/run/none.conflist`"),
        (&["-o", "conflist=/run/empty.conflist"], "not a CNI configuration list"),
        (&["-o", "conflist=/run/empty.conflist", "-o", "mtu=1400"], "no option `mtu`"),
        (&["-o", "conflist=/run/empty.conflist", "--subnet", "10.0.0.0/24"], "manage its addresses"),
    ] {
        let refusal = h1.fail(&[&["network", "create", "--driver", "cni"], options, &["front"]].concat()).unwrap();
        assert!(refusal.contains(reason), "{options:?}: {refusal}");
    }
    create(&cluster, "front", &json!([{"type": "no-such-plugin"}]));
    let missing = h1.fail(&["run", "--rm", "--network", "front", IMAGE, "true"]).unwrap();
    assert!(missing.contains("no CNI plugin `no-such-plugin`") && missing.contains("containernetworking-plugins"), "{missing}");
    create(&cluster, "stubborn", &json!([{"type": "bridge", "bridge": "cni1", "ipam": addresses("10.24.0.0/24")}]));
    let refused = h1.fail(&["run", "--rm", "--network", "stubborn", "--ip", "10.24.0.9", IMAGE, "true"]).unwrap();
    assert!(refused.contains("10.24.0.9") && refused.contains("capabilities"), "{refused}");
    assert_eq!(on_host(&cluster, &format!("ls {LEASES}/stubborn | grep ^10 || true")), "");
}
