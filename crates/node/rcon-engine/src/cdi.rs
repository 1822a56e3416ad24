//! Reads the host's CDI specifications. Nothing is cached: `/var/run/cdi` is empty after a boot, and files change with drivers.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::SystemTime,
};

use nix::fcntl::OFlag;
use rcon_cdi::{Catalog, HostNode, MAX_FILE_BYTES, MAX_FILES, SpecFile, Specification};
use rcon_oci::{DeviceKind, runtime::Spec};
use rcon_types::{device::DeviceRequest, text::read_text};
use rustix::fs::{major, minor};

use crate::error::EngineError;

/// The directories of CDI specifications. A device of a later one replaces that of an earlier one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CdiDirs(pub Vec<PathBuf>);

impl CdiDirs {
    /// The devices as they are now. It blocks.
    #[must_use]
    pub fn read(&self) -> Catalog {
        Catalog::new(self.0.iter().enumerate().flat_map(|(priority, directory)| {
            let (files, problem) = match files_of(directory) {
                Ok(files) => (files, None),
                Err(error) => (Vec::new(), Some(SpecFile { path: directory.clone(), priority, content: Err(error.to_string()) })),
            };
            files.into_iter().map(move |path| SpecFile { content: read_file(&path), path, priority }).chain(problem)
        }))
    }

    /// The files with their sizes and times, to notice a change without parsing them.
    #[must_use]
    pub fn versions(&self) -> Vec<(PathBuf, u64, SystemTime)> {
        let version = |path: PathBuf| fs::metadata(&path).and_then(|file| Ok((path, file.len(), file.modified()?))).ok();
        self.0.iter().flat_map(|directory| files_of(directory).unwrap_or_default()).filter_map(version).collect()
    }

    /// Gives a container the devices that it requests.
    pub(crate) fn inject(&self, spec: &mut Spec, requests: &[DeviceRequest]) -> Result<(), EngineError> {
        if requests.is_empty() {
            return Ok(());
        }
        self.read().inject(spec, requests, &host_node).map_err(|reason| EngineError::Devices { reason })
    }
}

/// The specification files of a directory, sorted; none if it does not exist.
fn files_of(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "json" || extension == "yaml") && !path.is_dir() {
            files.push(path);
        }
        if files.len() > MAX_FILES {
            return Err(io::Error::other(format!("it has more than {MAX_FILES} specification files")));
        }
    }
    files.sort();
    Ok(files)
}

fn read_file(path: &Path) -> Result<Specification, String> {
    // Opening a FIFO would wait for a writer.
    let file = OpenOptions::new().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path);
    Specification::parse(&file.and_then(|file| read_text(file, MAX_FILE_BYTES)).map_err(|error| error.to_string())?)
}

fn host_node(path: &str) -> Result<HostNode, String> {
    let node = fs::metadata(path).map_err(|error| format!("`{path}`: {error}"))?;
    let kind = match node.file_type() {
        kind if kind.is_char_device() => Some(DeviceKind::Character),
        kind if kind.is_block_device() => Some(DeviceKind::Block),
        kind if kind.is_fifo() => None,
        _ => return Err(format!("`{path}` is not a device node")),
    };
    Ok(HostNode { kind, major: major(node.rdev()), minor: minor(node.rdev()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_cannot_be_read_are_named_and_hide_no_other() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let dirs = CdiDirs(vec![path("missing"), directory.path().to_owned(), path("notes.txt")]);
        fs::write(path("notes.txt"), "not a specification").unwrap();
        assert!(dirs.versions().is_empty());
        fs::write(path("good.yaml"), "{cdiVersion: 1.0.0, kind: a/b, devices: [{name: c, containerEdits: {env: [A=1]}}]}").unwrap();
        assert_eq!(dirs.versions().len(), 1);
        fs::write(path("large.json"), vec![b' '; MAX_FILE_BYTES + 1]).unwrap();
        nix::unistd::mkfifo(&path("pipe.json"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        let catalog = dirs.read();
        assert_eq!(catalog.names().collect::<Vec<_>>(), ["a/b=c"]);
        let named: Vec<&str> = catalog.problems().iter().filter_map(|problem| problem.split('`').nth(1)?.rsplit('/').next()).collect();
        assert_eq!(named, ["large.json", "pipe.json", "notes.txt"]);
    }
}
