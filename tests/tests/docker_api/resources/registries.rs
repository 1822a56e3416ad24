//! Logins, credentials in headers, searches and imports from URLs.

use std::fs;

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{
    Client, Cluster, Docker, eventually, machine_can,
    registry::{Registry, Security},
};
use serde_json::{Value, json};

use super::{column, expect};

#[test]
fn the_docker_cli_logs_in_to_pull_and_push_and_imports_and_searches_at_a_web_server() {
    let Some(cli) = (machine_can() && Registry::is_installed()).then(|| Client::CurrentCli.find_or_skip()).flatten() else { return };
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let docker = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::Password);
    let (host, image) = (&registry.address, format!("{}/team/web:1", registry.address));
    let refusal = |script: &str| {
        let finished = docker.finish(script).unwrap();
        assert!(!finished.status.success(), "{script}: {}", finished.stdout);
        finished.stderr
    };
    assert!(refusal(&format!("docker tag busybox {image}; docker push {image}")).contains("unauthorized"));
    assert!(refusal(&format!("docker pull {image}")).contains("pull access denied"));
    expect(&docker, 401, &format!("GET /distribution/{image}/json"), Value::Null);
    expect(
        &docker,
        401,
        "POST /auth",
        json!({"username": Registry::USER, "password": "wrong", "serveraddress": format!("http://{host}/v2/")}),
    );
    docker.sh(&format!("echo {} | docker login --username {} --password-stdin {host}", Registry::PASSWORD, Registry::USER)).unwrap();
    let pulled = docker.sh(&format!("docker push {image}; docker rmi busybox {image}; docker pull {image}")).unwrap();
    assert!(pulled.contains("Pull complete") && pulled.contains(&format!("Downloaded newer image for {image}")), "{pulled}");

    // Docker's registry has no search, so a web server gives the answer of one that has.
    let site = cluster.lab.directory().join("site");
    fs::create_dir_all(site.join("v1")).unwrap();
    let results = json!({"results": [{"name": "team/web", "star_count": 7}, {"name": "team/webhook", "star_count": 1}]});
    fs::write(site.join("v1/search"), results.to_string()).unwrap();
    let site = site.display();
    docker.sh(&format!("tar -C {site} -czf {site}/root.tgz v1")).unwrap();
    docker.sh(&format!("docker run --detach --network host --volume {site}:/site {image} httpd -f -p 127.0.0.1:8000 -h /site")).unwrap();
    eventually("the web server answers", || {
        ensure!(docker.finish("curl -sf http://127.0.0.1:8000/v1/search")?.status.success());
        Ok(())
    });
    docker.sh("docker import http://127.0.0.1:8000/root.tgz downloaded").unwrap();
    assert_eq!(docker.get("/images/downloaded/json").unwrap()["Comment"], "Imported from http://127.0.0.1:8000/root.tgz");
    expect(&docker, 404, "POST /images/create?fromSrc=http://127.0.0.1:8000/nothing", Value::Null);
    let found = docker.get(r#"/images/search?term=127.0.0.1:8000/web&filters={"stars":["5"]}"#).unwrap();
    assert_eq!(column(&found, "name"), ["team/web"]);
}

#[test]
fn a_pull_without_a_tag_takes_all_tags_of_the_mirror_when_the_registry_is_unreachable() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let config = tempfile::NamedTempFile::new().unwrap();
    fs::write(&config, r#"registry_mirrors = ["http://127.0.0.1:5000"]"#).unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.path().display().to_string()] };
    // The way to Docker Hub is a closed port of the host.
    let environment = [("HTTPS_PROXY", "http://127.0.0.1:9"), ("NO_PROXY", "127.0.0.1")].map(|(name, value)| (name.into(), value.into()));
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, environment: environment.into(), ..HostOptions::default() }]);
    cluster.import_image("h1");
    let _mirror = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let docker = Docker::rcon(&cluster.lab, "h1");
    for tag in [1, 2] {
        expect(&docker, 201, &format!("POST /images/busybox/tag?repo=127.0.0.1:5000/library/web&tag={tag}"), Value::Null);
    }
    expect(&docker, 200, "POST /images/127.0.0.1:5000/library/web/push", Value::Null);
    expect(&docker, 200, "POST /images/create?fromImage=web", Value::Null);
    assert_eq!(docker.get(r#"/images/json?filters={"reference":["web"]}"#).unwrap()[0]["RepoTags"], json!(["web:1", "web:2"]));
}
