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
#[ignore = "builds sixty Dockerfiles twice; `./dev test --all` runs it"]
fn sixty_dockerfiles_give_buildkits_images() {
    let Some(cluster) = super::beside_bare_host() else { return };
    let engine = DockerEngine::start_with_networks(&cluster.lab, "h2").unwrap();
    let Some(buildkit) = super::buildkit(&cluster.lab, engine.as_ref()) else { return };
    let [rcon, buildkit] = [ImageBuilder::rcon(&cluster.lab, "h1").unwrap(), buildkit].map(|builder| builder.with_toolchains().unwrap());
    let mut wrong = Vec::new();
    for case in &cases().unwrap() {
        let context = rcon.write_context(case).unwrap();
        let [image, reference] = [&rcon, &buildkit].map(|builder| builder.build(&context, &case.flags).unwrap());
        wrong.extend(complaint(&case.name, &image, &reference));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "builds most of the sixty Dockerfiles with four clients; `./dev test --all` runs it"]
fn dockers_clients_get_the_same_images_as_rconctl() {
    let Some(host) = super::host(&[]) else { return };
    let cluster = Cluster::hosts_with(vec![host]);
    let rcon = ImageBuilder::rcon(&cluster.lab, "h1").and_then(ImageBuilder::with_toolchains).unwrap();
    let commands = [Client::CurrentCli, Client::CurrentCompose, Client::Python].map(|client| Some((client, command(client)?)));
    let mut wrong = Vec::new();
    for case in cases().unwrap().iter().filter(|case| !SESSION_FLAGS.iter().any(|flag| case.flags.contains(flag))) {
        let Case { name, flags, .. } = case;
        let context = rcon.write_context(case).unwrap();
        let reference = rcon.build(&context, flags).unwrap();
        for (number, (client, command)) in commands.iter().flatten().enumerate() {
            // Without Buildx, Compose sends no platform.
            if matches!(client, Client::CurrentCompose) && flags.contains("--platform") {
                continue;
            }
            let tag = format!("{name}:client{number}");
            let script = format!("DOCKER_HOST=unix://{DOCKER_SOCKET} {command} {tag} {flags}");
            let image = rcon.shell(&context, &script).unwrap().success().and_then(|_| rcon.describe(&tag));
            wrong.extend(complaint(&script, &image.map_or_else(|error| Outcome::Failed(error.to_string()), Outcome::Built), &reference));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// None if both builds have given the same image.
fn complaint(what: &str, image: &Outcome, reference: &Outcome) -> Option<String> {
    let lines = match reference {
        Outcome::Built(_) => image.differences(reference),
        Outcome::Failed(error) => vec![format!("the reference build failed: {error}")],
    };
    (!lines.is_empty()).then(|| format!("{what}:\n  {}", lines.join("\n  ")))
}
