//! The build cache: what survives a power loss, the sharing of cache mounts, and prunes.

use std::{
    fs,
    process::{Child, Stdio},
};

use anyhow::{Result, ensure};
use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, Docker, IMAGE, eventually};

/// The host h1 with the base image.
struct Node(Cluster);

impl Node {
    fn new(data: DataDisk) -> Option<Self> {
        let cluster = Cluster::hosts_with(vec![HostOptions { data, ..super::host(&[])? }]);
        cluster.import_image("h1");
        Some(Self(cluster))
    }

    /// Runs a script in the daemon's data directory.
    fn sh(&self, script: &str) -> Result<String> {
        Docker::rcon(&self.0.lab, "h1")
            .sh(&format!("data=$(rconctl info --format '{{{{.DockerRootDir}}}}'); cd \"${{data:?}}\" || exit\n{script}"))
    }

    /// Starts to build the image `name` from these steps on the base image.
    fn start(&self, name: &str, steps: &str, flags: &[&str]) -> Child {
        let context = self.0.lab.directory().join(format!("context-{name}"));
        fs::create_dir_all(&context).unwrap();
        fs::write(context.join("Dockerfile"), format!("FROM {IMAGE}\n{steps}\n")).unwrap();
        let log = fs::File::create(context.with_extension("log")).unwrap();
        let mut command = self.0.lab.command("h1", "rconctl").unwrap();
        command.args(["build", "--network", "none", "-t", name]).args(flags).arg(context).stdout(Stdio::null()).stderr(log).spawn().unwrap()
    }

    fn output(&self, name: &str) -> String {
        fs::read_to_string(self.0.lab.directory().join(format!("context-{name}.log"))).unwrap()
    }

    fn await_output(&self, name: &str, text: &str) {
        eventually(&format!("the build of {name} prints {text:?}"), || {
            let output = self.output(name);
            ensure!(output.contains(text), "{output}");
            Ok(())
        });
    }

    /// Waits for a build to succeed, and returns its output.
    fn finish(&self, name: &str, mut client: Child) -> String {
        assert!(client.wait().unwrap().success(), "{}", self.output(name));
        self.output(name)
    }

    fn build(&self, name: &str, steps: &str, flags: &[&str]) -> String {
        self.finish(name, self.start(name, steps, flags))
    }

    fn power_cycle(&self) {
        self.0.lab.off("h1").unwrap();
        self.0.lab.on("h1").unwrap();
    }
}

#[track_caller]
fn assert_line(output: &str, line: &str) {
    assert!(output.lines().any(|found| found == line), "no line {line:?} in:\n{output}");
}

#[test]
fn a_power_loss_keeps_finished_images_and_nothing_that_is_torn() {
    let Some(node) = Node::new(DataDisk::WriteBack { mebibytes: 256 }) else { return };
    let finished = "RUN seq 1000 >/first";
    node.build("app", finished, &[]);
    node.power_cycle();
    assert_eq!(node.sh("rconctl save app | rconctl load >&2; rconctl run --rm --network none app tail -n1 /first").unwrap(), "1000");

    let mounts = "RUN --mount=type=cache,target=/idle --mount=type=cache,target=/busy";
    node.build("app", &format!("{mounts} echo kept | tee /idle/file >/busy/file"), &[]);
    eventually("the cache mounts are flushed", || {
        node.sh("for id in build/directories/*; do test -s $id/record.json || exit; done; sync -f .")
    });
    let steps = format!("{finished}\nRUN seq 2000 >/second");
    let mut client =
        node.start("app", &format!("{steps}\nRUN --mount=type=cache,target=/busy seq 9 >/busy/new; echo waiting; sleep 100"), &[]);
    node.await_output("app", "\nwaiting\n");
    // The worst case: the step's record and the names of its files reach the disk, and their data does not.
    node.sh("sync build/steps/*").unwrap();
    node.power_cycle();
    assert!(!client.wait().unwrap().success());
    // Another process of the machine may have synced everything.
    let is_whole = node.sh("tail -n1 layers/*/fs/second").unwrap() == "2000";

    let output = node.build("app", &format!("{steps}\n{mounts} echo $(tail -n1 /second; cat /idle/file) /busy/*"), &[]);
    assert_line(&output, "2000 kept /busy/*");
    assert_eq!(output.matches("Using cache").count(), 1 + usize::from(is_whole), "{output}");
    eprintln!("the unsynced layer was {}", if is_whole { "whole" } else { "torn" });
}

#[test]
fn cache_mounts_follow_their_sharing_mode_and_a_prune_leaves_only_images() {
    let Some(node) = Node::new(DataDisk::Plain) else { return };
    let run = |sharing: &str, script: &str| format!("RUN --mount=type=cache,target=/c,sharing={sharing} cd /c; {script}");
    let wait = "touch busy; echo waiting; timeout 100 sh -c 'until [ -e go ]; do sleep 0.05; done'; mv busy ended";
    let holder = node.start("holder", &run("shared", wait), &[]);
    node.await_output("holder", "\nwaiting\n");
    let locked = node.start("locked", &run("locked", "echo *"), &[]);
    node.await_output("locked", "STEP 2/2");
    assert_line(&node.build("shared", &run("shared", "echo *; touch go"), &[]), "busy");
    node.finish("holder", holder);
    assert_line(&node.finish("locked", locked), "ended go");

    let steps = [run("shared", "touch fresh"), run("private", "echo * | tee /seen")].join("\n");
    assert_line(&node.build("fresh", &steps, &["--no-cache"]), "fresh");
    assert_eq!(node.sh("rconctl system df --verbose --format json | grep -o exec.cachemount").unwrap(), "exec.cachemount");

    // A stage that is not in the image goes with the cache.
    node.build("app", &format!("RUN seq 1000 >/large; echo small >/small\nFROM {IMAGE}\nCOPY --from=0 /small /"), &[]);
    node.sh("rconctl image prune --force; ls layers/*/fs/large").unwrap();
    node.sh("rconctl builder prune --force").unwrap();
    assert_eq!(node.sh("echo build/* layers/*/fs/large").unwrap(), "build/work layers/*/fs/large");
    assert_eq!(node.sh("rconctl run --rm --network none app cat /small").unwrap(), "small");
}

#[test]
fn a_prune_spares_a_built_image_until_its_deploy_has_ended() {
    let Some(node) = Node::new(DataDisk::Plain) else { return };
    let project = node.0.lab.directory().join("project");
    let slow = "RUN --mount=type=cache,target=/c touch /c/busy; timeout 100 sh -c 'while [ -e /c/busy ]; do sleep 0.05; done'; false";
    for (service, step) in [("api", "LABEL part=api"), ("web", slow)] {
        fs::create_dir_all(project.join(service)).unwrap();
        fs::write(project.join(service).join("Dockerfile"), format!("FROM {IMAGE}\n{step}\n")).unwrap();
    }
    let file = project.join("compose.yaml");
    fs::write(&file, "services: {api: {build: ./api, image: localhost/api}, web: {build: ./web, image: localhost/web}}").unwrap();
    node.sh("rconctl swarm init").unwrap();
    let mut command = node.0.lab.command("h1", "rconctl").unwrap();
    let mut deploy = command.args(["stack", "deploy", "--build", "shop", "-c"]).arg(file).spawn().unwrap();
    eventually("the second build runs", || node.sh("ls build/directories/*/fs/busy"));
    let left = || node.sh("rconctl image prune --all --force >&2; rconctl images --format '{{.Repository}}'");
    assert_eq!(left().unwrap(), "localhost/api");

    node.sh("rm build/directories/*/fs/busy").unwrap();
    assert!(!deploy.wait().unwrap().success());
    eventually("the image of the failed deploy is pruned", || {
        let images = left()?;
        ensure!(images.is_empty(), "{images}");
        Ok(())
    });
}
