//! The decisions of `./dev test`: which tests run, and whether a run has passed. `./dev` builds the tests and runs them.

mod junit;
mod parts;
mod plan;
mod skips;
mod summary;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
};

use anyhow::{Context, ensure};

use self::{junit::TestCase, plan::Selection, skips::AllowedSkips, summary::Run};

/// What `./dev test` asks for.
#[derive(Debug, clap::Subcommand)]
pub enum TestCommand {
    /// Print the steps of a run, one a line, or the parts for `--part list`
    Plan(Selection),
    /// Fail unless each test is in exactly one part of --all
    CheckParts,
    /// Print the results of a run, and fail unless it has passed
    Summary(SummaryArgs),
}

/// The results of a run's steps.
#[derive(Debug, clap::Args)]
pub struct SummaryArgs {
    #[command(flatten)]
    selection: Selection,
    /// A report of nextest
    #[arg(long, value_name = "FILE")]
    junit: Vec<PathBuf>,
    /// A check without a report that has passed, as "PROGRAM NAME"
    #[arg(long, value_name = "TEST")]
    passed: Vec<String>,
    /// A check without a report that has failed, as "PROGRAM NAME"
    #[arg(long, value_name = "TEST")]
    failed: Vec<String>,
    /// Not 0 if a step has failed, whatever the reports say
    #[arg(long)]
    status: u8,
    /// The number of selected tests that only --all runs
    #[arg(long)]
    ignored: usize,
    /// The duration of the run
    #[arg(long)]
    seconds: u64,
    /// Its duration without the build and the installation of tools
    #[arg(long)]
    test_seconds: u64,
}

/// Runs a command. The working directory is the repository's root.
pub fn run(command: &TestCommand) -> anyhow::Result<ExitCode> {
    match command {
        TestCommand::Plan(selection) if selection.lists_parts() => print!("{}", parts::list()),
        TestCommand::Plan(selection) => {
            let is_long = env::var_os("RCON_TEST_LONG").is_some_and(|value| !value.is_empty());
            for step in selection.plan(is_long)? {
                println!("{step}");
            }
        }
        TestCommand::CheckParts => parts::check(&parts::all(), list_tests)?,
        TestCommand::Summary(arguments) => return summarise(arguments),
    }
    Ok(ExitCode::SUCCESS)
}

fn summarise(arguments: &SummaryArgs) -> anyhow::Result<ExitCode> {
    let mut tests = Vec::new();
    for path in &arguments.junit {
        tests.extend(junit::parse(&read(path)?).with_context(|| format!("could not parse `{}`", path.display()))?);
    }
    tests.extend(arguments.passed.iter().map(|id| TestCase { id: id.clone(), ..TestCase::default() }));
    tests.extend(arguments.failed.iter().map(|id| TestCase { id: id.clone(), failure: Some(Vec::new()), ..TestCase::default() }));
    let phases = env::var_os("RCON_PHASES").filter(|path| !path.is_empty()).map(|path| read(Path::new(&path))).transpose()?;
    // Without its tools, a unit test may skip for reasons that the list must not have.
    let allowed = if arguments.selection.installs_tools() { Some(AllowedSkips::parse(&read(Path::new(skips::LIST))?)?) } else { None };
    if let Some(index) = arguments.selection.part()? {
        print!("\n{}", parts::progress(index, arguments.test_seconds));
    }
    let run =
        Run { tests, allowed, has_failed_step: arguments.status != 0, ignored: arguments.ignored, seconds: arguments.seconds, phases };
    print!("{run}");
    Ok(if run.has_passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The tests of a filterset, ignored ones included.
fn list_tests(filter: &str) -> anyhow::Result<Vec<String>> {
    let mut command = Command::new("cargo");
    command.args(["nextest", "list", "--workspace", "--tests", "--cargo-quiet", "--run-ignored", "all", "--message-format", "oneline"]);
    let output = command.args(["-E", filter]).stderr(Stdio::inherit()).output().context("could not run cargo")?;
    ensure!(output.status.success(), "could not list the tests of `{filter}`");
    Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
}

fn read(path: &Path) -> anyhow::Result<String> {
    fs::read_to_string(path).with_context(|| format!("could not read `{}`", path.display()))
}
