//! The names of services and tasks, as a container's resolver sees them.

use std::collections::BTreeSet;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

use crate::services::SERVER;

/// Two hosts with the network `backend`, and the container `client` on it on h1. Its upstream resolver refuses every query at once.
fn cluster_with_client() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::one_manager(2))?;
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line("network create --driver overlay --attachable --subnet 10.77.0.0/24 backend").unwrap();
    h1.line(&format!("run -d --name client --network backend --dns 127.0.0.1 {IMAGE} sleep 1000")).unwrap();
    Some(cluster)
}

/// The last word of each line of `nslookup` that contains `marker`.
fn answers(cluster: &Cluster, kind: &str, name: &str, marker: &str) -> anyhow::Result<BTreeSet<String>> {
    let output = cluster.rconctl("h1").finish(&["exec", "client", "nslookup", &format!("-type={kind}"), &format!("{name}.")])?.stdout;
    ensure!(output.contains("127.0.0.11") && !output.contains("timed out"), "{output}");
    Ok(output.lines().filter(|line| line.contains(marker)).filter_map(|line| line.rsplit(' ').next()).map(str::to_owned).collect())
}

/// Waits until a name has `count` addresses, and gives them.
#[track_caller]
fn addresses(cluster: &Cluster, name: &str, count: usize) -> BTreeSet<String> {
    eventually(&format!("{name} has {count} addresses"), || {
        let found = answers(cluster, "a", name, " 10.77.0.")?;
        ensure!(found.len() == count, "{found:?}");
        Ok(found)
    })
}

#[test]
fn slots_resolve_from_assignment_on_and_backends_once_they_are_healthy() {
    let Some(cluster) = cluster_with_client() else { return };
    let h1 = cluster.rconctl("h1");
    let health = "--health-cmd 'test -e /tmp/ready' --health-start-period 5m --health-start-interval 200ms";
    h1.line(&format!("service create -d --name web --replicas 2 --network name=backend,alias=www -p 8080:80 {health} {SERVER}")).unwrap();
    let (vip, all) = (addresses(&cluster, "web", 1), addresses(&cluster, "all.tasks.web", 2));
    let (first, second) = (addresses(&cluster, "1.web", 1), addresses(&cluster, "2.web", 1));
    assert_eq!(&first | &second, all);
    assert!(vip.is_disjoint(&all));
    assert_eq!(addresses(&cluster, "www.backend", 1), vip);
    addresses(&cluster, "tasks.web", 0);

    eventually("slot 2 is made healthy", || h1.line("service exec web.2 touch /tmp/ready"));
    assert_eq!(addresses(&cluster, "tasks.web", 1), second);
    let task = h1.wait_for_tasks("web", 1).remove(0);
    let full_name = format!("web.2.{}.backend", task.id);
    for name in ["_80._tcp.web", "web"] {
        assert_eq!(answers(&cluster, "srv", name, "service = 0 1 80 ").unwrap(), BTreeSet::from([full_name.clone()]));
    }
    assert_eq!(addresses(&cluster, &full_name, 1), second);
    assert_eq!(eventually("the VIP answers", || h1.line("exec client wget -qO- http://web/")), "a page");

    h1.line("service rm web").unwrap();
    for name in ["web", "all.tasks.web", &full_name] {
        addresses(&cluster, name, 0);
    }
}

#[test]
fn a_task_resolves_by_its_host_name() {
    let Some(cluster) = cluster_with_client() else { return };
    let flags = "--replicas 2 --network backend --hostname 'broker-{{.Task.Slot}}'";
    cluster.rconctl("h1").line(&format!("service create -d --name web {flags} {SERVER}")).unwrap();
    assert_eq!(addresses(&cluster, "broker-2", 1), addresses(&cluster, "2.web", 1));
}

#[test]
fn dnsrr_leaves_out_the_tasks_of_a_down_node_unless_they_are_the_last() {
    let Some(cluster) = cluster_with_client() else { return };
    let h1 = cluster.rconctl("h1");
    let flags = "--network backend --endpoint-mode dnsrr --reschedule-after 10m";
    h1.line(&format!("service create -d --name both --replicas 2 {flags} {SERVER}")).unwrap();
    let tasks = h1.wait_for_tasks("both", 2);
    h1.line(&format!("service create -d --name remote --constraint node.hostname==h2 {flags} {SERVER}")).unwrap();
    assert_eq!(addresses(&cluster, "both", 2), addresses(&cluster, "tasks.both", 2));
    let remote = addresses(&cluster, "remote", 1);

    cluster.lab.off("h2").unwrap();
    let local = tasks.iter().find(|task| task.node == "h1").unwrap();
    assert_eq!(addresses(&cluster, "both", 1), addresses(&cluster, &format!("{}.{}", local.name, local.id), 1));
    assert_eq!(addresses(&cluster, "remote", 1), remote);
}

#[test]
fn published_services_without_a_network_do_not_find_each_other() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("service create -d --name one -p 8080:80 --dns 127.0.0.1 {SERVER}")).unwrap();
    h1.line(&format!("service create -d --name other -p 8081:80 {SERVER}")).unwrap();
    h1.wait_for_tasks("one", 1);
    let other = h1.wait_for_tasks("other", 1).remove(0);
    for name in ["other.".to_owned(), "tasks.other.".to_owned(), format!("other.1.{}.", other.id)] {
        let output = h1.finish(&["service", "exec", "one.1", "nslookup", "-type=a", "-timeout=1", &name]).unwrap().stdout;
        assert!(output.contains("127.0.0.11") && !output.contains("Name:"), "{name}: {output}");
    }
}

#[test]
fn a_task_finds_itself_among_its_peers_before_it_listens() {
    let Some(cluster) = cluster_with_client() else { return };
    let h1 = cluster.rconctl("h1");
    let flags = "--network backend -p 8080:80 --update-order start-first --update-monitor 0s --update-deadline 1m --stop-signal KILL";
    h1.line(&format!("service create -q --name web {flags} {IMAGE} httpd -f -h /www")).unwrap();
    let own = "ip -4 -o address | grep -o \"10.77.0.[0-9]*\" | head -n 1";
    let peer = format!("sh -c 'until nslookup -type=a tasks.web. | grep -w $({own}); do sleep 0.2; done; exec httpd -f -h /www'");
    h1.run(&["service", "update", "-q", "--args", &peer, "web"]).unwrap();
    assert_eq!(h1.update_state("web").unwrap(), "completed");
}
