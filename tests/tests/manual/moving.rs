//! The guide to moving from Docker, on a host where a real Docker Engine runs the project.

use std::fs;

use rcon_lab::DockerEngine;
use rcon_tests::{Client, Cluster, IMAGE, eventually, machine_can};

use super::{
    read,
    script::{self, Step},
};

pub const PAGE: &str = "docs/moving.md";

#[test]
fn a_compose_project_moves_from_docker_with_its_volume() {
    let Some(compose) = machine_can().then(|| Client::CurrentCompose.find_or_skip()).flatten() else { return };
    let cluster = Cluster::one_manager(1);
    let Some(engine) = DockerEngine::start_with_networks(&cluster.lab, "h1").unwrap() else {
        eprintln!("SKIPPED: no Docker Engine is installed");
        return;
    };
    let shell = |line: &str| script::shell(&cluster, "h1", line);
    let (docker, compose) = (engine.client(), format!("DOCKER_HOST=unix://{} {}", engine.socket().display(), compose.display()));
    let (root, curl) = (engine.socket().with_file_name("root").display().to_string(), "curl --noproxy '*' -");
    let page = read(PAGE).replace("docker compose", &compose).replace("/var/lib/docker", &root).replace("curl -", curl);

    let Step::Write { file, content } = script::steps(&page).remove(0) else { panic!("{PAGE} does not begin with its Compose file") };
    fs::write(cluster.lab.directory().join(file), content).unwrap();
    cluster.import_image("h1");
    shell(&format!("rconctl tag {IMAGE} busybox:1.37 && rconctl save busybox:1.37 | {docker} load")).unwrap();
    shell(&format!("{compose} -p app up -d && {docker} exec web sh -c 'echo Hello > /www/index.html'")).unwrap();
    // What `--open-firewall` enables.
    shell(concat!("sh ", env!("CARGO_MANIFEST_DIR"), "/../deploy/beside-docker.sh start")).unwrap();

    script::run(&cluster, &page);

    shell(&format!("rconctl stack rm app && {compose} -p app start")).unwrap();
    assert_eq!(eventually("Docker serves again", || shell(&format!("{curl}fsS -m 5 http://10.99.0.11:8080/"))).trim(), "Hello");
}
