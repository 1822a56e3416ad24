//! Compose files and variables, which are read where `rconctl` runs, and the reports about them.

use std::{
    env,
    fs::File,
    io,
    path::{Path, PathBuf},
};

use clap::Args;
use rcon_compose::{Diagnostics, Host, Options, Problem, Project};
use rcon_types::text::read_bytes;

use crate::{
    output::warnings,
    report::{Report, invalid, local},
};

/// The most errors that are printed.
const ERRORS_SHOWN: usize = 50;

/// The files of a project.
#[derive(Debug, Args)]
pub struct FileFlags {
    /// Compose file, or - for standard input (repeatable); later files override earlier ones
    #[arg(short, long, value_name = "FILE", required = true, value_delimiter = ',')]
    compose_file: Vec<PathBuf>,
    /// File of variables for interpolation, instead of the .env beside the first Compose file (repeatable)
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Also use the services of this profile, or of all with * (repeatable; default: COMPOSE_PROFILES)
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    profile: Vec<String>,
}

impl FileFlags {
    /// That of the first file.
    pub fn directory(&self) -> PathBuf {
        Path::new(".").join(self.compose_file.first().and_then(|file| file.parent()).unwrap_or(Path::new("")))
    }

    /// Loads the project, and prints its warnings and errors.
    pub fn load(&self, name: Option<&str>, skip_interpolation: bool) -> Result<Project, Report> {
        let options = Options {
            directory: env::current_dir().map_err(|error| local("could not find the working directory", &error))?,
            files: self.compose_file.clone(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            name: name.map(str::to_owned),
            skip_interpolation,
        };
        let mut diagnostics = Diagnostics::default();
        let project = rcon_compose::load(&ThisMachine, &options, &mut diagnostics);
        report(&mut diagnostics)?;
        project.ok_or_else(|| invalid("the Compose files could not be loaded"))
    }
}

/// This process's files and environment.
pub struct ThisMachine;

impl Host for ThisMachine {
    fn read(&self, path: &Path, limit_bytes: usize) -> io::Result<Vec<u8>> {
        if path == Path::new("-") { read_bytes(io::stdin().lock(), limit_bytes) } else { read_bytes(File::open(path)?, limit_bytes) }
    }

    fn variable(&self, name: &str) -> Option<String> {
        env::var_os(name).map(|value| value.to_string_lossy().into_owned())
    }
}

/// Prints and clears what was found. Fails if there are errors; the last of them is left for the caller to print.
pub fn report(diagnostics: &mut Diagnostics) -> Result<(), Report> {
    let found = std::mem::take(diagnostics);
    warnings(&found.warnings.iter().map(Problem::to_string).collect::<Vec<_>>());
    let mut errors: Vec<Report> = found.errors.iter().take(ERRORS_SHOWN).map(|problem| invalid(problem.to_string())).collect();
    if found.errors.len() > ERRORS_SHOWN {
        errors.push(invalid(format!("there are {} more errors", found.errors.len() - ERRORS_SHOWN)));
    }
    let last = errors.pop();
    errors.iter().for_each(Report::print);
    last.map_or(Ok(()), Err)
}
