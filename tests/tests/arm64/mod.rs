//! An emulated ARM64 host with Debian 13 and the cross-compiled package, in a cluster with x86-64 hosts.

use std::{fs, process::Command, time::Duration};

use rcon_lab::{Binaries, Daemon, HostOptions, Machine, Processor, VirtualMachine, arm64_package};
use rcon_tests::{Cluster, Debian, machine_can};

use crate::package::provision::{import_own_busybox, three_commands};

const DEADLINE: Duration = Duration::from_secs(900);

fn package() -> Option<std::path::PathBuf> {
    let can = machine_can() && VirtualMachine::is_available();
    can.then(|| arm64_package(&Binaries::find().unwrap()).inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()).flatten()
}

fn host(processor: Processor, daemon: Daemon) -> HostOptions {
    HostOptions { machine: Machine::Virtual(VirtualMachine { processor, ..VirtualMachine::default() }), daemon, ..HostOptions::default() }
}

fn demo(processor: &str) {
    let Some(_) = package() else { return };
    let mut xtask = Command::new(Binaries::find().unwrap().program("xtask"));
    xtask.args(["vms", "--lab", &format!("demo-{}", std::process::id()), "--processor", processor, "demo", "--check"]);
    assert!(xtask.status().unwrap().success());
}

/// Runs `mixed.sh` on a cluster of h1 and the ARM64 worker h2.
fn mixed_cluster(processor: Processor, page_bytes: &str) {
    let Some(file) = package() else { return };
    let cluster =
        Cluster::one_manager_with(vec![HostOptions::default(), host(processor, Daemon::Package { file, settings: String::new() })]);
    for host in ["h1", "h2"] {
        import_own_busybox(&cluster.lab, host, "localhost/base");
    }
    let directory = cluster.lab.directory().join("project");
    fs::create_dir(&directory).unwrap();
    let mut script = Command::new("timeout");
    script.arg((2 * DEADLINE).as_secs().to_string()).args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/arm64/mixed.sh"), page_bytes]);
    script.env("RCON_LAB", &cluster.lab.name().id).env("RCON_BIN_DIR", Binaries::find().unwrap().directory());
    assert!(script.current_dir(directory).status().unwrap().success());
}

#[test]
#[ignore = "boots an ARM64 machine; `./dev test --only arm64` runs it"]
fn the_demo_holds_with_an_arm64_manager() {
    demo("arm64");
}

#[test]
#[ignore = "boots an ARM64 machine; `./dev test --only arm64` runs it"]
fn the_demo_holds_with_pages_of_16_kib() {
    demo("arm64-16k");
}

#[test]
#[ignore = "boots an ARM64 machine; `./dev test --only arm64` runs it"]
fn builds_routes_volumes_and_backups_cross_architectures() {
    mixed_cluster(Processor::Arm64, "4096");
}

#[test]
#[ignore = "boots an ARM64 machine; `./dev test --only arm64` runs it"]
fn builds_routes_volumes_and_backups_cross_page_sizes() {
    mixed_cluster(Processor::Arm64LargePages, "16384");
}

#[test]
#[ignore = "boots an ARM64 machine; `./dev test --only arm64` runs it"]
fn the_three_commands_serve_the_shop_from_an_x86_and_an_arm64_host() {
    let Some(file) = package() else { return };
    let Some(debian) = Debian::boot_with(1, vec![host(Processor::Arm64, Daemon::Nothing)]) else { return };
    let packages = debian.lab.directory().join("packages");
    let name = file.file_name().unwrap().to_str().unwrap();
    rcon_lab::debian::package(&Binaries::find().unwrap(), name.split('_').nth(1).unwrap(), &packages).unwrap();
    fs::copy(&file, packages.join(name)).unwrap();
    let Some(laptop) = three_commands(&debian, &format!("--package {}", packages.display())) else { return };
    let ask = "uname -m; wget -qO- http://127.0.0.1:8000/cgi-bin/shop/welcome";
    let each = format!("for slot in 1 2; do rconctl service exec shop_app.$slot sh -c '{ask}' | xargs; done | sort");
    let page = "Welcome to the shop. Orders so far: 0";
    assert_eq!(laptop.run_within(&each, DEADLINE).unwrap(), format!("aarch64 {page}\nx86_64 {page}"));
}
