//! The same command lines against rcon and against a real Docker Engine: output and exit codes must be equal.
//!
//! A script in `scripts/` has one bash command a line; all run in one shell. `retry COMMAND` repeats a command until it succeeds.
//! `shape PATH [except FIELD…]` compares the JSON types of the document at that path instead of its text.
//! A line that ends in `# current` depends on the version, and is compared only with the current CLI and Engine, at API 1.50.

mod mask;
mod shape;

use std::{fs, path::PathBuf, thread};

use rcon_lab::{Daemon, DockerEngine, HostOptions, rootfs};
use rcon_tests::{Client, Cluster, Docker, IMAGE, machine_can};

const SCRIPTS: [&str; 3] = ["containers", "resources", "swarm"];

/// The mark of a line that differs with Docker 20.10 or its API version, 1.41.
const CURRENT_ONLY: &str = " # current";

/// What each script can use.
const PRELUDE: &str = r#"
export DOCKER_CLI_HINTS=false
retry() { local end=$((SECONDS + 60)); until "$@" >/dev/null 2>&1; do ((SECONDS < end)) || return 1; sleep 0.1; done; }
shape() { curl -sSfg --unix-socket "${DOCKER_HOST#unix://}" "http://localhost/v$DOCKER_API_VERSION$1"; }
"#;

#[test]
fn containers_with_the_current_cli() {
    compare("containers", Client::CurrentCli);
}

#[test]
fn resources_with_the_current_cli() {
    compare("resources", Client::CurrentCli);
}

#[test]
fn swarm_with_the_current_cli() {
    compare("swarm", Client::CurrentCli);
}

#[test]
#[ignore = "repeats a slow comparison with an older client"]
fn containers_with_debians_cli() {
    compare("containers", Client::DebianCli);
}

#[test]
#[ignore = "repeats a slow comparison with an older client"]
fn resources_with_debians_cli() {
    compare("resources", Client::DebianCli);
}

#[test]
#[ignore = "repeats a slow comparison with an older client"]
fn swarm_with_debians_cli() {
    compare("swarm", Client::DebianCli);
}

#[test]
fn the_scripts_have_at_least_150_docker_commands() {
    let count = SCRIPTS.into_iter().flat_map(read_script).filter(|line| line.contains("docker ")).count();
    assert!(count >= 150, "{count}");
}

/// What one line printed, and its exit code.
struct Outcome {
    stdout: String,
    stderr: String,
    code: String,
}

impl Outcome {
    fn masked(&self) -> String {
        format!("{}\n[stderr]\n{}\n[exit] {}", mask::apply(&self.stdout), mask::apply(&self.stderr), self.code.trim())
    }
}

fn compare(script: &str, client: Client) {
    let Some(cli) = machine_can().then(|| client.find_or_skip()).flatten() else { return };
    let lines = read_script(script);
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]);
    let lab = &cluster.lab;
    let Some(engine) = DockerEngine::start_with_networks(lab, "h2").unwrap() else {
        eprintln!("SKIPPED: no Docker Engine is installed");
        return;
    };
    let is_current = client == Client::CurrentCli && Docker::engine(lab, "h2", &engine).get("/v1.50/version").is_ok();
    if client == Client::CurrentCli && !is_current && lines.iter().any(|line| line.ends_with(CURRENT_ONLY)) {
        eprintln!("SKIPPED: the lines of `{script}` that need Docker Engine 28");
    }
    let api_version = if is_current { "1.50" } else { "1.41" };
    let commands: Vec<String> = lines.iter().map(|line| line.trim_end_matches(CURRENT_ONLY).to_owned()).collect();
    let root = lab.directory().join("rootfs");
    rootfs::make(&root, "a page\n").unwrap();
    let run = |docker: Docker<'_>, number: u8| {
        let docker = docker.with_cli(&cli);
        docker.sh(&format!("tar -C {} -c . | docker import - {IMAGE}", root.display())).unwrap();
        run_script(&docker, &commands, lab.directory().join(format!("script-h{number}")), &format!("10.99.0.1{number}"), api_version)
    };
    let (ours, theirs) = thread::scope(|scope| {
        let theirs = scope.spawn(|| run(Docker::engine(lab, "h2", &engine), 2));
        (run(Docker::rcon(lab, "h1"), 1), theirs.join().unwrap())
    });
    let compared = (0..lines.len()).filter(|&number| is_current || !lines[number].ends_with(CURRENT_ONLY));
    let differences: Vec<String> = compared.filter_map(|number| difference(&commands[number], &ours[number], &theirs[number])).collect();
    assert!(differences.is_empty(), "{} of {} lines differ:\n\n{}", differences.len(), lines.len(), differences.join("\n\n"));
}

/// The commands of a script. `RCON_SCRIPTS` names another directory of scripts.
pub(super) fn read_script(name: &str) -> Vec<String> {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/docker_api/scripts");
    let directory = PathBuf::from(std::env::var_os("RCON_SCRIPTS").unwrap_or_else(|| default.into()));
    let text = fs::read_to_string(directory.join(format!("{name}.txt"))).unwrap();
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

fn run_script(docker: &Docker<'_>, lines: &[String], directory: PathBuf, address: &str, api_version: &str) -> Vec<Outcome> {
    let work = directory.join("work");
    fs::create_dir_all(&work).unwrap();
    let mut script = format!("{PRELUDE}export DOCKER_API_VERSION={api_version}\nADDRESS={address}\ncd {}\n", work.display());
    for (number, line) in lines.iter().enumerate() {
        let command = shape::parse(line).map_or_else(|| line.clone(), |(path, _)| format!("shape \"{path}\""));
        let file = directory.join(number.to_string());
        script += &format!("{{ {command}\n}} </dev/null >{0}.stdout 2>{0}.stderr; echo $? >{0}.code\n", file.display());
    }
    fs::write(directory.join("script"), script).unwrap();
    let finished = docker.finish(&format!(". {}/script", directory.display())).unwrap();
    let read = |number: usize, part: &str| {
        let bytes = fs::read(directory.join(format!("{number}.{part}")));
        let bytes = bytes.unwrap_or_else(|_| panic!("the script ended at `{}`: {}", lines[number], finished.stderr));
        String::from_utf8_lossy(&bytes).replace(&*directory.to_string_lossy(), "DIRECTORY")
    };
    (0..lines.len()).map(|n| Outcome { stdout: read(n, "stdout"), stderr: read(n, "stderr"), code: read(n, "code") }).collect()
}

fn difference(line: &str, ours: &Outcome, theirs: &Outcome) -> Option<String> {
    let Some((_, exceptions)) = shape::parse(line) else {
        let is_retry_failed = line.starts_with("retry ") && ours.code.trim() != "0";
        let (ours, theirs) = (ours.masked(), theirs.masked());
        return (ours != theirs || is_retry_failed).then(|| format!("$ {line}\n--- rcon\n{ours}\n--- Docker\n{theirs}"));
    };
    let found = match (serde_json::from_str(&ours.stdout), serde_json::from_str(&theirs.stdout)) {
        (Ok(ours), Ok(theirs)) => shape::differences(&ours, &theirs, &exceptions),
        _ => vec![format!("no document: rcon: {} Docker: {}", ours.stderr, theirs.stderr)],
    };
    (!found.is_empty()).then(|| format!("$ {line}\n{}", found.join("\n")))
}
