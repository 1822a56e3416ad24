//! Writes the generated pages of the manual. The programs render them, each from its own definitions.

use std::{
    fs,
    path::PathBuf,
    process::{Command, ExitCode},
};

use anyhow::{Context, ensure};
use rcon_lab::Binaries;

/// Where to write the references.
#[derive(Debug, clap::Args)]
pub struct ReferenceArgs {
    /// Directory for commands.md, settings.md and metrics.md
    #[arg(default_value = "docs/reference")]
    directory: PathBuf,
}

/// Writes the three pages.
pub fn run(arguments: &ReferenceArgs) -> anyhow::Result<ExitCode> {
    let binaries = Binaries::find()?;
    output(Command::new(binaries.program("rconctl")).args(["manual", "--markdown"]).arg(&arguments.directory))?;
    for page in ["settings", "metrics"] {
        let text = output(Command::new(binaries.program("rcond")).args(["manual", page]))?;
        let path = arguments.directory.join(format!("{page}.md"));
        fs::write(&path, text).with_context(|| format!("could not write `{}`", path.display()))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn output(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("could not run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(output.stdout)
}
