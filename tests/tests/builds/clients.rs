//! Builds through `POST /build` with Docker's clients, and the comparison of their results with a real Engine's.

use rcon_lab::{
    DockerEngine,
    dockerfiles::{Case, ImageBuilder, Outcome, cases},
};
use rcon_tests::{Client, Cluster, DOCKER_SOCKET, Docker};

/// Flags that need BuildKit's session in Docker's clients.
const SESSION_FLAGS: [&str; 3] = ["--secret", "--ssh", "--build-context"];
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
    let Some(host) = super::host(&[]) else { return };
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
#[ignore = "builds sixty Dockerfiles with BuildKit and with four clients of ours; `./dev test --all` runs it"]
fn sixty_dockerfiles_give_buildkits_images_with_every_client() {
    let Some(cluster) = super::beside_bare_host() else { return };
    let engine = DockerEngine::start_with_networks(&cluster.lab, "h2").unwrap();
    let Some(buildkit) = super::buildkit(&cluster.lab, engine.as_ref()) else { return };
    let [rcon, buildkit] = [ImageBuilder::rcon(&cluster.lab, "h1").unwrap(), buildkit].map(|builder| builder.with_toolchains().unwrap());
    let commands: Vec<String> = [Client::CurrentCli, Client::CurrentCompose, Client::Python].into_iter().filter_map(command).collect();
    let mut wrong = Vec::new();
    let mut compare = |what: &str, image: &Outcome, reference: &Outcome| {
        let differences = image.differences(reference);
        if !differences.is_empty() {
            println!("{what}:\n  {}", differences.join("\n  "));
            wrong.push(what.to_owned());
        }
    };
    for case in &cases().unwrap() {
        let Case { name, flags, .. } = case;
        let context = rcon.write_context(case).unwrap();
        let [image, reference] = [&rcon, &buildkit].map(|builder| builder.build(&context, flags).unwrap());
        assert!(matches!(reference, Outcome::Built(_)), "{name}: {reference:?}");
        compare(name, &image, &reference);
        if SESSION_FLAGS.iter().any(|flag| flags.contains(flag)) {
            continue;
        }
        for (number, command) in commands.iter().enumerate() {
            let tag = format!("{name}:client{number}");
            let script = format!("DOCKER_HOST=unix://{DOCKER_SOCKET} {command} {tag} {flags}");
            let other = rcon.shell(&context, &script).unwrap().success().and_then(|_| rcon.describe(&tag));
            compare(&script, &other.map_or_else(|error| Outcome::Failed(error.to_string()), Outcome::Built), &image);
        }
    }
    assert!(wrong.is_empty(), "these differ: {wrong:#?}");
}
