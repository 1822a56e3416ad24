//! Traefik and Prometheus, as services that find others through the API.

use std::{collections::BTreeSet, fs};

use anyhow::ensure;
use rcon_tests::{Client, Cluster, Docker, bind_program, eventually};
use serde_json::Value;

use super::{CREATE, cli, cluster, restart_daemon};

/// Serves `$V` and its slot.
const WEB: &str = "--hostname '{{.Task.Slot}}' busybox sh -c 'echo $V $HOSTNAME >/www/index.html; exec httpd -f -p 80 -h /www'";

/// Every target is dropped, so that Prometheus only lists it.
const PROMETHEUS: &str = "
scrape_configs:
  - job_name: swarm
    relabel_configs: [{action: drop, source_labels: [__address__], regex: '.*'}]
    dockerswarm_sd_configs:
      - {host: 'unix:///var/run/docker.sock', role: nodes, refresh_interval: 1s}
      - {host: 'unix:///var/run/docker.sock', role: tasks, refresh_interval: 1s}
";

/// Waits until consecutive requests to the proxy get exactly these pages.
#[track_caller]
fn wait_for_pages(cluster: &Cluster, expected: &[&str]) {
    eventually(&format!("the proxy serves {expected:?}"), || {
        let pages = (0..=expected.len()).map(|_| Ok(cluster.page("h2")?.trim().to_owned())).collect::<anyhow::Result<BTreeSet<_>>>()?;
        ensure!(pages.iter().eq(expected), "{pages:?}");
        Ok(())
    });
}

#[test]
fn traefik_routes_by_labels_and_follows_scaling_an_update_and_a_restart_of_the_daemon() {
    let Some((cli, traefik)) = cli().and_then(|cli| Some((cli, Client::Traefik.find_or_skip()?))) else { return };
    let cluster = cluster(2);
    let h1 = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    h1.sh("docker network create -d overlay front").unwrap();
    h1.sh(&format!(
        "{CREATE} -d --name proxy --network front --constraint node.role==manager -p 8080:80 {} \
         --mount type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock busybox program \
         --global.checkNewVersion=false --global.sendAnonymousUsage=false --entrypoints.web.address=:80 \
         --providers.swarm.exposedByDefault=false --providers.swarm.refreshSeconds=1s --providers.providersThrottleDuration=100ms",
        bind_program(&traefik)
    ))
    .unwrap();
    let labels =
        "-l traefik.enable=true -l 'traefik.http.routers.web.rule=Path(`/`)' -l traefik.http.services.web.loadbalancer.server.port=80";
    h1.sh(&format!("{CREATE} -d --name web --network front {labels} -e V=one {WEB}")).unwrap();
    wait_for_pages(&cluster, &["one 1"]);
    h1.sh("docker service scale -d web=2").unwrap();
    wait_for_pages(&cluster, &["one 1", "one 2"]);

    let proxy = cluster.rconctl("h1").wait_for_tasks("proxy", 1);
    restart_daemon(&cluster, "h1");
    eventually("h1 leads again", || h1.sh("docker service ls"));
    h1.sh("docker service update -d --env-add V=two web").unwrap();
    wait_for_pages(&cluster, &["two 1", "two 2"]);
    assert_eq!(cluster.rconctl("h1").tasks("proxy").unwrap(), proxy);
}

#[test]
fn prometheus_on_a_worker_finds_nodes_and_tasks_only_while_its_service_grants_that() {
    let Some((cli, prometheus)) = cli().and_then(|cli| Some((cli, Client::Prometheus.find_or_skip()?))) else { return };
    let cluster = cluster(2);
    let h1 = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    let read_only = Docker::at(&cluster.lab, "h2", "/run/rcond/container-sockets/docker-ro.sock");
    let is_refused = || {
        let response = read_only.request("GET", "/services", &Value::Null)?;
        ensure!(response.status == 503 && response.body.contains("none of its tasks binds the read-only socket"), "{response:?}");
        Ok(())
    };
    h1.sh("docker network create -d overlay front").unwrap();
    h1.sh(&format!("{CREATE} -q --name web --network front --mode global -e V=hunter2 {WEB}")).unwrap();
    is_refused().unwrap();

    let config = cluster.lab.directory().join("prometheus.yml");
    fs::write(&config, PROMETHEUS).unwrap();
    h1.sh(&format!(
        "docker config create settings {}
         {CREATE} -d --name monitor --user 65534 --constraint node.role==worker -p mode=host,published=8080,target=9090 --config settings {} \
         --mount type=bind,src=/var/run/docker-ro.sock,dst=/var/run/docker.sock busybox program \
         --config.file=/settings --storage.tsdb.path=/tmp/data",
        config.display(),
        bind_program(&prometheus)
    ))
    .unwrap();
    eventually("Prometheus has found both nodes and both tasks", || {
        let url = format!("{}api/v1/targets", cluster.url("h2"));
        let listed: Value =
            serde_json::from_str(&cluster.lab.run("fabric", &["timeout", "5", "busybox", "wget", "-qO-", &url])?.success()?)?;
        let describe = |target: &Value| {
            let label = |name: &str| target["discoveredLabels"][format!("__meta_dockerswarm_{name}")].as_str().unwrap_or("-").to_owned();
            ["node_hostname", "node_role", "service_name", "task_state", "network_name"].map(label).join(" ")
        };
        let found: Vec<String> = listed["data"]["droppedTargets"].as_array().into_iter().flatten().map(describe).collect();
        let expected = ["h1 manager - - -", "h2 worker - - -", "h1 manager web running front", "h2 worker web running front"];
        ensure!(expected.iter().all(|target| found.iter().any(|other| other == target)), "{found:?}");
        Ok(())
    });

    // Below the socket's own redaction: this is all that root on the worker can get from a manager.
    let sent = cluster.with_channel("h2", async |channel| {
        let query = rcon_proto::v1::read_cluster_request::Query::Services(rcon_proto::v1::ListServicesRequest::default());
        let mut client = rcon_rpc::v1::swarm_client::SwarmClient::new(channel);
        format!("{:?}", rcon_rpc::batches::collect(client.read_cluster(rcon_proto::v1::ReadClusterRequest { query: Some(query) })).await)
    });
    assert!(sent.contains("\"web\"") && !sent.contains("hunter2") && !sent.contains("httpd"), "{sent}");
    assert_eq!(Docker::rcon(&cluster.lab, "h2").request("GET", "/services", &Value::Null).unwrap().status, 503);

    h1.sh("docker service rm monitor").unwrap();
    eventually("the grant ends with the task", is_refused);
}
