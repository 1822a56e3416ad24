//! What people run through `./dev`: the lab, the demo, the benches, and the plan and summary of tests.
//! It builds nothing; `./dev` has done that.

mod bench;
mod demo;
mod lab;
mod reference;
mod testing;
mod vms;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use rcon_lab::LabError;

/// The exit status of our own failures, which `exec` leaves to us as container engines do.
const OWN_FAILURE: u8 = 125;

/// Labs, demo and benchmarks of rcon.
#[derive(Debug, Parser)]
#[command(name = "./dev", arg_required_else_help = true, disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a checked demo on three hosts, with the real commands
    Demo(demo::DemoArgs),
    /// Run benchmarks, and compare with the peers that are installed
    Bench(bench::BenchArgs),
    /// Create hosts on this machine, and inject faults
    Lab(lab::LabArgs),
    /// Run virtual machines, for features that this machine's kernel lacks
    Vms(vms::VmsArgs),
    /// Regenerate the references of commands, settings and metrics
    Reference(reference::ReferenceArgs),
    /// Plan a run of the tests, and judge its results
    #[command(subcommand)]
    Test(testing::TestCommand),
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Demo(arguments) => demo::run(&arguments),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Lab(arguments) => lab::run(arguments),
        Command::Vms(arguments) => vms::run(arguments),
        Command::Reference(arguments) => reference::run(&arguments),
        Command::Test(command) => testing::run(&command),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        for cause in error.chain().skip(1) {
            eprintln!("  caused by: {cause}");
        }
        if let Some(hint) = error.downcast_ref::<LabError>().and_then(LabError::hint) {
            eprintln!("  hint: {hint}");
        }
        ExitCode::from(OWN_FAILURE)
    })
}
