//! rcon beside other firewalls: what the doctor says about them, and that the documented remedies work.

use std::{process::Command, sync::LazyLock};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};
use serde_json::json;

const BESIDE_DOCKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/beside-docker.sh");

/// The rules of docs/firewalls.md, which refuse all other connections.
pub const FIREWALL: &str = r#"nft 'table inet own { chain input { type filter hook input priority 0; policy drop;
    ct state established,related accept; iif lo accept; meta l4proto { icmp, ipv6-icmp } accept;
    tcp dport 2377 accept; udp dport { 2377, 4789 } accept; reject; };
    chain forward { type filter hook forward priority 0; policy drop; iifname "rc*" accept; oifname "rc*" accept; }; }'"#;
/// The last arguments of a command that starts a web server on port 80.
pub static SERVER: LazyLock<String> = LazyLock::new(|| format!("--init {IMAGE} httpd -f -h /www"));

/// Whether a client outside the cluster gets the page at a port.
pub fn is_open(cluster: &Cluster, address: &str, port: u16) -> anyhow::Result<String> {
    shell(cluster, "fabric", &format!("timeout 5 busybox wget -qO- http://{address}:{port}/"))
}

/// Runs the `nft` commands that a message names, and counts them.
pub fn run_named_commands(cluster: &Cluster, host: &str, message: &str) -> usize {
    let commands: Vec<&str> = message.split('`').filter(|quoted| quoted.starts_with("nft ")).collect();
    shell(cluster, host, &commands.join(";")).unwrap();
    commands.len()
}

pub fn shell(cluster: &Cluster, host: &str, script: &str) -> anyhow::Result<String> {
    Ok(cluster.lab.run(host, &["sh", "-ec", script])?.success()?)
}

/// The doctor's findings on the firewall of h1, as lines of JSON.
fn findings(cluster: &Cluster) -> String {
    let report = cluster.rconctl("h1").finish(&["doctor", "--format", "json"]).unwrap().stdout;
    report.lines().filter(|line| line.contains(r#""Subject":"firewall""#)).collect::<Vec<_>>().join("\n")
}

#[test]
fn plain_overlays_pass_a_firewall_that_opens_their_port_for_new_connections() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.rconctl("h1").run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted=false", "plain"]).unwrap();
    for host in ["h1", "h2"] {
        cluster.import_image(host);
        cluster.rconctl(host).run(&["run", "-d", "--name", &format!("on-{host}"), "--network", "plain", IMAGE, "sleep", "1000"]).unwrap();
    }
    let is_untracked = || shell(&cluster, "h1", "nft list table inet rcon").unwrap().contains("notrack");
    assert!(is_untracked());
    let rules = "ct state established,related accept; ct state new tcp dport 2377 accept; ct state new udp dport { 2377, 4789 } accept";
    let table = format!("table inet filter {{ chain input {{ type filter hook input priority 0; policy drop; {rules}; }}; }}");
    cluster.lab.run("h1", &["nft", &table]).unwrap().success().unwrap();
    eventually("the overlay passes", || cluster.rconctl("h1").run(&["network", "doctor", "on-h1", "on-h2"]));
    let found = findings(&cluster);
    assert!(found.contains(r#""ok""#), "{found}");

    shell(&cluster, "h1", "nft delete table inet filter").unwrap();
    eventually("tracking ends with the firewall", || {
        ensure!(is_untracked());
        Ok(())
    });
}

#[test]
fn a_warning_about_another_firewall_ends_with_its_cause() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.run(&["run", "-d", IMAGE, "sleep", "1000"]).unwrap();
    let mentions_it = |verb: &str| {
        let said = h1.finish(&[verb]).unwrap();
        format!("{}{}", said.stdout, said.stderr).contains("drops forwarded")
    };
    for program in ["iptables-nft", "iptables-legacy"] {
        if let Err(error) = shell(&cluster, "h1", &format!("{program} -P FORWARD DROP")) {
            eprintln!("SKIPPED: `{program}` does not work here: {error}");
            continue;
        }
        eventually(&format!("the daemon warns of {program}"), || {
            // Has the rules read now: the kernel announces no change of legacy iptables.
            h1.finish(&["network", "doctor", "h1", "198.51.100.1"])?;
            ensure!(mentions_it("info"));
            Ok(())
        });
        assert!(mentions_it("doctor"));
        shell(&cluster, "h1", &format!("{program} -A FORWARD -i rc+ -j ACCEPT; {program} -A FORWARD -o rc+ -j ACCEPT")).unwrap();
        assert!(!mentions_it("doctor") && !mentions_it("info"), "the rules of {program} accept rcon's interfaces");
    }
}

#[test]
fn one_step_beside_docker_opens_all_networks_and_those_created_later() {
    if !machine_can() {
        return;
    }
    if Command::new("iptables").arg("--version").output().is_err() {
        return eprintln!("SKIPPED: there is no `iptables`");
    }
    let cluster = Cluster::up(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let docker = "iptables -N DOCKER-USER; iptables -A DOCKER-USER -j RETURN; iptables -A FORWARD -j DOCKER-USER; iptables -P FORWARD DROP";
    shell(&cluster, "h1", docker).unwrap();
    let found = findings(&cluster);
    assert!(found.contains("warning") && found.contains("systemctl enable --now rcon-beside-docker"), "{found}");

    let before = shell(&cluster, "h1", "iptables -S").unwrap();
    shell(&cluster, "h1", &format!("sh {BESIDE_DOCKER} start; sh {BESIDE_DOCKER} start")).unwrap();
    h1.run(&["network", "create", "local"]).unwrap();
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "over"]).unwrap();
    for (network, port) in [("bridge", 8080), ("local", 8081), ("over", 8082)] {
        let publish = format!("{port}:80");
        h1.run(&["run", "-d", "--name", &format!("on-{network}"), "--network", network, "-p", &publish, IMAGE, "httpd", "-f"]).unwrap();
        h1.run(&["network", "doctor", &format!("on-{network}"), "198.51.100.1"]).unwrap();
        eventually("the port answers", || shell(&cluster, "fabric", &format!("busybox nc -w 2 10.99.0.11 {port} </dev/null")));
    }
    let found = findings(&cluster);
    assert!(found.contains(r#""ok""#), "{found}");
    assert_eq!(shell(&cluster, "h1", &format!("sh {BESIDE_DOCKER} stop; iptables -S")).unwrap(), before);
}

#[test]
fn a_published_port_is_closed_by_the_firewall_of_each_node_until_the_named_command_opens_it() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    for host in ["h1", "h2"] {
        shell(&cluster, host, FIREWALL).unwrap();
        cluster.import_image(host);
    }
    let rconctl = |line: &str| shell(&cluster, "h1", &format!("rconctl {line} 2>&1")).unwrap();
    rconctl("network create --driver overlay --attachable --ipv6 app");
    let service = "service create --no-resolve-image --network app --update-monitor 1s";
    let keys = "init: true, command: httpd -f -h /www, ports: ['8084:80'], deploy: {update_config: {monitor: 100ms}}";
    let stack = format!("services:\n  web: {{image: '{IMAGE}', {keys}}}");
    for (port, command) in [
        (8080, format!("run -d -p 8080:80 {}", *SERVER)),
        (8081, format!("{service} -q --name mesh --constraint node.hostname==h2 -p 8081:80 {}", *SERVER)),
        (8082, format!("{service} -d --name own --constraint node.hostname==h1 -p mode=host,published=8082,target=80 {}", *SERVER)),
        (8083, "service update -q --no-resolve-image --publish-add 8083:80 mesh".to_owned()),
        (8084, format!("stack deploy --resolve-image never -c - shop 2>&1 <<'END'\n{stack}\nEND\n:")),
    ] {
        let said = rconctl(&command);
        assert!(said.contains(&format!("closes port {port}/tcp")) && (port == 8080 || said.contains("on h1, h2")), "{said}");
        eventually("the host reaches it", || shell(&cluster, "h1", &format!("timeout 5 busybox wget -qO- http://127.0.0.1:{port}/")));
        let addresses = ["10.99.0.11", "[fd00:99::11]"];
        assert!(addresses.iter().all(|address| is_open(&cluster, address, port).is_err()), "{port} is open");
        assert_eq!(run_named_commands(&cluster, "h1", &said), 1, "{said}");
        for address in addresses {
            eventually(&format!("{address}:{port} is open"), || is_open(&cluster, address, port));
        }
        assert!(is_open(&cluster, "10.99.0.12", port).is_err(), "each node has its own firewall");
        run_named_commands(&cluster, "h2", &said);
    }
    assert!(findings(&cluster).contains(r#""ok""#));
    let spec = json!({"Name": "api", "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}}, "Mode": {"Replicated": {"Replicas": 0}},
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8085}]}});
    let created =
        shell(&cluster, "h1", &format!("curl -fsS --unix-socket /run/rcond/docker.sock --json '{spec}' http://h1/services/create"));
    assert!(created.as_ref().unwrap().contains("`nft insert rule inet own input tcp dport 8085 accept`"), "{created:?}");

    cluster.lab.kill("h1", None).unwrap();
    shell(&cluster, "h1", "nft insert rule inet own input tcp dport 8080 reject").unwrap();
    assert!(is_open(&cluster, "10.99.0.11", 8080).is_err() && is_open(&cluster, "10.99.0.11", 8082).is_ok(), "the kernel decides alone");
    cluster.lab.start("h1").unwrap();
}
