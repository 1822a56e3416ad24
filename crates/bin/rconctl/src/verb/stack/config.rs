//! `rconctl stack config`

use clap::Args as ClapArgs;
use rcon_compose::{Diagnostics, Problem};

use super::files::{FileFlags, ThisMachine, report};
use crate::{output::print, report::Outcome};

/// Example: rconctl stack config -c compose.yaml -c production.yaml
///
/// It needs no daemon. Keys that a deploy would ignore or refuse are listed on standard error.
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(flatten)]
    files: FileFlags,
    /// Do not interpolate variables, so that the output can be deployed
    #[arg(long)]
    skip_interpolation: bool,
}

/// Runs the verb.
pub fn run(args: &Args) -> Outcome {
    let project = args.files.load(None, args.skip_interpolation)?;
    if !args.skip_interpolation {
        // A file may be only a part of a stack, so what a deploy would refuse is no error here.
        let mut diagnostics = Diagnostics::default();
        project.convert(&ThisMachine, project.name().unwrap_or("stack"), &mut diagnostics);
        let refusals = std::mem::take(&mut diagnostics.errors).into_iter();
        diagnostics.warnings.extend(refusals.map(|error| Problem { message: format!("cannot be deployed: {}", error.message), ..error }));
        report(&mut diagnostics)?;
    }
    print(&project.to_yaml())
}
