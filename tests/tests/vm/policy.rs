//! Network policy with the kernel's WireGuard, and with a kernel that has `br_netfilter` as a module.

use rcon_lab::network::{GATEWAY_IPV4, OUTSIDE_IPV4};
use rcon_lab::{HostOptions, Machine, VirtualMachine};
use rcon_tests::{Cluster, IMAGE, eventually_within};

use super::{PATIENCE, turn};
use crate::policy::servers::Servers;

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn lists_hold_between_kernel_and_userspace_wireguard_and_leave_the_hosts_bridges_unfiltered() {
    let Some(_turn) = turn() else { return };
    let machine = HostOptions { machine: Machine::Virtual(VirtualMachine::default()), ..HostOptions::default() };
    let cluster = Cluster::one_manager_with(vec![HostOptions::default(), machine]);
    let (h1, servers) = (cluster.rconctl("h1"), Servers::without_containers());
    servers.add(&cluster.lab.status().unwrap().fabric.netns, "outside", &[OUTSIDE_IPV4.into(), GATEWAY_IPV4.into()]);
    h1.line("network create -d overlay --ipv6 -o encrypted sealed").unwrap();
    let hosts = ["h1", "h2"];
    hosts.into_iter().for_each(|host| cluster.import_image(host));
    for (name, lists) in [("web", ""), ("other", ""), ("db", "--allow-from web:80 --allow-to internet:7000")] {
        let flags = format!("--name {name} --mode global --network sealed --reschedule-after 10m {lists}");
        h1.line(&format!("service create -d --no-resolve-image {flags} {IMAGE} httpd -f -h /www")).unwrap();
    }
    let container = |host: &str, service: &str| {
        eventually_within(PATIENCE, &format!("{service} runs on {host}"), || {
            let id = cluster.rconctl(host).line(&format!("ps --quiet --filter label=com.docker.swarm.service.name={service}"))?;
            anyhow::ensure!(!id.is_empty(), "{:#?}", h1.tasks(service)?);
            Ok(id)
        })
    };
    // The lists also apply to a task that replaces a failed one.
    let killed = container("h2", "db");
    cluster.rconctl("h2").run(&["kill", &killed]).unwrap();
    eventually_within(PATIENCE, "db is replaced on h2", || {
        anyhow::ensure!(!container("h2", "db").contains(&killed));
        Ok(())
    });
    let mut targets = vec!["db".to_owned()];
    for host in hosts {
        let inspected = cluster.rconctl(host).object(&["inspect", &container(host, "db")]).unwrap();
        let address = |key: &str| inspected["NetworkSettings"]["Networks"]["sealed"][key].as_str().unwrap().to_owned();
        targets.extend([address("IPAddress"), format!("[{}]", address("GlobalIPv6Address"))]);
    }
    let run = |host: &str, service: &str, script: &str| cluster.rconctl(host).run(&["exec", &container(host, service), "sh", "-c", script]);
    let read = |host: &str, service: &str, target: &str| run(host, service, &format!("timeout 60 wget -qO- http://{target}/"));
    let is_refused = |service: &str| {
        for (host, target) in hosts.into_iter().flat_map(|host| targets.iter().map(move |target| (host, target))) {
            let outcome = read(host, service, target).map_err(|error| error.to_string());
            assert!(outcome.as_ref().is_err_and(|error| error.contains("refused")), "{service} on {host} to {target}: {outcome:?}");
        }
    };
    for host in hosts {
        for target in &targets {
            eventually_within(PATIENCE, &format!("web on {host} reads {target}"), || read(host, "web", target));
        }
    }
    is_refused("other");
    assert_eq!(cluster.rconctl("h2").object(&["network", "inspect", "sealed"]).unwrap()["Host"]["Backend"], "wireguard-kernel");

    run("h2", "db", &format!("printf outbound | timeout 60 nc {GATEWAY_IPV4} 7000")).unwrap_err();
    assert_eq!(run("h2", "db", &format!("printf admitted | timeout 60 nc {OUTSIDE_IPV4} 7000")).unwrap(), "admitted");
    assert!(servers.reached_by(*b"outbound").is_empty());

    h1.line("service update --quiet --allow-from-rm web:80 db").unwrap();
    is_refused("web");
    let sysctls = ["cat", "/proc/sys/net/bridge/bridge-nf-call-iptables", "/proc/sys/net/bridge/bridge-nf-call-ip6tables"];
    assert_eq!(cluster.lab.run("h2", &sysctls).unwrap().success().unwrap().split_whitespace().collect::<Vec<_>>(), ["0", "0"]);
}
