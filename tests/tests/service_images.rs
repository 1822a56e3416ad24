//! How the image of a service reaches its nodes: from peers, or from a registry.

use std::{fs, time::Duration};

use rcon_tests::{
    Cluster, IMAGE, eventually, machine_can,
    registry::{Layout, Registry, Security, Troublemaker},
};

use crate::services::{SERVER, nodes};

#[test]
fn replicas_spread_over_three_hosts_without_a_registry_and_keep_their_image_when_its_tag_moves() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(3);
    cluster.import_image("h2");
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("service create -d --name web --replicas 0 {SERVER}")).unwrap();
    fs::write(cluster.lab.directory().join("rootfs/www/index.html"), "another page\n").unwrap();
    cluster.import_image("h2");

    h1.line("service scale -d web=6").unwrap();
    let tasks = h1.wait_for_tasks("web", 6);
    assert_eq!(nodes(&tasks), ["h1", "h1", "h2", "h2", "h3", "h3"]);
    for task in &tasks {
        assert!(task.image.starts_with("busybox:latest@sha256:"), "{task:?}");
        assert_eq!(h1.run(&["service", "exec", &task.name, "cat", "/www/index.html"]).unwrap(), "a page");
    }
    let events = cluster.rconctl("h3").line("events --since 10m --until 0s --filter event=pull").unwrap();
    assert_eq!(events.lines().count(), 1, "two tasks share one transfer: {events}");
}

#[test]
#[ignore = "starts fourteen hosts; `./dev test --all` runs it"]
fn an_image_that_one_of_many_nodes_has_is_found() {
    if !machine_can() {
        return;
    }
    // More nodes than a pull asks first, and several images, so that the hash misses the source for some.
    let cluster = Cluster::one_manager(14);
    let h1 = cluster.rconctl("h1");
    cluster.import_image("h14");
    for number in 2..8 {
        fs::write(cluster.lab.directory().join("rootfs/www/index.html"), format!("page {number}")).unwrap();
        cluster.import_image("h14");
        let name = format!("web{number}");
        h1.line(&format!("service create -d --name {name} --constraint node.hostname==h{number} {SERVER}")).unwrap();
        h1.wait_for_tasks(&name, 1);
        assert_eq!(h1.tasks(&name).unwrap().len(), 1, "a task was rejected");
        assert_eq!(h1.line(&format!("service exec {name}.1 cat /www/index.html")).unwrap(), format!("page {number}"));
    }
}

#[test]
fn an_imported_image_of_another_architecture_is_scheduled_on_no_node() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h2");
    let (h1, directory) = (cluster.rconctl("h1"), cluster.lab.directory());
    let import = format!("tar -C {}/rootfs -c . | rconctl image import --platform linux/s390x - foreign", directory.display());
    cluster.lab.run("h2", &["sh", "-c", &import]).unwrap().success().unwrap();
    let file = directory.join("compose.yaml");
    fs::write(&file, "services: {web: {image: foreign, command: sleep 1000}}").unwrap();

    h1.line("service create -d --name created foreign sleep 1000").unwrap();
    h1.line(&format!("stack deploy --detach -c {} stack", file.display())).unwrap();
    h1.line(&format!("service create -d --name updated --replicas 0 {SERVER}")).unwrap();
    h1.line("service update -d --image foreign --replicas 1 updated").unwrap();
    for service in ["created", "stack_web", "updated"] {
        assert_eq!(h1.wait_for_task_error(service, "unsupported platform on 2 nodes").state, "Pending");
    }
    h1.line(&format!("service update -d --image {IMAGE} created")).unwrap();
    h1.wait_for_tasks("created", 1);
}

#[test]
fn a_deploy_warns_of_a_platform_that_the_image_lacks() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let import = "tar -c -T /dev/null | rconctl image import --platform linux/arm/v7 - foreign";
    cluster.lab.run("h1", &["sh", "-c", import]).unwrap().success().unwrap();
    let deploy = |platform: &str| {
        let file = cluster.lab.directory().join("compose.yaml");
        fs::write(&file, format!("services: {{web: {{image: foreign, command: sleep 1000, platform: {platform}}}}}")).unwrap();
        let finished = cluster.rconctl("h1").finish(&["stack", "deploy", "--detach", "-c", file.to_str().unwrap(), "stack"]).unwrap();
        assert!(finished.status.success(), "{}", finished.stderr);
        finished.stderr
    };
    let warnings = deploy("linux/amd64");
    assert!(warnings.contains("stack_web has `platform: linux/amd64`, but its image is only for linux/arm/v7"), "{warnings}");
    for platform in ["linux/arm/v7", "linux/aarch64"] {
        let warnings = deploy(platform);
        assert!(!warnings.contains("has `platform:"), "{warnings}");
    }
}

#[test]
fn an_unpinned_service_is_limited_to_the_platform_of_its_import_before_another_architecture_joins() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let (h1, docker) = (cluster.rconctl("h1"), rcon_tests::Docker::rcon(&cluster.lab, "h1"));
    let import = "tar -c -T /dev/null | rconctl image import --platform linux/s390x - foreign";
    cluster.lab.run("h1", &["sh", "-c", import]).unwrap().success().unwrap();
    let platforms =
        |name: &str| h1.object(&["service", "inspect", name]).unwrap()["Spec"]["TaskTemplate"]["Placement"]["Platforms"].clone();
    for (name, flags) in [
        ("pinned", IMAGE.to_owned()),
        ("unpinned", format!("--no-resolve-image {IMAGE}")),
        ("emulated", "--no-resolve-image foreign".into()),
    ] {
        h1.line(&format!("service create -d --replicas 0 --name {name} {flags}")).unwrap();
    }
    let spec =
        serde_json::json!({"Name": "api", "Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}}});
    assert_eq!(docker.request("POST", "/services/create", &spec).unwrap().status, 201);
    let native = platforms("pinned");
    assert_eq!(native.as_array().map(Vec::len), Some(1));
    assert_eq!([platforms("unpinned"), platforms("api")], [native.clone(), native]);
    assert_eq!(platforms("emulated").as_array().map_or(0, Vec::len), 0);
}

#[test]
fn an_unpinned_service_is_limited_to_the_platform_of_an_import_that_only_a_worker_has() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    cluster.import_image("h2");
    let (h1, mut names) = (cluster.rconctl("h1"), (1..).map(|number| format!("web{number}")));
    eventually("h1 knows h2", || {
        let name = names.next().unwrap();
        h1.line(&format!("service create -d --replicas 0 --name {name} --no-resolve-image {IMAGE}"))?;
        let service = h1.object(&["service", "inspect", &name])?;
        anyhow::ensure!(service["Spec"]["TaskTemplate"]["Placement"]["Platforms"][0]["OS"] == "linux", "{service}");
        Ok(())
    });
}

#[test]
fn a_missing_image_shows_on_the_task_until_a_node_has_it() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let (h1, image) = (cluster.rconctl("h1"), "127.0.0.1:1/late");
    let flags = ["--name", "late", "--constraint", "node.hostname==h1", "--restart-delay", "500ms"];
    let create = |more: &[&'static str]| [&["service", "create", "-d"], &flags[..], more, &[image, "sleep", "1000"]].concat();
    let refusal = h1.fail(&create(&[])).unwrap();
    assert!(refusal.contains("could not resolve image") && refusal.contains("`--no-resolve-image`"), "{refusal}");
    h1.run(&create(&["--no-resolve-image"])).unwrap();
    let task = h1.wait_for_task_error("late", "no node has image `127.0.0.1:1/late:latest`");
    assert_eq!(task.state, "Rejected");

    cluster.import_image("h2");
    cluster.rconctl("h2").run(&["tag", IMAGE, image]).unwrap();
    h1.wait_for_tasks("late", 1);
}

/// Pushes an index for arm64 and amd64 under `name`, with the registry's account.
fn push_index(cluster: &Cluster, name: &str) {
    let (layout, storage) = (Layout::make(&cluster.lab), cluster.lab.directory().join("buildah"));
    let buildah = format!("buildah --storage-driver vfs --root {0}/root --runroot {0}/run manifest", storage.display());
    let script = format!(
        "{buildah} create both
         {buildah} add --os linux --arch arm64 both {image}
         {buildah} add --os linux --arch amd64 both {changed}
         {buildah} push --all --tls-verify=false --creds {user}:{password} both docker://{name}",
        image = layout.image("base"),
        changed = layout.image("changed"),
        user = Registry::USER,
        password = Registry::PASSWORD,
    );
    cluster.lab.run("h1", &["sh", "-ec", &script]).unwrap().success().unwrap();
}

#[test]
fn a_private_image_needs_with_registry_auth_and_then_outlives_its_registry() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::one_manager(2);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::Password);
    let (h1, name) = (cluster.rconctl("h1"), format!("{}/private:1", registry.address));
    push_index(&cluster, &name);
    let logged_in = |line: &str| {
        let line = format!("DOCKER_CONFIG={} rconctl {line}", directory.path().display());
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap().success().unwrap()
    };
    logged_in(&format!("login -u {} -p {} {}", Registry::USER, Registry::PASSWORD, registry.address));

    logged_in(&format!(
        "service create -d --name app --mode global --constraint node.hostname==h1 --restart-delay 500ms {name} sleep 1000"
    ));
    h1.wait_for_task_error("app", "access is denied");
    logged_in("service update -d --with-registry-auth app");
    let image = h1.wait_for_tasks("app", 1).remove(0).image;
    assert!(image.starts_with(&format!("{name}@sha256:")), "{image}");
    let spec = h1.object(&["service", "inspect", "app"]).unwrap()["Spec"].to_string();
    assert!(spec.contains("arm64") && spec.contains("amd64") && !spec.contains(&format!("\"{}\"", Registry::PASSWORD)), "{spec}");

    // The pinned digest is that of the index, which h2 can only get from h1 now.
    drop(registry);
    h1.line("service update -d --constraint-rm node.hostname==h1 app").unwrap();
    assert_eq!(nodes(&h1.wait_for_tasks("app", 2)), ["h1", "h2"]);
    // Tasks fetch by digest and set no tag.
    cluster.rconctl("h2").run(&["tag", &image, &name]).unwrap();
    // A pulled copy does not tell what the tag means now.
    let refusal = h1.fail(&["service", "create", "-d", "--name", "second", "--replicas", "0", &name]).unwrap();
    assert!(refusal.contains("could not resolve image"), "{refusal}");
    h1.run(&["service", "create", "-d", "--name", "second", "--replicas", "0", &image]).unwrap();
    assert_eq!(h1.line("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} second").unwrap(), image);
}

/// Pushes an image with this page to a registry's `app:latest`, removes it from the node, and returns its digest.
fn publish(cluster: &Cluster, registry: &Registry, page: &str) -> String {
    let (h1, name) = (cluster.rconctl("h1"), format!("{}/app:latest", registry.address));
    fs::write(cluster.lab.directory().join("rootfs/www/index.html"), page).unwrap();
    cluster.import_image("h1");
    h1.run(&["tag", IMAGE, &name]).unwrap();
    h1.run(&["push", &name]).unwrap();
    let digest = h1.run(&["image", "inspect", "--format", "{{index .RepoDigests 0}}", &name]).unwrap();
    h1.run(&["rmi", &name, IMAGE]).unwrap();
    digest.split_once('@').unwrap().1.to_owned()
}

#[test]
fn a_tag_means_what_its_registry_says_however_slow_it_is_and_whatever_a_node_has() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let proxy = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    let (h1, name) = (cluster.rconctl("h1"), format!("{}/app:latest", proxy.address));
    let digest_of = |service: &str| {
        let image = h1.run(&["service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", service]).unwrap();
        image.split_once('@').unwrap().1.to_owned()
    };
    cluster.import_image("h1");
    h1.run(&["tag", IMAGE, &name]).unwrap();
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, format!("services: {{app: {{image: '{name}', deploy: {{replicas: 0}}}}}}")).unwrap();
    let deploy = ["stack", "deploy", "-c", file.to_str().unwrap(), "shop"];

    let first = publish(&cluster, &registry, "first");
    h1.run(&deploy).unwrap();
    assert_eq!(digest_of("shop_app"), first, "the imported copy hides the registry");
    proxy.requests();
    h1.run(&deploy).unwrap();
    assert_eq!(Vec::from_iter(proxy.requests().into_iter().filter(|request| request.contains("/app/"))), ["HEAD /v2/app/manifests/latest"]);

    let second = publish(&cluster, &registry, "second");
    proxy.delay(Duration::from_millis(1100));
    let update = ["service", "update", "-d", "--image", &name, "shop_app"];
    h1.run(&update).unwrap();
    assert_eq!(digest_of("shop_app"), second);

    proxy.delay(Duration::ZERO);
    let fail_once = || (0..6).for_each(|_| proxy.refuse("GET /v2/", 503));
    fail_once();
    let refusal = h1.fail(&deploy).unwrap();
    assert!(refusal.contains("may be older than the service's image"), "{refusal}");
    h1.run(&["rmi", &name]).unwrap();
    fail_once();
    assert!(h1.fail(&update).unwrap().contains("could not resolve image"));
    assert_eq!(digest_of("shop_app"), second);
}

#[test]
fn a_task_without_a_digest_asks_the_registry_and_uses_its_copy_when_that_is_down() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    // Another name for the same registry, so that a push leaves this node's tag alone.
    let (h1, name) = (cluster.rconctl("h1"), "localhost:5000/app:latest");
    cluster.import_image("h1");
    h1.run(&["tag", IMAGE, name]).unwrap();
    let page = || h1.line("service exec app.1 cat /www/index.html").unwrap();

    // The registry has no such name yet.
    h1.line(&format!("service create -q --no-resolve-image --update-monitor 0s --stop-signal KILL --name app {name} sleep 1000")).unwrap();
    assert_eq!(page(), "a page");
    publish(&cluster, &registry, "moved");
    h1.line("service update -q --force app").unwrap();
    assert_eq!(page(), "moved");
    assert!(h1.tasks("app").unwrap().iter().all(|task| task.error.is_empty()));
    drop(registry);
    assert_update_uses_copy(&cluster, "moved");
}

/// Replaces the task of `app`, and checks that it has this page and that the user is told why.
fn assert_update_uses_copy(cluster: &Cluster, page: &str) {
    let h1 = cluster.rconctl("h1");
    let updated = h1.finish(&["service", "update", "-q", "--force", "app"]).unwrap();
    assert!(updated.status.success() && updated.stderr.contains("app.1: its image may be outdated"), "{updated:?}");
    assert_eq!(h1.wait_for_task_error("app", "its image may be outdated").state, "Running");
    assert_eq!(h1.line("service exec app.1 cat /www/index.html").unwrap(), page);
}

#[test]
fn a_task_without_a_digest_uses_its_copy_when_the_newer_image_cannot_be_pulled() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let proxy = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    let (h1, name) = (cluster.rconctl("h1"), format!("{}/app:latest", proxy.address));
    cluster.import_image("h1");
    h1.run(&["tag", IMAGE, &name]).unwrap();
    h1.line(&format!("service create -q --no-resolve-image --update-monitor 0s --stop-signal KILL --name app {name} sleep 1000")).unwrap();
    publish(&cluster, &registry, "moved");
    (0..20).for_each(|_| proxy.refuse("GET /v2/app/", 404));
    assert_update_uses_copy(&cluster, "a page");
}
