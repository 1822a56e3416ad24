//! The manual: its guides work, its references are current, its links resolve, and it uses standard terms.
//! That its commands parse is a unit test of `rconctl`, which has the grammar.

mod application;
mod backups;
mod cluster_backups;
mod database;
mod guides;
mod links;
mod moving;
mod reference;
pub mod script;
mod vocabulary;

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Relative to this package, which is the working directory of its tests.
const REPOSITORY: &str = "..";

fn read(path: impl AsRef<Path>) -> String {
    let path = Path::new(REPOSITORY).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The files with this extension below a directory, relative to the repository.
fn files(directory: impl AsRef<Path>, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(Path::new(REPOSITORY).join(&directory)).unwrap().map(Result::unwrap) {
        let path = directory.as_ref().join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The pages for users.
fn user_pages() -> Vec<PathBuf> {
    [files("docs", "md"), vec!["README.md".into(), "deploy/README.md".into()]].concat()
}
