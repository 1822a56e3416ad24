//! Archives of images that other tools read and write, and pruning.

use std::fs;

use rcon_lab::DockerEngine;
use rcon_tests::{
    Cluster, IMAGE, machine_can,
    registry::{Layout, Registry, tool},
};

use super::{assert_changed, output, shell, skopeo};

#[test]
fn a_saved_image_is_read_by_others_and_comes_back_whole() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.run(&["tag", IMAGE, "registry.lan:5000/team/web:1.2"]).unwrap();
    let before = h1.object(&["image", "inspect", IMAGE]).unwrap();
    assert_eq!(before["RepoTags"], serde_json::json!(["busybox:latest", "registry.lan:5000/team/web:1.2"]));
    let file = cluster.lab.directory().join("saved.tar").display().to_string();
    h1.run(&["save", "-o", &file, IMAGE, "registry.lan:5000/team/web:1.2"]).unwrap();

    let diff_ids = |image: &str| skopeo(&cluster, &["inspect", "--config", "--format", "{{.RootFS.DiffIDs}}", image]);
    let layer = before["RootFS"]["Layers"][0].as_str().unwrap();
    assert_eq!(diff_ids(&format!("docker-archive:{file}:busybox:latest")), format!("[{layer}]"));
    assert_eq!(diff_ids(&format!("oci-archive:{file}:1.2")), format!("[{layer}]"));

    h1.fail(&["rmi", before["Id"].as_str().unwrap()]).unwrap();
    h1.run(&["rmi", "--force", before["Id"].as_str().unwrap()]).unwrap();
    assert!(h1.rows(&["images"]).unwrap().is_empty());
    let loaded = h1.run(&["load", "-i", &file]).unwrap();
    assert_eq!(loaded, "Loaded image: busybox:latest\nLoaded image: registry.lan:5000/team/web:1.2");
    assert_eq!(h1.object(&["image", "inspect", IMAGE]).unwrap(), before);
    assert_eq!(shell(&h1, "registry.lan:5000/team/web:1.2", "cat /www/index.html"), "a page");
}

#[test]
fn archives_of_other_tools_are_loaded_with_all_that_layers_can_do() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let file = |name: &str| cluster.lab.directory().join(name).display().to_string();
    for (kind, tag) in [("docker-archive", "docker:1"), ("oci-archive", "oci:1")] {
        let path = file(kind);
        skopeo(&cluster, &["copy", "--quiet", &layout.image("changed"), &format!("{kind}:{path}:{tag}")]);
        assert_eq!(h1.run(&["load", "-i", &path]).unwrap(), format!("Loaded image: {tag}"));
        assert_changed(&h1, tag);
    }
    let history = h1.rows(&["history", "docker:1"]).unwrap();
    assert!(history.iter().any(|step| step["CreatedBy"] == "umoci insert"), "{history:?}");

    fs::write(file("none"), "not an image archive").unwrap();
    let cut = fs::read(file("oci-archive")).unwrap();
    fs::write(file("cut"), &cut[..cut.len() / 2]).unwrap();
    tool("tar", &["-cf", &file("rootfs"), "-C", "/", "etc/hostname"]);
    for bad in ["none", "cut", "rootfs"] {
        let complaint = h1.fail(&["load", "-i", &file(bad)]).unwrap();
        assert!(complaint.contains("hint:"), "{bad}: {complaint}");
    }
    h1.run(&["rmi", "docker:1"]).unwrap();
    assert_changed(&h1, "oci:1");
}

#[test]
fn a_docker_engine_loads_what_is_saved_here_and_what_it_saves_is_loaded() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let Some(engine) = DockerEngine::start(&cluster.lab, "h1").unwrap() else {
        return eprintln!("SKIPPED: no dockerd; Debian's docker.io has it");
    };
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let docker = |line: &str| {
        let line = format!("{} {line}", engine.client());
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap().success().unwrap().trim().to_owned()
    };
    let file = |name: &str| cluster.lab.directory().join(name).display().to_string();
    // With compressed layers, whiteouts and links across layers.
    let made = file("made.tar");
    skopeo(&cluster, &["copy", "--quiet", &layout.image("changed"), &format!("oci-archive:{made}:changed:1")]);
    h1.run(&["load", "-i", &made]).unwrap();
    cluster.import_image("h1");
    let ours = file("ours.tar");
    h1.run(&["save", "-o", &ours, "changed:1", IMAGE]).unwrap();
    let loaded = docker(&format!("load -i {ours}"));
    assert!(loaded.contains("Loaded image: changed:1") && loaded.contains("Loaded image: busybox:latest"), "{loaded}");
    let look = "cd /root; ls; cat link; ls hidden; stat -c %h linked";
    let run = format!("run --rm --network none changed:1 sh -c '{look}'");
    assert_eq!(docker(&run), shell(&h1, "changed:1", look));
    let layers = |inspected: &str| serde_json::from_str::<serde_json::Value>(inspected).unwrap()[0]["RootFS"]["Layers"].clone();
    let here = h1.run(&["image", "inspect", "changed:1"]).unwrap();
    assert_eq!(layers(&docker("image inspect changed:1")), layers(&here));

    // And back, with a layer that it has made itself.
    docker("run --name author --network none busybox sh -c 'echo written > /page; rm /www/index.html; ln -s /page /link'");
    docker("commit -c 'CMD [\"cat\", \"/link\"]' -c 'ENV BY=docker' author theirs:2");
    let theirs = file("theirs.tar");
    docker(&format!("save -o {theirs} theirs:2 changed:1"));
    for image in ["changed:1", IMAGE] {
        h1.run(&["rmi", image]).unwrap();
    }
    assert_eq!(h1.run(&["load", "-i", &theirs]).unwrap().lines().count(), 2);
    assert_eq!(output(&h1, "theirs:2"), "written");
    assert_eq!(shell(&h1, "theirs:2", "ls /www; echo $BY"), "cgi-bin\ndocker");
    assert_changed(&h1, "changed:1");
}

#[test]
fn images_without_names_are_pruned_and_those_in_use_stay() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let h1 = cluster.rconctl("h1");
    let root = cluster.lab.directory().join("rootfs");
    for page in ["first", "second", "third"] {
        if root.exists() {
            fs::remove_dir_all(&root).unwrap();
        }
        rcon_lab::rootfs::make(&root, page).unwrap();
        cluster.import_image("h1");
        if page == "first" {
            h1.run(&["create", "--name", "user", "--network", "none", IMAGE, "true"]).unwrap();
        }
    }
    assert_eq!(h1.rows(&["images", "--filter", "dangling=true"]).unwrap().len(), 2);
    let pruned = h1.run(&["image", "prune", "--force"]).unwrap();
    assert!(pruned.contains("deleted: sha256:") && !pruned.ends_with(" 0B"), "{pruned}");
    assert_eq!(h1.rows(&["images"]).unwrap().len(), 2);
    h1.run(&["rm", "user"]).unwrap();
    h1.run(&["image", "prune", "--force", "--all", "--filter", "until=1h"]).unwrap();
    assert_eq!(h1.rows(&["images"]).unwrap().len(), 2, "they are younger than that");
    h1.run(&["image", "prune", "--force", "--all"]).unwrap();
    assert!(h1.rows(&["images"]).unwrap().is_empty());
}
