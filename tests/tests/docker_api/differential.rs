//! Random pairs and triples of `docker run`'s flags on rcon and on a real Engine.
//!
//! Both must give the same verdict, HTTP status and inspect values. A container that rcon accepts must come out the same when it is
//! created again from its inspect document. The flags are in `scripts/flags.txt`, the intended differences in `scripts/flags-known.txt`.
//!
//! `RCON_TEST_LONG` runs 2,000 combinations. `RCON_SEED=N` repeats one, and `RCON_SEED=N..M` runs a range.

mod document;
mod engine;
mod findings;
mod recorder;
mod table;
mod trial;

use std::ops::Range;

use rcon_lab::{Daemon, DockerEngine, HostOptions, rootfs};
use rcon_tests::{Client, Cluster, Docker, IMAGE, machine_can};

use self::{
    engine::Engine,
    findings::Findings,
    recorder::Recorder,
    table::Table,
    trial::{Depth, Trials},
};

/// The newest API version that rcon serves.
const API_VERSION: &str = "1.50";
/// One in so many combinations is started even if both engines create it.
const STARTED_ONE_IN: u64 = 8;

/// The objects that the flags refer to.
const FIXTURES: &str = "
docker network create --subnet 172.30.0.0/24 --ipv6 --subnet fd00:30::/64 back
docker network create front
docker volume create data
docker run -d --name other --ipc shareable --expose 80 -v /shared busybox sleep 100000
docker run -d --name private --network back busybox sleep 100000
docker create --name stopped --ipc shareable busybox true
";

#[test]
fn combinations_of_flags_get_the_verdict_of_a_real_engine() {
    compare(|table, trials, findings| {
        for seed in seeds() {
            let depth = if seed.is_multiple_of(STARTED_ONE_IN) { Depth::Start } else { Depth::Create };
            findings.examine(trials, &table.combination(seed), depth, &format!("RCON_SEED={seed}"));
        }
    });
}

#[test]
#[ignore = "starts several hundred containers on both engines"]
fn each_flag_alone_gets_the_verdict_of_a_real_engine() {
    compare(|table, trials, findings| {
        for flag in table.flags() {
            findings.examine(trials, &[flag], Depth::Start, "alone");
        }
    });
}

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("RCON_SEED") else {
        return 0..if std::env::var_os("RCON_TEST_LONG").is_some() { 2_000 } else { 24 };
    };
    let number = |text: &str| text.parse::<u64>().unwrap_or_else(|error| panic!("RCON_SEED has `{text}`: {error}"));
    text.split_once("..").map_or_else(|| number(&text)..number(&text).saturating_add(1), |(first, end)| number(first)..number(end))
}

fn compare(run: impl FnOnce(&Table, &mut Trials, &mut Findings)) {
    let Some(cli) = machine_can().then(|| Client::CurrentCli.find_or_skip()).flatten() else { return };
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]);
    let lab = &cluster.lab;
    let Some(reference) = DockerEngine::start_with_networks(lab, "h2").unwrap() else {
        eprintln!("SKIPPED: no Docker Engine is installed");
        return;
    };
    if Docker::engine(lab, "h2", &reference).get(&format!("/v{API_VERSION}/version")).is_err() {
        eprintln!("SKIPPED: the Docker Engine does not serve API {API_VERSION}; `./dev test` installs one that does");
        return;
    }
    let (root, files) = (lab.directory().join("rootfs"), lab.directory().join("files"));
    rootfs::make(&root, "a page\n").unwrap();
    std::fs::create_dir_all(files.join("directory")).unwrap();
    std::fs::write(files.join("file"), "A=1\n").unwrap();
    let (ours, theirs) = (Docker::rcon(lab, "h1").with_cli(&cli), Docker::engine(lab, "h2", &reference).with_cli(&cli));
    for docker in [&ours, &theirs] {
        docker.sh(&format!("tar -C {} -c . | docker import - {IMAGE}\n{FIXTURES}", root.display())).unwrap();
    }
    let recorder = Recorder::start(cli, &lab.directory(), files);
    let mut trials = Trials::new(recorder, Engine::at(ours.socket_from_outside()), Engine::at(reference.socket().to_owned()));
    let mut findings = Findings::new();
    run(&Table::read(), &mut trials, &mut findings);
    findings.assert_all_known();
}
