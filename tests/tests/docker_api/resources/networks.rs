//! What `POST /networks/create` is sent takes effect and comes back.

use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};
use serde_json::{Value, json};

use super::expect;

#[test]
fn networks_come_back_as_they_were_sent_also_after_a_restart() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let docker = Docker::rcon(&cluster.lab, "h1");
    let network = |name: &str, driver: &str, number: u8, options: Value| {
        let pool = json!({"Subnet": format!("10.7.{number}.0/24"), "Gateway": format!("10.7.{number}.9")});
        json!({"Name": name, "Driver": driver, "Attachable": true, "Labels": {"a": "b"}, "Options": options,
            "IPAM": {"Driver": "default", "Options": {"foo": "bar"}, "Config": [pool]}})
    };
    let networks = [
        network(&"n".repeat(200), "bridge", 1, json!({"--icc": "", "com.docker.network.bridge.enable_icc": "False"})),
        network("_lan", "macvlan", 2, json!({"parent": "eth0", "com.example.tier": "back"})),
        network("wide", "overlay", 3, json!({"encrypted": "true", "x": "y", "com.docker.network.driver.overlay.vxlanid_list": "5000"})),
    ];
    for sent in &networks {
        let created = expect(&docker, 201, "POST /networks/create", sent.clone());
        assert!(created["Warning"].as_str().unwrap().contains("`foo` is ignored"), "{created}");
    }
    expect(&docker, 400, "POST /networks/create", json!({"Name": "typo", "Driver": "overlay", "Options": {"encripted": ""}}));
    let compare = || {
        for sent in &networks {
            let shown = eventually("the network is there", || docker.get(&format!("/networks/{}", sent["Name"].as_str().unwrap())));
            sent.as_object().unwrap().iter().for_each(|(field, value)| assert_eq!(&shown[field], value, "{field}"));
        }
    };
    compare();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    compare();
}

#[test]
fn containers_of_a_routed_bridge_share_a_port_and_get_its_interface_names() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let (docker, h1) = (Docker::rcon(&cluster.lab, "h1"), cluster.rconctl("h1"));
    let options = json!({"com.docker.network.enable_ipv6": "true", "com.docker.network.container_iface_prefix": "lan",
        "com.docker.network.bridge.gateway_mode_ipv4": "routed", "com.docker.network.bridge.gateway_mode_ipv6": "routed"});
    expect(&docker, 201, "POST /networks/create", json!({"Name": "routed", "Options": options}));
    for name in ["one", "two"] {
        h1.run(&["run", "-d", "--name", name, "--network", "routed", "-p", "8080:80", IMAGE, "sleep", "600"]).unwrap();
    }
    let ports = json!({"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": ""}, {"HostIp": "::", "HostPort": ""}]});
    assert_eq!(docker.get("/containers/two/json").unwrap()["NetworkSettings"]["Ports"], ports);
    h1.run(&["network", "connect", "bridge", "two"]).unwrap();
    h1.run(&["exec", "two", "sh", "-c", "ip -6 address show lan0 | grep global && ip link show eth0"]).unwrap();
}

#[test]
fn a_container_that_turns_ipv6_off_has_no_such_address() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--ipv6", "near"]).unwrap();
    h1.run(&["network", "create", "--ipv6", "--driver", "overlay", "--attachable", "wide"]).unwrap();
    let run = |name: &str, interface: &str| {
        let sysctl = format!("--sysctl=net.ipv6.conf.{interface}.disable_ipv6=1");
        h1.run(&["run", "-d", "--name", name, &sysctl, "--network", "near", "--network", "wide", IMAGE, "sleep", "600"]).unwrap();
        let networks = &h1.object(&["container", "inspect", name]).unwrap()["NetworkSettings"]["Networks"];
        ["near", "wide"].map(|network| networks[network]["GlobalIPv6Address"] != "")
    };
    assert_eq!([run("all", "all"), run("first", "eth0"), run("second", "eth1")], [[false, false], [false, true], [true, false]]);
    let hosts = h1.run(&["exec", "all", "cat", "/etc/hosts"]).unwrap();
    assert!(!hosts.contains(':'), "{hosts}");

    let sysctl = "--sysctl=net.ipv6.conf.all.disable_ipv6=1";
    h1.line(&format!("service create --name web {sysctl} --network wide --update-monitor 1s {IMAGE} sleep 600")).unwrap();
    let wide = h1.object(&["network", "inspect", "wide"]).unwrap();
    let endpoints: Vec<&Value> = wide["Containers"].as_object().unwrap().values().collect();
    let with_ipv6: Vec<&Value> =
        endpoints.iter().filter(|endpoint| endpoint["IPv6Address"] != "").map(|endpoint| &endpoint["Name"]).collect();
    assert_eq!((endpoints.len(), with_ipv6), (4, vec![&json!("first")]), "{wide}");
}
