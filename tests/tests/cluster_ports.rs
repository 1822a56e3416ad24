//! The cluster's own ports.

use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};

#[test]
fn the_clusters_ports_are_kept_from_services_and_containers_in_any_order() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let host = Docker::rcon(&cluster.lab, "h1");
    host.sh(&format!("rconctl run -d --init --name vpn -p 2377:2377/udp -p 4789:4789/udp {IMAGE} sleep 1000")).unwrap();
    cluster.init();
    for port in ["2377:53/udp", "4789:53/udp", "2377:80"] {
        for command in ["run --rm", "service create -d --no-resolve-image"] {
            let error = format!("{:#}", host.sh(&format!("rconctl {command} -p {port} {IMAGE} true")).unwrap_err());
            assert!(error.contains("the cluster uses port"), "{command} {port}: {error}");
        }
    }
    host.sh(&format!(
        "rconctl network create --driver overlay --attachable --opt encrypted=false plain
         rconctl network create --driver overlay --attachable --opt encrypted sealed
         rconctl run -d --init --network plain --network sealed {IMAGE} sleep 1000"
    ))
    .unwrap();
    eventually("the earlier container has lost both ports", || {
        let (info, rules) = (host.sh("rconctl info 2>&1")?, host.sh("nft list map inet rcon published_any_v4")?);
        for port in [2377, 4789] {
            anyhow::ensure!(info.contains(&format!("port {port}/udp of container `vpn` is no longer published")), "{info}");
            anyhow::ensure!(!rules.contains(&format!("udp . {port}")), "{rules}");
        }
        Ok(())
    });
}
