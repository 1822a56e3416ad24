//! A tag means what its source says now: the stack's build, or the registry.

use std::fs;

use rcon_tests::{
    Cluster, Docker, IMAGE, machine_can,
    registry::{Registry, Security, Troublemaker, response},
};
use serde_json::{Value, json};

/// Writes a file with the service `app`, which has these keys and no tasks, and returns its path.
fn compose_file(cluster: &Cluster, keys: &str) -> String {
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, format!("services: {{app: {{{keys}, deploy: {{replicas: 0}}}}}}")).unwrap();
    file.display().to_string()
}

fn image_of(cluster: &Cluster, service: &str) -> String {
    cluster.rconctl("h1").run(&["service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", service]).unwrap()
}

/// Imports a new image under `tag`.
fn load(cluster: &Cluster, tag: &str) {
    cluster.import_image("h1");
    cluster.rconctl("h1").run(&["tag", IMAGE, tag]).unwrap();
}

#[test]
fn without_an_answer_from_the_registry_only_a_loaded_image_is_deployed() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let proxy = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    let (h1, tag) = (cluster.rconctl("h1"), format!("{}/app:stable", proxy.address));
    let file = compose_file(&cluster, &format!("image: '{tag}'"));
    let deploy = ["stack", "deploy", "--detach", "-c", &file, "shop"];
    load(&cluster, &tag);
    h1.run(&["push", &tag]).unwrap();
    h1.run(&deploy).unwrap();
    let pushed = image_of(&cluster, "shop_app");
    assert!(pushed.starts_with(&format!("{tag}@sha256:")), "{pushed}");

    // The lookup fails as in an outage, but without the retries. The node still has its copy under the tag.
    proxy.intercept(|_, _| Some(response(400, &[], b"")));
    let (update, create) = (["service", "update", "-d", "--image", &tag, "shop_app"], ["service", "create", "-d", "--name", "new", &tag]);
    for command in [&deploy[..], &update[..], &create[..]] {
        let refusal = h1.fail(command).unwrap();
        assert!(refusal.contains("could not resolve image"), "{refusal}");
    }
    // Docker's client sends the bare tag after its own lookup has failed.
    let docker = Docker::rcon(&cluster.lab, "h1");
    let spec = json!({"Name": "new", "Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": {"ContainerSpec": {"Image": tag}}});
    assert_ne!(docker.request("GET", &format!("/distribution/{tag}/json"), &Value::Null).unwrap().status, 200);
    assert_ne!(docker.request("POST", "/services/create", &spec).unwrap().status, 201);

    proxy.requests();
    assert_eq!(docker.request("POST", "/services/create", &spec).unwrap().status, 201);
    h1.line("service update -d --force --env-add A=1 shop_app").unwrap();
    h1.line(&format!("stack deploy --detach --resolve-image never -c {file} shop")).unwrap();
    assert_eq!(proxy.requests(), Vec::<String>::new());
    assert_eq!([image_of(&cluster, "shop_app"), image_of(&cluster, "new")], [pushed.clone(), tag.clone()]);

    load(&cluster, &tag);
    h1.run(&deploy).unwrap();
    let loaded = image_of(&cluster, "shop_app");
    assert!(loaded.contains('@') && loaded != pushed, "{loaded}");
    proxy.intercept(|_, _| None);
    h1.run(&deploy).unwrap();
    assert_eq!(image_of(&cluster, "shop_app"), pushed);
}

#[test]
fn a_named_image_that_the_registry_lacks_is_built_at_each_deploy_and_only_for_its_stack() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let (h1, tag, context) = (cluster.rconctl("h1"), format!("{}/app:1", registry.address), cluster.lab.directory().join("app"));
    fs::create_dir(&context).unwrap();
    fs::write(context.join("Dockerfile"), "FROM scratch\nCOPY version /\nCMD [\"/version\"]\n").unwrap();
    let deploy_version = |version: &str| {
        fs::write(context.join("version"), version).unwrap();
        h1.line(&format!("stack deploy --detach -q -c {} shop", compose_file(&cluster, &format!("build: ./app, image: '{tag}'")))).unwrap();
        image_of(&cluster, "shop_app")
    };
    let first = deploy_version("1");
    assert!(first.starts_with(&format!("{tag}@sha256:")), "{first}");

    let file = compose_file(&cluster, &format!("image: '{tag}'"));
    let refusal = h1.fail(&["stack", "deploy", "--detach", "-c", &file, "blog"]).unwrap();
    assert!(refusal.contains("a build of stack shop"), "{refusal}");

    // The registry's image does not take over from the sources.
    load(&cluster, &tag);
    h1.run(&["push", &tag]).unwrap();
    h1.line(&format!("stack deploy --detach -c {file} blog")).unwrap();
    let second = deploy_version("2");
    assert!(second != first && second != image_of(&cluster, "blog_app"), "{second}");
}
