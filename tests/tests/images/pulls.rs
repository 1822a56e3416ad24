//! Pulls and pushes, also when they are interrupted or concurrent.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{
    Cluster, Terminal, machine_can,
    registry::{Layout, Registry, Security, Trouble, Troublemaker},
};

use super::{assert_changed, copy_image, output};

#[test]
fn what_others_pushed_is_pulled_and_what_is_pushed_keeps_its_digests() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let skopeo = |arguments: &[&str]| super::skopeo(&cluster, arguments);
    let digest = |image: &str| skopeo(&["inspect", "--tls-verify=false", "--format", "{{.Digest}}", &format!("docker://{image}")]);
    // Into a layout of its own: skopeo does not compress again what it finds at the other end.
    let zstd = format!("oci:{}:changed", cluster.lab.directory().join("zstd").display());
    skopeo(&["copy", "--quiet", "--dest-compress-format", "zstd", "--format", "oci", &layout.image("changed"), &zstd]);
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
        copy_image(&cluster, &layout.image(tag), &to);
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
    copy_image(&cluster, &layout.image("base"), &to);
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
        copy_image(&cluster, &layout.image(tag), &to);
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
    copy_image(&cluster, &layout.image("changed"), &to);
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
