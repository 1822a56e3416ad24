//! Images of a host: archives that others read and write, and registries.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcon_lab::{Daemon, DataDisk, DockerEngine, HostOptions};
use rcon_tests::{
    Cluster, IMAGE, Rconctl, Terminal, machine_can,
    registry::{Layout, Registry, Security, TokenRequest, TokenService, Trouble, Troublemaker, tool},
};

/// Runs an image's own command without a network.
fn output(host: &Rconctl<'_>, image: &str) -> String {
    host.run(&["run", "--rm", "--network", "none", "--pull", "never", image]).unwrap()
}

/// Runs a shell command in a container of an image.
fn shell(host: &Rconctl<'_>, image: &str, command: &str) -> String {
    host.run(&["run", "--rm", "--network", "none", "--pull", "never", image, "sh", "-c", command]).unwrap()
}

/// Checks that `changed` of [`Layout`] is as its layers say.
fn assert_changed(host: &Rconctl<'_>, image: &str) {
    assert_eq!(output(host, image), "the second page");
    assert_eq!(
        shell(host, image, "cd /root; ls; cat link; ls hidden; stat -c %h linked"),
        "hidden\nlink\nlinked\nother\nthird\nlinkedabove\n3"
    );
}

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

    let diff_ids = |image: &str| tool("skopeo", &["inspect", "--config", "--format", "{{.RootFS.DiffIDs}}", image]);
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
        tool("skopeo", &["copy", "--quiet", &layout.image("changed"), &format!("{kind}:{path}:{tag}")]);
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
    tool("skopeo", &["copy", "--quiet", &layout.image("changed"), &format!("oci-archive:{made}:changed:1")]);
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

#[test]
fn what_others_pushed_is_pulled_and_what_is_pushed_keeps_its_digests() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let skopeo = |arguments: &[&str]| cluster.lab.run("h1", &[&["skopeo"], arguments].concat()).unwrap().success().unwrap();
    let digest = |image: &str| skopeo(&["inspect", "--tls-verify=false", "--format", "{{.Digest}}", &format!("docker://{image}")]);
    // Into a layout of its own: skopeo does not compress again what it finds at the other end.
    let zstd = format!("oci:{}:changed", cluster.lab.directory().join("zstd").display());
    tool("skopeo", &["copy", "--quiet", "--dest-compress-format", "zstd", "--format", "oci", &layout.image("changed"), &zstd]);
    for (compression, image) in [("gzip", layout.image("changed")), ("zstd", zstd)] {
        let name = format!("{}/team/{compression}:1", registry.address);
        // Else skopeo sends what it knows to be the same in another compression.
        skopeo(&["copy", "--quiet", "--dest-tls-verify=false", "--preserve-digests", &image, &format!("docker://{name}")]);
        assert!(skopeo(&["inspect", "--tls-verify=false", "--raw", &format!("docker://{name}")]).contains(&format!("+{compression}")));
        let told = h1.run(&["pull", &name]).unwrap();
        assert!(told.contains("Pull complete") && told.contains(&digest(&name)) && told.ends_with(&name), "{told}");
        assert_changed(&h1, &name);
        assert!(h1.run(&["pull", &name]).unwrap().contains("Image is up to date"));

        let copy = format!("{}/other/{compression}:2", registry.address);
        h1.run(&["tag", &name, &copy]).unwrap();
        let told = h1.run(&["push", &copy]).unwrap();
        assert!(told.contains(&digest(&copy)), "{told}");
        assert_eq!(digest(&copy), digest(&name));
        let pinned = format!("{}/other/{compression}@{}", registry.address, digest(&copy));
        assert_changed(&h1, &pinned);
        h1.run(&["rmi", "--force", &pinned]).unwrap();
        h1.run(&["pull", "--quiet", &pinned]).unwrap();
        assert_changed(&h1, &pinned);
    }
}

#[test]
fn a_machine_gets_its_own_image_of_a_name_for_several() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let (name, directory) = (format!("{}/several:1", registry.address), cluster.lab.directory().join("buildah"));
    let (root, run) = (directory.join("root").display().to_string(), directory.join("run").display().to_string());
    let buildah = |arguments: &[&str]| {
        let words = [&["buildah", "--storage-driver", "vfs", "--root", &root, "--runroot", &run, "manifest"], arguments].concat();
        cluster.lab.run("h1", &words).unwrap().success().unwrap()
    };
    buildah(&["create", "several"]);
    buildah(&["add", "--os", "linux", "--arch", "arm64", "several", &layout.image("base")]);
    buildah(&["add", "--os", "linux", "--arch", "amd64", "several", &layout.image("changed")]);
    buildah(&["push", "--all", "--tls-verify=false", "several", &format!("docker://{name}")]);

    h1.run(&["pull", "--platform", "linux/amd64", &name]).unwrap();
    assert_changed(&h1, &name);
    let complaint = h1.fail(&["pull", "--platform", "linux/riscv64", &name]).unwrap();
    assert!(complaint.contains("linux/riscv64") && complaint.contains("linux/arm64"), "{complaint}");
}

#[test]
fn run_pulls_an_image_as_its_flag_says() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let name = format!("{}/web", registry.address);
    let push = |tag: &str| {
        let to = format!("docker://{name}");
        cluster
            .lab
            .run("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &layout.image(tag), &to])
            .unwrap()
            .success()
            .unwrap();
    };
    let run = |pull: &str| h1.finish(&["run", "--rm", "--network", "none", "--pull", pull, &name]).unwrap();
    push("base");
    let never = run("never");
    assert!(never.status.code() == Some(125) && never.stderr.contains("no such image"), "{never:?}");
    let missing = run("missing");
    assert!(missing.stdout == "the first page\n" && missing.stderr.contains("Unable to find image"), "{missing:?}");
    push("changed");
    let missing = run("missing");
    assert!(missing.stdout == "the first page\n" && missing.stderr.is_empty(), "{missing:?}");
    assert_eq!(run("always").stdout, "the second page\n");
}

#[test]
fn a_pull_that_breaks_off_goes_on_and_a_damaged_blob_is_fetched_again() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let to = format!("docker://{}/web", registry.address);
    cluster
        .lab
        .run("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &layout.image("base"), &to])
        .unwrap()
        .success()
        .unwrap();
    let trouble = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    let name = format!("{}/web", trouble.address);
    let blobs = |requests: &[String]| -> Vec<String> {
        requests
            .iter()
            .filter(|request| request.contains("/blobs/"))
            .filter_map(|request| request.split_once("ange: "))
            .map(|(_, range)| range.to_owned())
            .collect()
    };

    trouble.make(&[Trouble::Cut(100_000), Trouble::Cut(100_000)]);
    h1.run(&["pull", &name]).unwrap();
    assert_eq!(blobs(&trouble.requests()), ["bytes=100000-", "bytes=200000-"]);
    assert_eq!(output(&h1, &name), "the first page");

    h1.run(&["rmi", &name]).unwrap();
    trouble.make(&[Trouble::Flip]);
    h1.run(&["pull", &name]).unwrap();
    assert!(blobs(&trouble.requests()).is_empty(), "a damaged blob is fetched from its start");
    assert_eq!(output(&h1, &name), "the first page");

    h1.run(&["rmi", &name]).unwrap();
    trouble.make(&[Trouble::Flip; 3]);
    let complaint = h1.fail(&["pull", &name]).unwrap();
    assert!(complaint.contains("digest"), "{complaint}");
    assert!(h1.rows(&["images"]).unwrap().is_empty(), "nothing is seen of it");

    // A manifest that is still here would not be downloaded.
    h1.run(&["image", "prune", "--force"]).unwrap();
    trouble.make(&[Trouble::Endless]);
    let complaint = h1.fail(&["pull", &name]).unwrap();
    assert!(complaint.contains("more than 4194304 bytes"), "{complaint}");
}

#[test]
fn a_pull_that_fills_the_disk_says_so_and_leaves_room_and_images_as_they_were() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { data: DataDisk::Small { mebibytes: 64 }, ..HostOptions::default() }]);
    let layout = Layout::make(&cluster.lab);
    layout.add_random_file("changed", 80 << 20);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    for tag in ["base", "changed"] {
        let to = format!("docker://{}/web:{tag}", registry.address);
        cluster
            .lab
            .run("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &layout.image(tag), &to])
            .unwrap()
            .success()
            .unwrap();
    }
    let [base, large] = ["base", "changed"].map(|tag| format!("{}/web:{tag}", registry.address));
    // At a terminal each layer has a line of its own, which changes.
    let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &["pull", &base]);
    terminal.expect("Pull complete");
    terminal.expect("Status: Downloaded newer image");
    assert!(terminal.finish().success());
    for _ in 0..2 {
        let complaint = h1.fail(&["pull", &large]).unwrap();
        assert!(complaint.contains("the disk is full"), "{complaint}");
        assert_eq!(h1.rows(&["images"]).unwrap().len(), 1);
        assert_eq!(output(&h1, &base), "the first page");
    }
}

#[test]
fn pulls_of_one_image_at_the_same_time_share_the_work() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let layout = Layout::make(&cluster.lab);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let to = format!("docker://{}/web", registry.address);
    cluster
        .lab
        .run("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &layout.image("changed"), &to])
        .unwrap()
        .success()
        .unwrap();
    let trouble = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    let name = format!("{}/web", trouble.address);
    let h1 = cluster.rconctl("h1");
    let pulled = AtomicBool::new(false);
    thread::scope(|scope| {
        let pulls: Vec<_> = (0..4).map(|_| scope.spawn(|| h1.run(&["pull", "--quiet", &name]).unwrap())).collect();
        // What is on its way is no garbage.
        scope.spawn(|| {
            while !pulled.load(Ordering::Relaxed) {
                h1.run(&["image", "prune", "--force"]).unwrap();
            }
        });
        let outcomes: Vec<_> = pulls.into_iter().map(|pull| pull.join()).collect();
        pulled.store(true, Ordering::Relaxed);
        assert!(outcomes.iter().all(Result::is_ok));
    });
    let mut blobs: Vec<_> =
        trouble.requests().into_iter().filter(|request| request.starts_with("GET") && request.contains("/blobs/")).collect();
    let all = blobs.len();
    blobs.sort();
    blobs.dedup();
    assert_eq!((all, blobs.len()), (4, 4), "three layers and a configuration, each once");
    assert_changed(&h1, &name);
}

#[test]
fn a_login_opens_a_registry_that_wants_one() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::Password);
    let name = format!("{}/web:1", registry.address);
    let home = cluster.lab.directory().join("docker").display().to_string();
    let with_login = |line: &str| {
        let line = format!("export DOCKER_CONFIG={home}; {line}");
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap()
    };
    h1.run(&["tag", IMAGE, &name]).unwrap();
    let complaint = h1.fail(&["push", &name]).unwrap();
    assert!(complaint.contains("denied") && complaint.contains("rconctl login"), "{complaint}");
    let login = |password: &str| {
        with_login(&format!("echo {password} | rconctl login -u {} --password-stdin {}", Registry::USER, registry.address))
    };
    assert!(!login("wrong").status.success());
    login(Registry::PASSWORD).success().unwrap();
    with_login(&format!("rconctl push {name}")).success().unwrap();
    h1.run(&["rmi", &name]).unwrap();
    h1.fail(&["pull", &name]).unwrap();
    with_login(&format!("rconctl run --rm --network none {name} true")).success().unwrap();
    // The login is one for Docker's other tools, too.
    with_login(&format!("skopeo inspect --tls-verify=false --authfile {home}/config.json docker://{name}")).success().unwrap();
    with_login(&format!("rconctl logout {}", registry.address)).success().unwrap();
    assert!(!with_login(&format!("rconctl pull {name}")).status.success());

    // The same with a credential helper, which then has the password instead of the file.
    let helper = format!("{home}/docker-credential-test");
    fs::write(&helper, CREDENTIAL_HELPER).unwrap();
    fs::set_permissions(&helper, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(format!("{home}/config.json"), r#"{"credsStore": "test"}"#).unwrap();
    let with_helper = |line: &str| with_login(&format!("export PATH={home}:$PATH; {line}"));
    assert!(!with_helper(&format!("rconctl pull {name}")).status.success());
    let login = format!("echo {} | rconctl login -u {} --password-stdin {}", Registry::PASSWORD, Registry::USER, registry.address);
    with_helper(&login).success().unwrap();
    assert!(!fs::read_to_string(format!("{home}/config.json")).unwrap().contains("auths"));
    with_helper(&format!("rconctl pull {name}")).success().unwrap();
    with_helper(&format!("rconctl logout {}", registry.address)).success().unwrap();
    assert!(!with_helper(&format!("rconctl pull {name}")).status.success());
}

#[test]
fn a_login_with_tokens_keeps_no_password() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::Tokens);
    let asked = || registry.tokens.as_ref().unwrap().requests();
    let name = format!("{}/team/web:1", registry.address);
    let home = cluster.lab.directory().join("docker").display().to_string();
    let with_login = |line: &str| {
        let line = format!("export DOCKER_CONFIG={home} PATH={home}:$PATH; {line}");
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap()
    };
    h1.run(&["tag", IMAGE, &name]).unwrap();
    let complaint = h1.fail(&["push", &name]).unwrap();
    assert!(complaint.contains("rconctl login"), "{complaint}");
    let login = |password: &str| {
        with_login(&format!("echo {password} | rconctl login -u {} --password-stdin {}", Registry::USER, registry.address))
    };
    assert!(!login("wrong").status.success());
    login(Registry::PASSWORD).success().unwrap();
    let kept = fs::read_to_string(format!("{home}/config.json")).unwrap();
    assert!(kept.contains(TokenService::IDENTITY), "{kept}");
    let secret = format!("{}:{}", Registry::USER, Registry::PASSWORD);
    assert!(!kept.contains(&STANDARD.encode(secret)), "{kept}");

    asked();
    let is_shown = |wanted| asked().iter().all(|how| *how == wanted);
    with_login(&format!("rconctl push {name}")).success().unwrap();
    h1.run(&["rmi", &name]).unwrap();
    with_login(&format!("rconctl run --rm --network none {name} true")).success().unwrap();
    assert!(is_shown(TokenRequest::Identity), "the password is asked for once");
    // Docker's other tools take the token out of the same file.
    with_login(&format!("skopeo inspect --tls-verify=false --authfile {home}/config.json docker://{name}")).success().unwrap();
    assert!(is_shown(TokenRequest::Identity));
    with_login(&format!("rconctl logout {}", registry.address)).success().unwrap();
    assert!(!with_login(&format!("rconctl pull {name}")).status.success());

    // A credential helper has the token, too.
    fs::write(format!("{home}/docker-credential-test"), CREDENTIAL_HELPER).unwrap();
    fs::set_permissions(format!("{home}/docker-credential-test"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(format!("{home}/config.json"), r#"{"credsStore": "test"}"#).unwrap();
    login(Registry::PASSWORD).success().unwrap();
    assert!(fs::read_to_string(format!("{home}/kept")).unwrap().contains("<token>"));
    asked();
    with_login(&format!("rconctl pull {name}")).success().unwrap();
    assert!(is_shown(TokenRequest::Identity));
}

/// Keeps one login in a file.
const CREDENTIAL_HELPER: &str = r#"#!/bin/sh
kept=$DOCKER_CONFIG/kept
case $1 in
    store) cat > "$kept" ;;
    get) cat > /dev/null; cat "$kept" 2> /dev/null || { echo credentials not found in native keychain; exit 1; } ;;
    erase) cat > /dev/null; rm "$kept" ;;
esac
"#;

#[test]
fn a_registry_is_trusted_by_the_authorities_and_mirrors_that_are_set() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let (config, certificates) = (directory.path().join("rcond.toml"), directory.path().join("certs.d"));
    let mirrors = "registry_mirrors = [\"https://10.99.0.11:5443\"]";
    fs::write(&config, format!("{mirrors}\nregistry_certificates = \"{}\"\n", certificates.display())).unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "10.99.0.11:5443", Security::Tls);
    let push = format!("docker://{}/library/web", registry.address);
    cluster
        .lab
        .run("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &layout.image("base"), &push])
        .unwrap()
        .success()
        .unwrap();
    let name = format!("{}/library/web", registry.address);
    let complaint = h1.fail(&["pull", &name]).unwrap();
    assert!(complaint.contains("certificate"), "{complaint}");
    fs::create_dir_all(certificates.join(&registry.address)).unwrap();
    fs::copy(registry.authority.as_ref().unwrap(), certificates.join(&registry.address).join("ca.crt")).unwrap();
    h1.run(&["pull", &name]).unwrap();
    assert_eq!(output(&h1, &name), "the first page");
    // A name of Docker Hub, which nobody can reach from here.
    h1.run(&["pull", "web"]).unwrap();
    assert_eq!(output(&h1, "web"), "the first page");
}

/// A cluster of a manager and two workers whose daemons take any registry of the lab.
fn cluster_of_three(config: &std::path::Path) -> Cluster {
    fs::write(config, "insecure_registries = [\"10.99.0.0/16\"]\n").unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }; 3]);
    cluster.init();
    cluster.join("h2", "worker");
    cluster.join("h3", "worker");
    cluster
}

#[test]
fn an_image_that_one_node_has_is_there_for_all_without_a_registry() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = cluster_of_three(&directory.path().join("rcond.toml"));
    cluster.import_image("h2");
    let run = |host: &str| cluster.rconctl(host).finish(&["run", "--rm", "--network", "none", IMAGE, "cat", "/www/index.html"]).unwrap();
    let there = run("h3");
    assert!(there.stdout == "a page\n" && there.stderr.contains("another node"), "{there:?}");
    // One that has gone costs little: the others have it, too.
    cluster.lab.off("h2").unwrap();
    let begin = std::time::Instant::now();
    let there = run("h1");
    assert_eq!(there.stdout, "a page\n", "{there:?}");
    assert!(begin.elapsed().as_secs() < 10, "{:?}", begin.elapsed());
    // A node that is no member is given nothing.
    let nobody = cluster.rconctl("h1").fail(&["run", "--rm", "--network", "none", "127.0.0.1:1/nobody-has-it", "true"]).unwrap();
    assert!(nobody.contains("hint:"), "{nobody}");
}

#[test]
fn a_registry_sends_each_blob_once_for_the_whole_cluster() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = cluster_of_three(&directory.path().join("rcond.toml"));
    let layout = Layout::make(&cluster.lab);
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let to = format!("docker://{}/web", registry.address);
    cluster
        .lab
        .run("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &layout.image("changed"), &to])
        .unwrap()
        .success()
        .unwrap();
    let trouble = Troublemaker::before(&cluster.lab, "h1", &registry.address, "10.99.0.11");
    let name = format!("{}/web", trouble.address);
    thread::scope(|scope| {
        for host in ["h1", "h2", "h3"] {
            let (cluster, name) = (&cluster, &name);
            scope.spawn(move || cluster.rconctl(host).run(&["pull", "--quiet", name]).unwrap());
        }
    });
    let blobs = trouble.requests().into_iter().filter(|request| request.starts_with("GET") && request.contains("/blobs/"));
    assert_eq!(blobs.count(), 4, "three layers and a configuration");
    for host in ["h1", "h2", "h3"] {
        assert_changed(&cluster.rconctl(host), &name);
    }
    // Copies that went bad on the other nodes do not matter: the registry is asked again.
    let h3 = cluster.rconctl("h3");
    h3.run(&["rmi", &name]).unwrap();
    for host in cluster.lab.status().unwrap().hosts.iter().filter(|host| host.name != "h3") {
        damage_largest_blob(&host.data_dir);
    }
    h3.run(&["run", "--rm", "--network", "none", &name]).unwrap();
    assert_changed(&h3, &name);
}

/// Turns a bit in the middle of the largest blob that a host has.
fn damage_largest_blob(data: &Path) {
    let blobs = fs::read_dir(data.join("content/sha256")).unwrap().map(|entry| entry.unwrap().path());
    let largest = blobs.max_by_key(|path| fs::metadata(path).unwrap().len()).unwrap();
    let mut bytes = fs::read(&largest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&largest, bytes).unwrap();
}

#[test]
fn what_a_hostile_image_brings_is_of_no_use() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let h1 = cluster.rconctl("h1");
    let root = cluster.lab.directory().join("hostile");
    rcon_lab::rootfs::make(&root, "a page\n").unwrap();
    fs::copy(root.join("bin/busybox"), root.join("rooted")).unwrap();
    fs::set_permissions(root.join("rooted"), fs::Permissions::from_mode(0o4755)).unwrap();
    tool("mknod", &[&root.join("loops").display().to_string(), "c", "10", "237"]);
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap();
    on_host(&format!("tar -C {} -c . | rconctl import - hostile", root.display())).success().unwrap();
    // A device that the container was not given is a name and no more.
    assert_eq!(shell(&h1, "hostile", "stat -c %t:%T /loops; { true < /loops || echo closed; } 2>/dev/null"), "a:ed\nclosed");
    // A program that makes root of whoever runs it is out of reach of the host's other users.
    let data = h1.run(&["info", "--format", "{{.DataDir}}"]).unwrap();
    let programs =
        |before: &str| on_host(&format!("{before} find {data} -name rooted -perm -4000 2>/dev/null | wc -l")).stdout.trim().to_owned();
    assert_eq!((programs("").as_str(), programs("setpriv --reuid 65534 --regid 65534 --clear-groups").as_str()), ("1", "0"));
    // Entries that lead out of the image are refused by name, and nothing is left of its others.
    let outside = format!("tar -C {} -c --transform 's|^rooted|../../../escaped|' -P hostname rooted", root.display());
    fs::write(root.join("hostname"), "first").unwrap();
    let refused = on_host(&format!("{outside} | rconctl import - worse"));
    assert!(refused.stderr.contains("escaped") && refused.stderr.contains("was rejected"), "{refused:?}");
    assert_eq!(on_host(&format!("find {data}/.. -maxdepth 5 -name escaped")).stdout, "");
    assert_eq!(h1.run(&["images", "--format", "{{.Repository}}"]).unwrap(), "hostile");
}

#[test]
fn an_image_that_would_fill_the_disk_leaves_the_host_its_part() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { data: DataDisk::Small { mebibytes: 64 }, ..HostOptions::default() }]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    // Few bytes on their way, and no more than an honest image may become.
    let zeros = cluster.lab.directory().join("zeros");
    fs::File::create(&zeros).unwrap().set_len(200 << 20).unwrap();
    let line = format!("tar -C {} -c zeros | gzip | rconctl import - bomb", cluster.lab.directory().display());
    let refused = cluster.lab.run("h1", &["sh", "-c", &line]).unwrap();
    assert!(refused.stderr.contains("reserved for the host"), "{refused:?}");
    assert_eq!(h1.rows(&["images"]).unwrap().len(), 1);
    h1.run(&["run", "--rm", "--network", "none", IMAGE, "sh", "-c", "dd if=/dev/zero of=/large bs=1M count=20 2>/dev/null"]).unwrap();
}

#[test]
#[ignore = "unpacks a gigabyte"]
fn an_image_that_grows_without_end_is_stopped_and_leaves_nothing() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let h1 = cluster.rconctl("h1");
    // 100 GB, were it unpacked to its end. Not of zeros, which would become a hole.
    let bomb = cluster.lab.directory().join("bomb");
    fs::File::create(&bomb).unwrap().set_len(100 << 30).unwrap();
    let line = format!("{{ tar -C {} -c bomb | head -c 512; yes; }} | gzip | rconctl import - bomb", cluster.lab.directory().display());
    let refused = cluster.lab.run("h1", &["sh", "-c", &line]).unwrap();
    assert!(refused.stderr.contains("too large"), "{refused:?}");
    assert!(h1.rows(&["images"]).unwrap().is_empty());
    let usage = h1.rows(&["system", "df"]).unwrap();
    assert!(usage.iter().all(|row| row["Size"] == "0B"), "{usage:?}");
}
