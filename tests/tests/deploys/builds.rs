//! The images of deploys: the same after a prune and on every node, and independent of their registry once they run.

use std::fs;

use anyhow::ensure;
use rcon_tests::{
    Cluster, IMAGE, Standby, eventually, machine_can,
    registry::{Registry, Security},
};

/// Two stages, neither of which is reproducible.
const DOCKERFILE: &str = "FROM base:1 AS first\nRUN cat /proc/sys/kernel/random/uuid >/first\n\
                          FROM base:1\nCOPY --from=first /first /\nCOPY version /\nRUN cat /proc/sys/kernel/random/uuid >/second\n";

fn write(cluster: &Cluster, name: &str, text: &str) {
    fs::create_dir_all(cluster.lab.directory().join("app")).unwrap();
    fs::write(cluster.lab.directory().join("app").join(name), text).unwrap();
}

/// Deploys a service that is built from [`DOCKERFILE`], and returns its image.
fn deploy(cluster: &Cluster, flags: &str) -> String {
    write(cluster, "Dockerfile", DOCKERFILE);
    write(cluster, "compose.yaml", "services: {app: {build: {context: ., network: none}, deploy: {replicas: 0}}}");
    let (h1, file) = (cluster.rconctl("h1"), cluster.lab.directory().join("app/compose.yaml"));
    h1.line(&format!("stack deploy --detach {flags} -c {} shop", file.display())).unwrap();
    h1.line("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} shop_app").unwrap()
}

/// Gives h1 a new image `base:1`.
fn import_base(cluster: &Cluster, version: &str) {
    let h1 = cluster.rconctl("h1");
    cluster.import_image("h1");
    let container = h1.line(&format!("create {IMAGE} true")).unwrap();
    h1.run(&["commit", "--change", &format!("ENV BASE={version}"), &container, "base:1"]).unwrap();
    h1.run(&["rm", &container]).unwrap();
}

#[test]
fn unchanged_sources_give_the_same_image_after_any_prune() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let h1 = cluster.rconctl("h1");
    import_base(&cluster, "1");
    write(&cluster, "version", "1");
    let first = deploy(&cluster, "-q");
    h1.line("system prune -af").unwrap();
    assert_eq!(h1.line("builder prune -af").unwrap(), "Total reclaimed space: 0B");
    assert_eq!(deploy(&cluster, "-q"), first);

    let rebuilt = deploy(&cluster, "-q --no-cache");
    assert_ne!(rebuilt, first);
    h1.line("builder prune -af").unwrap();
    assert_eq!(deploy(&cluster, "-q"), rebuilt);
    write(&cluster, "version", "2");
    assert_ne!(deploy(&cluster, "-q"), rebuilt);
}

#[test]
fn a_build_on_another_node_starts_from_the_managers_base_image() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let h2 = cluster.rconctl("h2");
    write(&cluster, "version", "1");
    cluster.import_image("h2");
    h2.run(&["tag", IMAGE, "base:1"]).unwrap();
    for version in ["old", "patched"] {
        import_base(&cluster, version);
        let image = deploy(&cluster, "-q --build-node h2");
        let variables = h2.run(&["image", "inspect", "--format", "{{json .Config.Env}}", &image]).unwrap();
        assert!(variables.contains(&format!("BASE={version}")), "{variables}");
    }
}

#[test]
fn the_image_of_a_running_service_is_copied_to_a_second_node_and_to_its_standby() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(3);
    // Only h1 reaches it.
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let (h1, tag) = (cluster.rconctl("h1"), format!("{}/app:1", registry.address));
    cluster.import_image("h1");
    h1.run(&["tag", IMAGE, &tag]).unwrap();
    h1.run(&["push", &tag]).unwrap();
    let id = h1.run(&["image", "inspect", "--format", "{{.Id}}", &tag]).unwrap();
    let flags = "--stop-signal KILL --constraint node.role==manager --mount src=data,dst=/data";
    h1.line(&format!("service create -d --name db {flags} {tag} sleep 1000")).unwrap();
    let has_image = |host: &str| cluster.rconctl(host).run(&["image", "inspect", &id]).is_ok();
    let (holder, other) = eventually("a worker has the image", || {
        ensure!(has_image("h2") || has_image("h3"));
        Ok(if has_image("h2") { ("h2", "h3") } else { ("h3", "h2") })
    });
    cluster.rconctl(holder).line("system prune -af").unwrap();
    assert!(has_image(holder) && !has_image(other));

    if Standby::is_supported() {
        h1.line("service update -d --constraint-rm node.role==manager db").unwrap();
        h1.line(&format!("volume replicate --size 256M --standby {other} data")).unwrap();
        eventually("the standby has the image", || {
            ensure!(has_image(other));
            Ok(())
        });
    }
}
