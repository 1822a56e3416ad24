//! `docker-compose-dev.yml`: a cluster in containers of a Docker Engine, brought up by the commands that the file's head tells people to type.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rcon_lab::{Binaries, Daemon, HostOptions, Lab, LabName, LabOptions};
use rcon_tests::{eventually, machine_can};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// A command of the file: images are built in some, clusters form in others.
const COMMAND_DEADLINE: Duration = Duration::from_secs(180);

/// A Docker Engine on a host of a lab, where its socket is at the usual place.
struct Engine {
    lab: Lab,
    /// Ended with the lab.
    daemon: Option<Child>,
}

impl Engine {
    fn up() -> Self {
        let name = LabName::new(&format!("compose-{}", std::process::id())).unwrap();
        let host = HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() };
        let lab = Lab::up(&LabOptions { hosts: vec![host], temporary: true, ..LabOptions::new(name, 0) }).unwrap();
        let mut engine = Self { lab, daemon: None };
        let place = engine.lab.directory();
        fs::write(place.join("daemon.json"), "{}").unwrap();
        let log = File::create(place.join("docker.log")).unwrap();
        let mut command = engine.lab.command("h1", "dockerd").unwrap();
        command.envs(rcon_lab::registry_guard::OTHER_DAEMONS);
        command.arg("--config-file").arg(place.join("daemon.json")).arg("--data-root").arg(place.join("docker"));
        engine.daemon = Some(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
        eventually("the Docker Engine answers", || Ok(engine.lab.run("h1", &["docker", "version"])?.success()?));
        engine
    }

    fn shell(&self, line: &str) -> String {
        self.try_shell(line).unwrap()
    }

    fn try_shell(&self, line: &str) -> anyhow::Result<String> {
        let image = self.lab.directory().join("image");
        let line = format!("cd {REPOSITORY} && export RCON_IMAGE={} && {line}", image.display());
        let finished = self.lab.run_within("h1", &["sh", "-ec", &line], COMMAND_DEADLINE)?;
        eprintln!("$ {}\n{}{}", finished.line, finished.stdout, finished.stderr);
        Ok(finished.success()?)
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for host in ["h1", "h2", "h3"] {
                let logs = self.lab.run("h1", &["sh", "-c", &format!("docker logs --tail 200 $(docker ps -aq --filter name={host}) 2>&1")]);
                eprintln!("== {host}:\n{}", logs.map(|logs| logs.stdout).unwrap_or_default());
            }
        }
        if let Err(error) = Lab::down(self.lab.name()) {
            eprintln!("the lab did not go: {error}");
        }
        if let Some(mut daemon) = self.daemon.take() {
            // Whatever it ended with.
            let _ = daemon.wait();
        }
    }
}

fn installed(program: &str) -> bool {
    let found = Command::new(program).arg("--version").output().is_ok_and(|output| output.status.success());
    if !found {
        eprintln!("SKIPPED: `{program}` is not installed; `./dev test --only compose` does that");
    }
    found
}

#[test]
#[ignore = "starts a Docker Engine; `./dev test --only compose` runs it"]
fn compose_brings_up_a_joined_cluster_with_an_encrypted_network() {
    if !machine_can() || !installed("dockerd") || !installed("docker-compose") {
        return;
    }
    let engine = Engine::up();
    let packed = Command::new(Path::new(REPOSITORY).join("deploy/compose/pack.sh"))
        .arg(Binaries::find().unwrap().directory())
        .arg(engine.lab.directory().join("image"))
        .output()
        .unwrap();
    assert!(packed.status.success(), "{}", String::from_utf8_lossy(&packed.stderr));

    let file = fs::read_to_string(Path::new(REPOSITORY).join("docker-compose-dev.yml")).unwrap();
    let commands: Vec<&str> = file.lines().filter_map(|line| line.strip_prefix("#     docker-compose")).collect();
    let [before @ .., down] = &commands[..] else { panic!("no commands in the file's head") };
    let mut last = String::new();
    for command in before {
        last = engine.shell(&format!("docker-compose{}", command.replace(" exec ", " exec -T ")));
    }
    assert_eq!(last, "This page came through the encrypted network.");

    let compose = |line: &str| engine.shell(&format!("docker-compose -f docker-compose-dev.yml {line}"));
    for host in ["h1", "h2", "h3"] {
        let environment = "/proc/$(pidof rcond | xargs -n1 | head -n1)/environ";
        compose(&format!("exec -T {host} sh -c 'grep -q RCON_LAB_NETWORKS=localhost {environment}'"));
    }
    compose("exec -T h2 rconctl update --restart always web");
    compose("restart h2");
    compose("exec -T h1 ready");
    let read = "exec -T h3 rconctl run --rm --network backend busybox timeout 5 wget -qO- http://web";
    eventually("the page is there again", || engine.try_shell(&format!("docker-compose -f docker-compose-dev.yml {read}")));

    engine.shell(&format!("docker-compose{down}"));
    assert_eq!(engine.shell("docker ps -aq; docker volume ls -q; docker network ls -q --filter type=custom"), "");
}
