//! `--cidfile`: the new container's id for scripts.

use std::{
    fs::OpenOptions,
    io::Write,
    path::{Path, PathBuf},
};

use clap::Args;

use crate::report::{Report, local};

/// Where the id goes.
#[derive(Debug, Args)]
pub struct IdFile {
    /// Write the container's id to this file, which must not exist
    #[arg(long, value_name = "FILE")]
    cidfile: Option<PathBuf>,
}

impl IdFile {
    /// The flag as it was given, for `inspect`.
    pub fn declared(&self) -> Option<String> {
        self.cidfile.as_ref().map(|path| format!("cidfile={}", path.display()))
    }

    /// Makes the file before the container, so that neither comes alone.
    pub fn reserve(&self) -> Result<Reserved<'_>, Report> {
        let Some(path) = &self.cidfile else { return Ok(Reserved(None)) };
        let file = OpenOptions::new().write(true).create_new(true).open(path).map_err(failed(path))?;
        Ok(Reserved(Some((path, file))))
    }
}

/// An empty file that waits for its id; gone again when that does not come.
pub struct Reserved<'a>(Option<(&'a Path, std::fs::File)>);

impl Reserved<'_> {
    /// Writes the id.
    pub fn write(mut self, id: &str) -> Result<(), Report> {
        let Some((path, mut file)) = self.0.take() else { return Ok(()) };
        file.write_all(id.as_bytes()).map_err(failed(path))
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        if let Some((path, _)) = &self.0 {
            let _ = std::fs::remove_file(path);
        }
    }
}

fn failed(path: &Path) -> impl FnOnce(std::io::Error) -> Report {
    move |error| local(format!("could not write the container's id to `{}`", path.display()), &error)
}
