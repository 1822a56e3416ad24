//! The integration tests that ship in the crate `bollard`. cargo fetches and builds them, and the build is kept for the next run.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use rcon_lab::Binaries;
use rcon_tests::{
    Cluster, DOCKER_SOCKET, Docker, machine_can,
    registry::{Registry, Security},
};
use serde_json::Value;

const VERSION: &str = "0.22.0";

/// The tests that run by default, without those in [`SKIPPED`]. Those of plugins only learn that there are none.
const EXPECTED: usize = 84;

/// Tests that build an image, or need Docker Hub.
const SKIPPED: [&str; 2] = ["integration_test_build_image", "integration_test_search_images"];

/// Busybox with the programs that the tests run, under the names that they pull.
const IMAGES: &str = r#"
mkdir -p rootfs/usr/sbin rootfs/etc/config
printf '# The server\nconfig uhttpd main\n' >rootfs/etc/config/uhttpd
printf '#!/bin/sh\necho; echo Hello from Docker!\n' >rootfs/hello
printf '#!/bin/sh\nexec httpd -f -p 80 -h /www\n' >rootfs/usr/sbin/run_uhttpd
chmod +x rootfs/hello rootfs/usr/sbin/run_uhttpd
publish() { tar -C rootfs -c . | rconctl import --change "CMD $2" - localhost:5000/$1; rconctl push localhost:5000/$1; }
publish hello-world:linux '["/hello"]'
publish alpine '["/bin/sh"]'
publish fussybeaver/uhttpd '["/usr/sbin/run_uhttpd"]'
"#;

#[test]
#[ignore = "fetches and compiles the crate bollard"]
fn bollards_own_tests_pass() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let Some(programs) = build(&Binaries::find().unwrap().directory().with_file_name(format!("bollard-{VERSION}"))) else { return };
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let _registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let (docker, directory) = (Docker::rcon(&cluster.lab, "h1"), cluster.lab.directory());
    // One test has the path of the socket built in.
    docker.sh(&format!("ln -sf {DOCKER_SOCKET} /run/docker.sock; cd {}; mkdir tmp{IMAGES}", directory.display())).unwrap();
    let skips = SKIPPED.map(|name| format!("--skip {name}")).join(" ");
    let (mut passed, mut failures) = (0, String::new());
    for program in programs {
        // The tests write to /tmp, so they get one of their own. The program is opened first, since it may be below /tmp.
        let run = format!("mount --bind {}/tmp /tmp && /proc/self/fd/3 --test-threads 1 {skips}", directory.display());
        let finished = docker.finish(&format!("timeout 600 unshare --mount sh -c '{run}' 3<{}", program.display())).unwrap();
        passed += finished.stdout.lines().filter(|line| line.starts_with("test ") && line.ends_with(" ok")).count();
        if !finished.status.success() {
            failures += &format!("{}: {}\n{}{}\n", program.display(), finished.status, finished.stdout, finished.stderr);
        }
    }
    eprintln!("{passed} of bollard's tests passed");
    assert!(failures.is_empty() && passed == EXPECTED, "{passed} passed\n{failures}");
}

/// Builds the test programs below `kept`. Prints `SKIPPED` if the crate cannot be fetched.
fn build(kept: &Path) -> Option<Vec<PathBuf>> {
    let source = kept.join("source");
    if !source.exists() {
        let Some(fetched) = fetch(&kept.join("fetch")) else {
            eprintln!("SKIPPED: cargo could not fetch bollard {VERSION}");
            return None;
        };
        let copy = kept.join("incomplete");
        assert!(Command::new("cp").arg("-rT").arg(fetched).arg(&copy).status().unwrap().success());
        // The copy may be below our workspace, and must not be taken for a member.
        fs::write(copy.join("Cargo.toml"), fs::read_to_string(copy.join("Cargo.toml")).unwrap() + "\n[workspace]\n").unwrap();
        fs::rename(copy, &source).unwrap();
    }
    let arguments = ["test", "--no-run", "--locked", "--test", "*", "--message-format", "json"];
    let messages = cargo(&source, &arguments).expect("bollard's tests do not compile");
    let messages = messages.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let mut programs: Vec<PathBuf> = messages.filter_map(|message| message["executable"].as_str().map(PathBuf::from)).collect();
    // Sort by file name, as cargo does. `container_test` must run before `service_test`: its test of prune expects no running
    // container, and the tasks of services take 10 s to stop.
    programs.sort_by(|a, b| a.file_name().cmp(&b.file_name()));
    Some(programs)
}

/// The directory of the crate's sources in cargo's cache.
fn fetch(package: &Path) -> Option<PathBuf> {
    fs::create_dir_all(package).unwrap();
    let manifest =
        format!("[package]\nname = \"fetch\"\n[lib]\npath = \"lib.rs\"\n[dependencies]\nbollard = \"={VERSION}\"\n[workspace]\n");
    fs::write(package.join("Cargo.toml"), manifest).unwrap();
    let metadata: Value = serde_json::from_str(&cargo(package, &["metadata", "--format-version", "1"])?).unwrap();
    let bollard = metadata["packages"].as_array()?.iter().find(|package| package["name"] == "bollard")?;
    Some(Path::new(bollard["manifest_path"].as_str()?).parent()?.to_owned())
}

/// Runs cargo on a package, away from this workspace's configuration, and returns its output if it succeeds.
fn cargo(package: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("cargo");
    command.args(arguments).arg("--manifest-path").arg(package.join("Cargo.toml")).current_dir("/");
    command.env("CARGO_TARGET_DIR", package.with_file_name("target")).env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_INCREMENTAL", "0");
    let output = command.env_remove("RUSTFLAGS").stderr(Stdio::inherit()).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}
