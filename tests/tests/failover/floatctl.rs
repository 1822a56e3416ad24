//! The managers choose the holder of the floating address, move it, and run its job: `deploy/dns-failover` against Debian's BIND.

use std::{fs, path::Path};

use anyhow::ensure;
use rcon_lab::{Binaries, Direction, rootfs};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const ADDRESS: &str = "10.99.0.100";
const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/dns-failover");
const NSUPDATE: &str = "/usr/bin/nsupdate";

/// Serves on h1, and lets the key change one record.
const NAMED_CONF: &str = r#"
include "tsig.key";
options {
    pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no;
    listen-on port 5353 { 10.99.0.11; }; listen-on-v6 { none; };
};
controls { };
zone "example.test" { type primary; file "zone"; update-policy { grant failover name www.example.test A; }; };
"#;
const ZONE: &str = "$TTL 60\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A 10.99.0.11\n";

fn shell(cluster: &Cluster, host: &str, script: &str) -> anyhow::Result<String> {
    let directory = cluster.lab.directory().display().to_string();
    Ok(cluster.lab.run(host, &["sh", "-ec", &format!("cd \"$0\"; {script}"), &directory])?.success()?)
}

/// The holder that a manager names, once that holds the address and is not `former`.
fn holder(cluster: &Cluster, manager: &str, former: &str) -> &'static str {
    eventually("a node holds the address", || {
        let info = cluster.rconctl(manager).line("info --format '{{.Swarm.FloatingAddress.Holder}}{{.Swarm.FloatingAddress.Error}}'")?;
        HOSTS.into_iter().find(|host| *host == info.trim() && *host != former).ok_or_else(|| anyhow::anyhow!("{info}"))
    })
}

fn has_address(cluster: &Cluster, host: &str) -> bool {
    shell(cluster, host, "ip -o -4 addr show").unwrap().contains(&format!(" {ADDRESS}/"))
}

fn wait_until_served(cluster: &Cluster) {
    eventually("the published port and the route answer at the address", || {
        let get = "curl -fsS -m 1 --noproxy '*' -H 'Host: app.test'";
        let pages = shell(cluster, "fabric", &format!("{get} http://{ADDRESS}:8080/; {get} http://{ADDRESS}/"))?;
        ensure!(pages.matches("a page").count() == 2, "{pages}");
        Ok(())
    });
}

fn other_than(host: &str) -> &'static str {
    if host == "h1" { "h2" } else { "h1" }
}

#[test]
fn the_address_leaves_a_leader_without_power_and_a_drained_node_but_no_restarting_daemon() {
    let Some(cluster) = machine_can().then(|| Cluster::up(3)) else { return };
    let h1 = cluster.rconctl("h1");
    HOSTS.into_iter().for_each(|host| cluster.import_image(host));
    let flags = "--no-resolve-image --mode global -p 8080:80 --route host=app.test,port=80,tls=none";
    h1.line(&format!("service create -d --name web {flags} {IMAGE} httpd -f -h /www")).unwrap();
    for (address, why) in [("10.99.0.12", "node `h2`"), ("203.0.113.7", "no ingress node"), ("10.99.0.100/24", "not an IP address")] {
        let refusal = h1.fail(&["swarm", "update", "--floating-address", address]).unwrap();
        assert!(refusal.contains(why), "{refusal}");
    }
    let answer = h1.line(&format!("swarm update --floating-address {ADDRESS}")).unwrap();
    let first = HOSTS.into_iter().find(|host| answer.contains(&format!(" is {host}."))).unwrap();
    assert!(has_address(&cluster, first));
    wait_until_served(&cluster);

    eventually("the holder leads", || {
        if h1.leader()? != first {
            h1.line(&format!("node transfer-leader {first}"))?;
        }
        Ok(())
    });
    cluster.lab.off(first).unwrap();
    let second = holder(&cluster, other_than(first), first);
    wait_until_served(&cluster);
    cluster.lab.on(first).unwrap();
    cluster.wait_until_whole(3);
    assert_eq!((holder(&cluster, first, ""), has_address(&cluster, first)), (second, false));

    let manager = cluster.rconctl(first);
    cluster.lab.kill(second, None).unwrap();
    eventually("the holder is down", || {
        let info = manager.line("info")?;
        ensure!(info.contains(&format!("Floating Address Holder: none ({second} is down")), "{info}");
        Ok(())
    });
    cluster.lab.start(second).unwrap();
    assert_eq!(holder(&cluster, first, ""), second);

    eventually("the holder is drained", || manager.line(&format!("node update --availability drain {second}")));
    let third = holder(&cluster, first, second);
    wait_until_served(&cluster);
    manager.line("swarm update --floating-address=").unwrap();
    eventually("no node has the address", || {
        ensure!(!has_address(&cluster, second) && !has_address(&cluster, third));
        Ok(())
    });
}

#[test]
fn a_lost_quorum_leaves_the_address_where_it_is() {
    let Some(cluster) = machine_can().then(|| Cluster::up(3)) else { return };
    cluster.rconctl("h1").line(&format!("swarm update --floating-address {ADDRESS}")).unwrap();
    let first = holder(&cluster, "h1", "");
    // The leader first, so that it never has a quorum without the holder.
    let leader = cluster.rconctl("h1").leader().unwrap();
    for host in [leader.as_str(), first] {
        cluster.lab.partition(&[host], Direction::Both).unwrap();
    }
    for host in HOSTS {
        eventually("there is no quorum", || cluster.rconctl(host).fail(&["swarm", "update", "--task-history-limit", "5"]));
    }
    assert_eq!(HOSTS.map(|host| has_address(&cluster, host)), HOSTS.map(|host| host == first));
    cluster.lab.heal().unwrap();
    cluster.wait_until_whole(3);
    assert_eq!(holder(&cluster, "h1", ""), first);
}

/// Starts BIND on h1, and deploys the example there, with an image like the one that its Dockerfile builds.
fn deploy_example(cluster: &Cluster, bind: &Path) {
    let directory = cluster.lab.directory();
    rootfs::make(&directory.join("nsupdate"), "").unwrap();
    rootfs::add_program(&directory.join("nsupdate"), Path::new(NSUPDATE), Path::new("usr/bin/nsupdate")).unwrap();
    for host in HOSTS {
        shell(cluster, host, "chmod -R a+rX nsupdate; tar -C nsupdate -c . | rconctl import - localhost/dns-failover").unwrap();
    }
    shell(cluster, "h1", &format!("cp -r '{EXAMPLE}' dns")).unwrap();
    fs::write(directory.join("dns/named.conf"), NAMED_CONF).unwrap();
    fs::write(directory.join("dns/zone"), ZONE).unwrap();
    let script = format!(
        "cd dns; bind='{}'; libraries=$(echo \"$bind\"/usr/lib/*-linux-gnu)
         LD_LIBRARY_PATH=$libraries \"$bind/usr/sbin/tsig-keygen\" failover >tsig.key
         LD_LIBRARY_PATH=$libraries \"$bind/usr/sbin/named\" -g -n 1 -c named.conf >named.log 2>&1 &
         RECORD=www.example.test DNS_SERVER=10.99.0.11 DNS_PORT=5353 rconctl stack deploy --detach --resolve-image never -c compose.yaml dns",
        bind.display()
    );
    shell(cluster, "h1", &script).unwrap();
}

#[test]
fn the_example_job_points_a_name_at_each_holder_and_its_failure_is_a_problem() {
    let Some(binaries) = machine_can().then(|| Binaries::find().unwrap()) else { return };
    let places = [binaries.directory().with_file_name("bind9"), "/".into()];
    let Some(bind) = places.into_iter().find(|path| path.join("usr/sbin/named").is_file() && Path::new(NSUPDATE).is_file()) else {
        eprintln!("SKIPPED: there is no BIND; `./dev test` downloads Debian's packages");
        return;
    };
    let cluster = Cluster::one_manager(3);
    let h1 = cluster.rconctl("h1");
    deploy_example(&cluster, &bind);
    let wait_for_record = |holder: &str| {
        eventually("the name points at the holder", || {
            let record = shell(&cluster, "h1", "dig +short +time=1 +tries=1 -p 5353 @10.99.0.11 www.example.test")?;
            ensure!(record.trim() == holder.replace('h', "10.99.0.1"), "{record}{}", h1.line("service ps --no-trunc dns_update")?);
            Ok(())
        });
    };
    let wait_for_problem = |text: &str| {
        eventually("the status has the problem", || {
            let status = h1.finish(&["status"])?.stdout;
            ensure!(status.contains(text), "{status}");
            Ok(())
        });
    };
    h1.line("swarm update --floating-address-job dns_update").unwrap();
    let first = holder(&cluster, "h1", "");
    assert_ne!(first, "h1", "the leader is chosen last");
    wait_for_record(first);

    cluster.lab.off(first).unwrap();
    wait_for_record(holder(&cluster, "h1", first));

    h1.line("service update -d --no-resolve-image --restart-condition none --env-add RECORD=other.example.test dns_update").unwrap();
    wait_for_problem("It is the job of the floating address");
    h1.line("service rm dns_update").unwrap();
    wait_for_problem("The job of the floating address cannot run");
}
