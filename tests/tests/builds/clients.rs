//! Builds through `POST /build` with Docker's clients, and the comparison of their results with a real Engine's.

use rcon_lab::{
    Daemon, DockerEngine, HostOptions,
    dockerfiles::{Case, ImageBuilder, cases},
};
use rcon_tests::{Client, Cluster, DOCKER_SOCKET, Docker};

use super::Buildah;

/// Its section on builds names the cases that differ.
const MANUAL: &str = include_str!("../../../docs/docker-differences.md");
const HELPER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/builds/build_with.py");

/// A command that builds the working directory. The image's name and flags of `docker build` follow it.
fn command(client: Client) -> Option<String> {
    let program = client.find_or_skip()?.display().to_string();
    Some(match client {
        Client::CurrentCli | Client::DebianCli => format!("DOCKER_BUILDKIT=0 {program} build . -t"),
        Client::Python => helper("sdk")?,
        _ => helper(&program)?,
    })
}

fn helper(client: &str) -> Option<String> {
    Some(format!("DOCKER_BUILDKIT=0 {} -B {HELPER} {client}", Client::Python.find_or_skip()?.display()))
}

#[test]
fn dockers_clients_build_an_image_and_report_a_failed_step() {
    let Some(host) = Buildah::Debian.host(&[]) else { return };
    let cluster = Cluster::hosts_with(vec![host]);
    cluster.import_image("h1");
    let docker = Docker::rcon(&cluster.lab, "h1");
    let directory = cluster.lab.directory().join("app");
    std::fs::create_dir(&directory).unwrap();
    let dockerfile = "FROM busybox\nCOPY . /app\nARG WORD\nRUN test $WORD != fail && echo $WORD >/app/word\nCMD cat /app/*\n";
    for (name, text) in [("Dockerfile", dockerfile), (".dockerignore", "Dockerfile\nhidden\n"), ("hidden", "hidden\n"), ("kept", "kept\n")]
    {
        std::fs::write(directory.join(name), text).unwrap();
    }
    let clients = [Client::CurrentCli, Client::DebianCli, Client::CurrentCompose, Client::DebianCompose, Client::Python];
    for (number, build) in clients.into_iter().filter_map(command).chain(helper("testcontainers")).enumerate() {
        let build = format!("cd {}; {build} app{number} --build-arg", directory.display());
        let failed = docker.finish(&format!("{build} WORD=fail 2>&1")).unwrap();
        assert!(!failed.status.success() && failed.stdout.contains("test $WORD != fail"), "{failed:?}");
        let printed = docker.sh(&format!("{build} WORD=word{number} >&2; rconctl run --rm --network none app{number}")).unwrap();
        assert_eq!(printed, format!("kept\nword{number}"), "{build}");
    }
}

#[test]
#[ignore = "builds thirty Dockerfiles with a real Engine and with four clients of ours; `./dev test --all` runs it"]
fn thirty_dockerfiles_give_the_images_of_a_real_engine_or_the_manual_names_the_difference() {
    let Some(ours) = Buildah::Current.host(&[]) else { return };
    let cluster = Cluster::hosts_with(vec![ours, HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]);
    let Some(engine) = DockerEngine::start_with_networks(&cluster.lab, "h2").unwrap() else {
        return eprintln!("SKIPPED: Docker Engine is not installed");
    };
    let docker = ImageBuilder::new(&cluster.lab, "h2", engine.client()).unwrap();
    let rcon = ImageBuilder::new(&cluster.lab, "h1", "rconctl").unwrap();
    let commands: Vec<String> = [Client::CurrentCli, Client::CurrentCompose, Client::Python].into_iter().filter_map(command).collect();
    let mut wrong = Vec::new();
    for case in &cases() {
        let Case { name, flags, .. } = case;
        let reference = docker.build_reference(case).and_then(|()| docker.take(case)).unwrap();
        let image = rcon.build(case).and_then(|()| rcon.take(case)).unwrap();
        if (image != reference) != MANUAL.contains(&format!("\n| `{name}` |")) {
            wrong.push(format!("{name} must be in the manual exactly if it differs: {:#?}", image.differences(&reference)));
        }
        // Docker's clients have no secrets without BuildKit.
        for command in commands.iter().filter(|_| !flags.contains("--secret")) {
            let script = format!("DOCKER_HOST=unix://{DOCKER_SOCKET} {command} {name} {flags}");
            let other = rcon.build_with(case, &script).and_then(|()| rcon.take(case)).unwrap();
            let differences = other.differences(&image);
            if !differences.is_empty() {
                wrong.push(format!("`{script}` differs from rconctl: {differences:#?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
