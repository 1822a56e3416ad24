//! Real applications with default settings. They and their scenario are in `tests/apps`; this module gives each a lab.

use std::process::Command;

use rcon_lab::Binaries;
use rcon_tests::{Cluster, machine_can};

#[test]
fn socket_io_is_deployed_and_updated_without_a_failed_request() {
    run(&["socketio", "--steps", "update"]);
}

#[test]
#[ignore = "takes minutes; `./dev test --all` runs it"]
fn socket_io_answers_every_request_and_message_through_the_scenario() {
    run(&["socketio"]);
}

#[test]
#[ignore = "takes minutes; `./dev test --all` runs it"]
fn a_slowly_starting_tomcat_answers_every_request_while_its_host_is_up() {
    run(&["tomcat"]);
}

#[test]
#[ignore = "takes minutes; `./dev test --all` runs it"]
fn django_keeps_every_commit_and_its_worker_finishes_every_task_through_the_scenario() {
    run(&["django"]);
}

#[test]
#[ignore = "takes minutes; `./dev test --all` runs it"]
fn wordpress_keeps_its_uploads_in_a_shared_volume_through_the_scenario() {
    run(&["wordpress"]);
}

fn run(arguments: &[&str]) {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    let status = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/apps/run"))
        .args(["--lab", &cluster.lab.name().id])
        .args(arguments)
        .env("RCON_BIN_DIR", Binaries::find().unwrap().directory())
        .status()
        .unwrap();
    assert!(status.success(), "`tests/apps/run {}` failed; its output says why", arguments.join(" "));
}
