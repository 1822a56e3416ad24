//! The names and fixed addresses of a Compose file's services.

use std::{fs, net::UdpSocket, time::Duration};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, inside, machine_can};

/// Serves the name of its node.
const SERVER: &str = r#"stop_signal: KILL
    environment: {NODE: "{{.Node.Hostname}}"}
    command: [sh, -c, "echo $$NODE >/www/index.html; exec httpd -f -h /www"]"#;

fn deploy(cluster: &Cluster, text: &str) -> anyhow::Result<String> {
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, text)?;
    cluster.rconctl("h1").line(&format!("stack deploy --detach=false -c {} app", file.display()))
}

/// Waits until the task of `client` gets a page from the server on that node.
#[track_caller]
fn expect_page(cluster: &Cluster, name: &str, node: &str) {
    eventually(&format!("{name} is served on {node}"), || {
        let page = cluster.rconctl("h1").line(&format!("service exec app_client.1 timeout 3 wget -qO- http://{name}/"))?;
        ensure!(page == node, "{page}");
        Ok(())
    });
}

#[test]
fn a_fixed_address_follows_its_service_through_an_update_and_the_loss_of_its_node() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    // The address is the first that a VIP would get.
    let file = |address: &str, constraint: &str| {
        format!(
            "services:
  client:
    image: {IMAGE}
    {SERVER}
    dns: [172.30.5.2]
    deploy: {{placement: {{constraints: [node.hostname==h1]}}}}
  resolver:
    image: {IMAGE}
    {SERVER}
    networks: {{default: {{ipv4_address: {address}}}}}
    deploy:
      placement: {{constraints: [{constraint}]}}
      update_config: {{monitor: 100ms}}
      x-rcon: {{reschedule_after: 5s}}
networks:
  default: {{ipam: {{config: [{{subnet: 172.30.5.0/24}}]}}}}
"
        )
    };
    let refusal = format!("{:#}", deploy(&cluster, &file("172.30.6.2", "node.hostname==h1")).unwrap_err());
    assert!(refusal.contains("172.30.6.2") && h1.line("service ls -q").unwrap().is_empty(), "{refusal}");
    deploy(&cluster, &file("172.30.5.2", "node.hostname==h1")).unwrap();
    expect_page(&cluster, "172.30.5.2", "h1");
    let answer = h1.line("service exec app_client.1 nslookup -type=a resolver.").unwrap();
    assert!(answer.lines().any(|line| line.ends_with(" 172.30.5.2")), "{answer}");

    h1.line("node update --label-add resolver=no h1").unwrap();
    deploy(&cluster, &file("172.30.5.2", "node.labels.resolver!=no")).unwrap();
    expect_page(&cluster, "172.30.5.2", "h2");
    let id = cluster.rconctl("h2").line("ps -q --no-trunc").unwrap();
    let server = inside(&cluster.network_of("h2", &id), || UdpSocket::bind("172.30.5.2:53").unwrap());
    server.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    eventually("the client's query arrives", || {
        h1.finish(&["service", "exec", "app_client.1", "nslookup", "-type=a", "-timeout=1", "outside.test."])?;
        Ok(server.recv(&mut [0; 512])?)
    });
    drop(server);

    h1.line("node update --label-rm resolver h1").unwrap();
    cluster.lab.off("h2").unwrap();
    expect_page(&cluster, "172.30.5.2", "h1");
}

#[test]
fn every_name_of_a_service_resolves_and_a_task_reaches_itself_before_it_is_healthy() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let check = |names: &str| {
        let test = format!("for name in {names}; do wget -qO- http://$$name/ || exit 1; done");
        format!("healthcheck: {{test: '{test}', start_period: 1m, start_interval: 200ms}}")
    };
    let (by_vip, by_dnsrr) = (check("feed app_feed tenant.feed.test"), check("mail"));
    // A new cluster leaves WireGuard's usual port to a VPN server.
    let file = format!(
        "services:
  client:
    image: {IMAGE}
    {SERVER}
    hostname: gateway.corp.test
    ports: ['51820:51820/udp']
  feed:
    image: {IMAGE}
    {SERVER}
    container_name: tenant.feed.test
    {by_vip}
  mail:
    image: {IMAGE}
    {SERVER}
    hostname: smtp
    domainname: corp.test
    deploy: {{endpoint_mode: dnsrr, replicas: 2}}
    {by_dnsrr}
"
    );
    deploy(&cluster, &file).unwrap();
    for name in ["tenant.feed.test", "smtp"] {
        expect_page(&cluster, name, "h1");
    }
    let page = eventually("a host name with dots resolves", || {
        cluster.rconctl("h1").line("service exec app_feed.1 timeout 3 wget -qO- http://gateway.corp.test/")
    });
    assert_eq!(page, "h1");
}
