//! Nodes behind routers that translate their addresses: others see the router, and cannot call the node.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// Moves a host to a network of its own behind a router, which has the address that the host had. The fabric is that router.
pub fn put_behind_a_router(cluster: &Cluster, host: &str, outer: &str, number: u8) {
    let (inner, gateway) = (format!("192.168.{number}.2"), format!("192.168.{number}.1"));
    let rules = format!(
        "table ip router{number} {{
            chain out {{ type nat hook postrouting priority 100; ip saddr {inner} meta l4proto {{ tcp, udp }} snat to {outer}:40000-50000; }}
            chain into {{ type filter hook input priority 0; ip daddr {outer} ct state new drop; }}
            chain through {{ type filter hook forward priority 0; ip daddr {inner} ct state new drop; }}
        }}"
    );
    let on = |host: &str, script: &str| cluster.lab.run(host, &["sh", "-c", script]).unwrap().success().unwrap();
    on(host, &format!("ip -4 addr flush dev eth0 && ip addr add {inner}/24 dev eth0 && ip route add default via {gateway}"));
    let forward = "echo 0 > /proc/sys/net/ipv4/conf/all/send_redirects; echo 0 > /proc/sys/net/ipv4/conf/fabric0/send_redirects;
                   echo 1 > /proc/sys/net/ipv4/ip_forward";
    on("fabric", &format!("{forward}; ip addr add {gateway}/24 dev fabric0 && ip addr add {outer}/32 dev fabric0 && nft '{rules}'"));
}

pub fn join(cluster: &Cluster, host: &str) {
    let token = cluster.rconctl("h1").run(&["swarm", "join-token", "--quiet", "worker"]).unwrap();
    cluster.rconctl(host).run(&["swarm", "join", "--token", &token, "10.99.0.11:2377"]).unwrap();
}

fn start(cluster: &Cluster, host: &str, name: &str, network: &str) -> anyhow::Result<String> {
    cluster.rconctl(host).run(&["run", "-d", "--name", name, "--network", network, IMAGE, "httpd", "-f", "-h", "/www"])
}

#[test]
fn a_node_behind_a_translating_router_joins_and_talks_on_encrypted_networks_and_two_of_them_are_told_that_they_cannot() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    for (host, outer, number) in [("h2", "10.99.0.12", 12), ("h3", "10.99.0.13", 13)] {
        put_behind_a_router(&cluster, host, outer, number);
        join(&cluster, host);
    }
    ["h1", "h2", "h3"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    for (network, options) in [("sealed", &["--opt", "encrypted"][..]), ("plain", &[])] {
        h1.run(&[&["network", "create", "--driver", "overlay", "--attachable"], options, &[network]].concat()).unwrap();
    }
    for (host, name) in [("h1", "outside"), ("h2", "inside"), ("h3", "elsewhere")] {
        start(&cluster, host, name, "sealed").unwrap();
    }
    for (host, from, to) in [("h2", "inside", "outside"), ("h1", "outside", "inside"), ("h1", "outside", "elsewhere")] {
        eventually(&format!("`{from}` reads the page of `{to}`"), || {
            let page = cluster.rconctl(host).run(&["exec", from, "timeout", "5", "wget", "-qO-", &format!("http://{to}/")])?;
            ensure!(page.contains("a page"), "{page}");
            Ok(())
        });
    }
    let peers = h1.object(&["network", "inspect", "sealed"]).unwrap()["Host"]["TunnelPeers"].to_string();
    assert!(peers.contains("10.99.0.12:4"), "h2 is seen where its router is: {peers}");

    eventually("each is told with whom it cannot talk", || {
        for (host, address, other) in [("h2", "10.99.0.12", "h3"), ("h3", "10.99.0.13", "h2")] {
            let status = h1.object(&["node", "inspect", host])?["Status"].clone();
            ensure!(status["TranslatedAddr"] == address && status["OutOfReach"][0] == other, "{status}");
        }
        Ok(())
    });
    assert_eq!(h1.object(&["node", "inspect", "h1"]).unwrap()["Status"]["TranslatedAddr"], "");
    let examined = cluster.rconctl("h2").finish(&["network", "doctor", "inside", "elsewhere"]).unwrap();
    assert!(
        !examined.status.success() && examined.stdout.contains("neither can connect to the other"),
        "{}{}",
        examined.stdout,
        examined.stderr
    );

    let refused = start(&cluster, "h2", "open", "plain").unwrap_err().to_string();
    assert!(refused.contains("behind NAT (public address 10.99.0.12)") && refused.contains("--opt encrypted"), "{refused}");
    start(&cluster, "h1", "open", "plain").unwrap();
}
