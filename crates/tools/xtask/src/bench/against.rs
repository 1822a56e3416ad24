//! `bench --against COMMIT`: runs the benchmarks of two builds by turns. Each build is driven by its own `xtask`, because the
//! simulated nodes and the flags that a benchmark uses belong to their commit.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, ensure};
use rcon_lab::{Binaries, wait};

use super::BenchArgs;
use super::comparison::{Comparison, Figure, Side};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// Prints the comparison. The exit code is 1 if a row is worse, or a benchmark failed.
pub fn run(arguments: &BenchArgs, commit: &str, names: &[&str]) -> anyhow::Result<ExitCode> {
    let current = Binaries::find()?;
    let baseline = build(commit, &current)?;
    let known = benchmarks_of(&baseline)?;
    let (mut comparison, mut failed) = (Comparison::default(), false);
    for name in names {
        if !known.iter().any(|known| known == name) {
            println!("SKIPPED: commit {commit} has no benchmark `{name}`");
            continue;
        }
        let mut sides = [(Side::Baseline, &baseline, commit), (Side::Current, &current, "this checkout")];
        for round in 1..=arguments.rounds {
            for (side, binaries, label) in sides {
                ensure!(!wait::interrupted(), "interrupted");
                eprintln!("== round {round} of {}: {label}", arguments.rounds);
                match measure(binaries, name, arguments.short) {
                    Ok(figures) => comparison.add(side, figures),
                    Err(error) => {
                        println!("FAILED: benchmark `{name}` of {label}: {error:#}");
                        failed = true;
                    }
                }
            }
            // So a steady drift of the machine's speed favours neither.
            sides.reverse();
        }
    }
    ensure!(!comparison.is_empty(), "nothing was compared");
    print!("{}", comparison.table(commit));
    if let Some(path) = &arguments.json {
        fs::write(path, serde_json::to_vec_pretty(&comparison)?)?;
    }
    Ok(if failed || comparison.has_regression() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// The release programs of a commit. They are kept beside the current ones, where they also find the peers.
fn build(commit: &str, current: &Binaries) -> anyhow::Result<Binaries> {
    let resolved = Command::new("git").args(["-C", REPOSITORY, "rev-parse", "--verify", &format!("{commit}^{{commit}}")]).output()?;
    ensure!(resolved.status.success(), "this clone has no commit `{commit}`; `git log --oneline` lists those that it has");
    let hash = String::from_utf8(resolved.stdout)?.trim().to_owned();
    let kept = current.directory().with_file_name(format!("release-{hash}"));
    if !kept.exists() {
        let work = kept.with_extension("build");
        fs::create_dir_all(work.join("source"))?;
        // `bench --help` builds all that the benchmarks need.
        let script = r#"set -eo pipefail; git -C "$0" archive "$1" | tar -xC source; source/dev bench --help >/dev/null"#;
        let mut shell = Command::new("bash");
        shell.args(["-c", script, REPOSITORY, &hash]).current_dir(&work).env("CARGO_TARGET_DIR", work.join("target"));
        ensure!(shell.env_remove("RCON_BIN_DIR").status()?.success(), "could not build commit {commit} in {}", work.display());
        fs::rename(work.join("target/rcon/release"), &kept)?;
        // The sources stay, because benchmarks read files from them.
        fs::remove_dir_all(work.join("target"))?;
    }
    Ok(Binaries::at(&kept)?)
}

fn bench(binaries: &Binaries, name: &str) -> Command {
    let mut command = Command::new(binaries.program("xtask"));
    command.args(["bench", name]).env("RCON_BIN_DIR", binaries.directory());
    command
}

/// Every release lists its benchmarks when it is asked for an unknown one.
fn benchmarks_of(binaries: &Binaries) -> anyhow::Result<Vec<String>> {
    let refusal = String::from_utf8(bench(binaries, "?").output()?.stderr)?;
    Ok(refusal.split([' ', ',', '\n']).map(str::to_owned).collect())
}

fn measure(binaries: &Binaries, name: &str, short: bool) -> anyhow::Result<Vec<Figure>> {
    let file = binaries.directory().join(format!("bench-{}.json", std::process::id()));
    let status = bench(binaries, name).arg("--json").arg(&file).args(short.then_some("--short")).stdout(std::io::stderr()).status()?;
    let figures = take(&file);
    ensure!(status.success(), "{status}");
    figures.context("could not read its results")
}

fn take(file: &Path) -> anyhow::Result<Vec<Figure>> {
    let json = fs::read(file)?;
    fs::remove_file(file)?;
    Ok(serde_json::from_slice(&json)?)
}
