//! An update within one tag gives a service the registry's image or the newest build, and is refused if it has neither.

use std::fs;

use rcon_tests::{
    Client, Cluster, Docker, IMAGE, eventually, machine_can,
    registry::{Registry, Security, Troublemaker, response},
};

const FORCE: &str = "service update -d --force shop_app";
const OLDER: &str = "may be older than the service's image";

/// Writes the file of the stack `shop`, and returns the arguments that deploy it.
fn stack(cluster: &Cluster, image: &str) -> String {
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, format!("services: {{app: {{image: '{image}', deploy: {{replicas: 0}}}}}}")).unwrap();
    format!("stack deploy -c {} shop", file.display())
}

fn image(cluster: &Cluster) -> String {
    cluster.rconctl("h1").line("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} shop_app").unwrap()
}

/// Runs a command that must succeed, and returns its warnings.
fn warnings(cluster: &Cluster, host: &str, line: &str) -> String {
    let finished = cluster.rconctl(host).finish(&Vec::from_iter(line.split(' '))).unwrap();
    assert!(finished.status.success(), "{finished:?}");
    finished.stderr
}

#[track_caller]
fn assert_says(output: &str, text: &str) {
    assert!(output.contains(text), "no `{text}` in: {output}");
}

#[track_caller]
fn assert_is_refused(cluster: &Cluster, tag: &str, cause: &str) {
    let before = image(cluster);
    for line in [stack(cluster, tag), format!("service update -d --image {tag} shop_app")] {
        let refusal = cluster.rconctl("h1").fail(&Vec::from_iter(line.split(' '))).unwrap();
        assert_says(&refusal, "could not resolve image");
        assert_says(&refusal, cause);
        assert_eq!(image(cluster), before);
    }
}

#[track_caller]
fn assert_force_keeps_the_image(cluster: &Cluster) {
    let before = image(cluster);
    let said = warnings(cluster, "h1", FORCE);
    assert!(!said.contains("image"), "{said}");
    assert_eq!(image(cluster), before);
}

#[test]
fn a_service_keeps_its_image_when_the_registry_loses_the_tag_or_fails() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let proxy = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    let (h1, tag) = (cluster.rconctl("h1"), format!("{}/app:stable", proxy.address));
    let import_as = |name: &str| {
        cluster.import_image("h1");
        h1.run(&["tag", IMAGE, name]).unwrap();
    };
    import_as("unpushed");
    import_as(&tag);
    h1.run(&["push", &tag]).unwrap();
    h1.line(&stack(&cluster, &tag)).unwrap();
    // Another name of the registry, so that this node's tag stays on the older image.
    let direct = format!("{}/app:stable", registry.address);
    import_as(&direct);
    h1.run(&["push", &direct]).unwrap();
    h1.run(&["rmi", &direct, IMAGE]).unwrap();
    assert_force_keeps_the_image(&cluster);
    let first = image(&cluster);
    h1.line(&stack(&cluster, &tag)).unwrap();
    assert_ne!(image(&cluster), first);

    proxy.intercept(|request, _| request.contains("/manifests/stable").then(|| response(404, &[], b"")));
    assert_is_refused(&cluster, &tag, "to keep the image that the service runs now");
    h1.run(&["rmi", &tag]).unwrap();
    assert_is_refused(&cluster, &tag, "to keep the image that the service runs now");
    h1.run(&["tag", "unpushed", &tag]).unwrap();
    assert_is_refused(&cluster, &tag, OLDER);
    // The lookup fails as in an outage, but without the retries.
    proxy.intercept(|_, _| Some(response(400, &[], b"")));
    assert_is_refused(&cluster, &tag, OLDER);

    // A later build is deployed without the registry.
    let pulled = image(&cluster);
    proxy.intercept(|_, _| None);
    h1.run(&["pull", &pulled]).unwrap();
    proxy.intercept(|_, _| Some(response(400, &[], b"")));
    import_as(&tag);
    h1.line(&stack(&cluster, &tag)).unwrap();
    assert_ne!(image(&cluster), pulled);

    // A build that was never pushed gives way to the registry's image, but not to its denial.
    proxy.intercept(|_, _| None);
    import_as(&tag);
    h1.run(&["rmi", IMAGE]).unwrap();
    let id = h1.run(&["image", "inspect", "--format", "{{.Id}}", &tag]).unwrap();
    h1.run(&["service", "update", "-d", "--image", &id, "shop_app"]).unwrap();
    assert_says(&warnings(&cluster, "h1", &stack(&cluster, &tag)), "is not used, because the registry has that tag");
    assert_eq!(image(&cluster), pulled);
    h1.run(&["service", "update", "-d", "--image", &id, "shop_app"]).unwrap();
    assert_ne!(image(&cluster), pulled);
    h1.run(&["rmi", &tag]).unwrap();
    proxy.intercept(|request, _| request.contains("/manifests/").then(|| response(403, &[], b"")));
    assert_is_refused(&cluster, &tag, "to keep the image that the service runs now");
}

#[test]
fn an_older_build_replaces_a_newer_one_only_when_the_user_moves_the_tag_back() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(2);
    cluster.init();
    cluster.join("h2", "manager");
    eventually("h2 answers as a manager", || cluster.rconctl("h2").line("service ls"));
    let (h1, deploy) = (cluster.rconctl("h1"), stack(&cluster, IMAGE));
    cluster.import_image("h2");
    cluster.import_image("h1");
    h1.line(&deploy).unwrap();
    let first = image(&cluster);
    assert_says(&warnings(&cluster, "h2", &deploy), "another node has a newer build");
    assert_eq!(image(&cluster), first);

    cluster.import_image("h1");
    assert_force_keeps_the_image(&cluster);
    // The prune removes the new build with its tag, which leaves the oldest one, on h2.
    h1.line("image prune -af").unwrap();
    assert_is_refused(&cluster, IMAGE, OLDER);

    cluster.import_image("h1");
    h1.line(&deploy).unwrap();
    assert_ne!(image(&cluster), first);
    h1.run(&["tag", &first, IMAGE]).unwrap();
    h1.line(&deploy).unwrap();
    assert_eq!(image(&cluster), first);

    cluster.import_image("h2");
    assert_says(&warnings(&cluster, "h1", &deploy), "another node has a newer build");
    let newest = image(&cluster);
    assert_ne!(newest, first);
    cluster.rconctl("h2").line(&deploy).unwrap();
    assert_eq!(image(&cluster), newest);
}

#[test]
fn dockers_cli_deploys_a_rebuilt_image_and_is_refused_an_older_one() {
    let Some(cli) = machine_can().then(|| Client::CurrentCli.find_or_skip()).flatten() else { return };
    let cluster = Cluster::one_manager(2);
    let client = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    let docker = |line: &str| client.sh(&format!("docker {line} 2>&1")).unwrap();
    let refusal = |line: &str| client.sh(&format!("! docker {line} 2>&1")).unwrap();
    let deploy = stack(&cluster, IMAGE);
    cluster.import_image("h2");
    docker(&deploy);
    let first = image(&cluster);
    assert_says(&first, "@sha256:");

    cluster.import_image("h1");
    docker(FORCE);
    assert_eq!(image(&cluster), first);
    docker(&deploy);
    let second = image(&cluster);
    assert!(second.contains('@') && second != first, "{second}");

    docker(&format!("rmi {IMAGE}"));
    assert_says(&refusal(&deploy), OLDER);
    assert_eq!(image(&cluster), second);

    docker(&format!("{deploy} --resolve-image never"));
    assert_eq!(image(&cluster), second);
    assert_says(&refusal(&format!("service update -d --image {IMAGE} shop_app")), OLDER);
    assert_eq!(image(&cluster), second);

    // Any other client gets the bare tag that it sends.
    let mut service = client.request("GET", "/services/shop_app", &serde_json::Value::Null).unwrap().json();
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = IMAGE.into();
    client.request("POST", &format!("/services/shop_app/update?version={}", service["Version"]["Index"]), &service["Spec"]).unwrap();
    assert!(!image(&cluster).contains('@'));

    cluster.import_image("h1");
    cluster.rconctl("h1").line(&deploy).unwrap();
    assert_says(&image(&cluster), "@sha256:");
    docker(&format!("service update -d --no-resolve-image --image {IMAGE} shop_app"));
    assert!(!image(&cluster).contains('@'));
}

#[test]
fn dockers_cli_deploys_the_registrys_image_and_is_refused_after_a_denied_lookup() {
    let Some(cli) = (machine_can() && Registry::is_installed()).then(|| Client::CurrentCli.find_or_skip()).flatten() else { return };
    let cluster = Cluster::one_manager(1);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let proxy = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    let (h1, tag) = (cluster.rconctl("h1"), format!("{}/app:stable", proxy.address));
    let client = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    let docker = |line: &str| client.sh(&format!("docker {line} 2>&1")).unwrap();
    let (deploy, update) = (stack(&cluster, &tag), |image: &str| format!("service update -d --image {image} shop_app"));
    let build = || {
        cluster.import_image("h1");
        h1.run(&["tag", IMAGE, &tag]).unwrap();
        h1.run(&["rmi", IMAGE]).unwrap();
        h1.run(&["image", "inspect", "--format", "{{.Id}}", &tag]).unwrap()
    };
    build();
    h1.run(&["push", &tag]).unwrap();
    docker(&deploy);
    let pushed = image(&cluster);
    let unpushed = build();
    for line in [&deploy, &update(&pushed)] {
        h1.line(&update(&unpushed)).unwrap();
        assert_ne!(image(&cluster), pushed);
        docker(line);
        assert_eq!(image(&cluster), pushed);
    }
    h1.run(&["push", &tag]).unwrap();
    docker(&deploy);
    assert_ne!(image(&cluster), pushed);

    proxy.intercept(|request, _| request.contains("/manifests/").then(|| response(403, &[], b"")));
    let pinned = image(&cluster);
    assert_says(&client.sh(&format!("! docker {deploy} 2>&1")).unwrap(), "could not resolve image");
    assert_eq!(image(&cluster), pinned);
    // This command looks nothing up, and tasks may have a login that the client lacks.
    assert_says(&docker(&update(&tag)), "is no longer pinned to a digest");
    assert_eq!(image(&cluster), tag);
}
