//! The files of a relative bind on this machine: their digest, and their archive. Blocks.

use std::{
    fs::{self, File, Metadata},
    io::{self, Read, Write},
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use rcon_proto::seeds::FILE_ENTRY;
use rcon_types::ByteSize;
use sha2::{Digest, Sha256};

use crate::{os::Os, verb::container::cp::pack::Packer};

/// The most bytes in the files of one bind.
const MAX_BYTES: u64 = 512 << 20;
/// The most files, links and directories of one bind.
const MAX_ENTRIES: usize = 100_000;
/// These only make Git keep a directory.
const PLACEHOLDERS: [&str; 3] = [".gitkeep", ".gitignore", ".keep"];

/// A file or a directory with all that is in it. Only its own path may be a link that is followed.
#[derive(Default)]
pub struct Tree {
    /// Each directory before its entries, which are in the order of their names. Empty if nothing is there.
    entries: Vec<Entry>,
    /// The directories that Compose would create in it for other binds.
    created: Vec<PathBuf>,
}

struct Entry {
    path: PathBuf,
    /// In the archive.
    name: PathBuf,
    metadata: Metadata,
}

impl Tree {
    /// Lists it without reading any file, so that one that is too large fails at once. It gets a directory for each of `sources` that is
    /// missing in it.
    pub fn list<'a>(source: &Path, sources: impl Iterator<Item = &'a Path>) -> io::Result<Self> {
        let is_missing = |path: &Path| path.try_exists().is_ok_and(|exists| !exists);
        let mut tree = Self::default();
        for inner in sources.filter(|other| other.starts_with(source) && *other != source) {
            let missing = inner.ancestors().take_while(|path| *path != source && is_missing(path));
            tree.created.extend(missing.filter_map(|path| path.strip_prefix(source).ok()).map(Path::to_owned));
        }
        tree.created.sort();
        tree.created.dedup();
        if is_missing(source) {
            return Ok(tree);
        }
        let path = source.canonicalize()?;
        let metadata = fs::metadata(&path)?;
        if !metadata.is_dir() && !metadata.is_file() {
            return Err(io::Error::other("it is neither a file nor a directory"));
        }
        let name = PathBuf::from(if metadata.is_dir() { "." } else { FILE_ENTRY });
        let (mut waiting, mut bytes) = (vec![Entry { path, name, metadata }], 0);
        while let Some(entry) = waiting.pop() {
            if entry.metadata.is_dir() {
                waiting.extend(entry.children().map_err(|error| at(&entry.path, &error))?);
            }
            bytes += if entry.metadata.is_file() { entry.metadata.len() } else { 0 };
            tree.entries.push(entry);
            if bytes > MAX_BYTES || tree.entries.len() + waiting.len() > MAX_ENTRIES {
                return Err(io::Error::other(format!("it exceeds the limit of {} or {MAX_ENTRIES} files", ByteSize(MAX_BYTES))));
            }
        }
        Ok(tree)
    }

    /// Of the names, modes and contents. Empty if nothing is there.
    pub fn digest(&self) -> io::Result<String> {
        if self.entries.is_empty() && self.created.is_empty() {
            return Ok(String::new());
        }
        let mut hash = Sha256::new();
        for entry in &self.entries {
            let content = entry.content_digest().map_err(|error| at(&entry.path, &error))?;
            // The mode of a link differs between systems, and has no effect.
            let mode = if entry.metadata.is_symlink() { 0 } else { entry.metadata.mode() };
            hash.update([entry.name.as_os_str().as_bytes(), &[0], &mode.to_le_bytes(), &content].concat());
        }
        self.created.iter().for_each(|name| hash.update([name.as_os_str().as_bytes(), &[0]].concat()));
        Ok(hex::encode(hash.finalize()))
    }

    /// Writes it as a tar stream, with its times, owners and modes.
    pub fn pack(&self, output: impl Write) -> io::Result<()> {
        let mut packer = Packer::new(output);
        for Entry { path, name, metadata } in &self.entries {
            packer.add(path, name, metadata).map_err(|error| at(path, &error))?;
        }
        self.created.iter().try_for_each(|name| packer.add_new_directory(name))?;
        packer.finish()
    }
}

/// Whether a path has more than directories and placeholders. What cannot be read, such as a database's directory, has files.
pub fn has_files(source: &Path) -> bool {
    let mut waiting = vec![source.to_owned()];
    while let Some(directory) = waiting.pop() {
        let entries = match fs::read_dir(directory) {
            Ok(entries) => entries,
            Err(error) => return error.kind() != io::ErrorKind::NotFound,
        };
        for entry in entries {
            match entry {
                Ok(entry) if entry.file_type().is_ok_and(|kind| kind.is_dir()) => waiting.push(entry.path()),
                Ok(entry) if is_placeholder(&entry.path()) || Os::CURRENT.is_attribute_file(&entry.path()) => {}
                _ => return true,
            }
        }
    }
    false
}

impl Entry {
    /// The last name first.
    fn children(&self) -> io::Result<Vec<Self>> {
        let mut children = Vec::new();
        for child in fs::read_dir(&self.path)?.take(MAX_ENTRIES + 1) {
            let child = child?;
            if child.file_name().as_bytes().starts_with(b".wh.") {
                return Err(io::Error::other("an image cannot hold a name that starts with `.wh.`"));
            }
            if !Os::CURRENT.is_attribute_file(&child.path()) {
                children.push(Self { path: child.path(), name: self.name.join(child.file_name()), metadata: child.metadata()? });
            }
        }
        children.sort_unstable_by(|a, b| b.name.cmp(&a.name));
        Ok(children)
    }

    fn content_digest(&self) -> io::Result<Vec<u8>> {
        let mut hash = Sha256::new();
        if self.metadata.is_symlink() {
            hash.update(fs::read_link(&self.path)?.as_os_str().as_bytes());
        } else if self.metadata.is_file() {
            let (mut file, mut piece) = (File::open(&self.path)?.take(self.metadata.len()), [0; 8192]);
            while let length @ 1.. = file.read(&mut piece)? {
                hash.update(&piece[..length]);
            }
        }
        Ok(hash.finalize().to_vec())
    }
}

fn is_placeholder(path: &Path) -> bool {
    PLACEHOLDERS.iter().any(|name| path.ends_with(name))
}

fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("`{}`: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::{iter::empty, process::Command};

    use super::*;

    fn run(directory: &Path, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(directory).status().unwrap().success());
    }

    #[test]
    fn the_digest_follows_names_modes_contents_and_links_but_not_times() {
        let root = tempfile::tempdir().unwrap();
        let digest_after = |script: &str| {
            run(root.path(), script);
            Tree::list(&root.path().join("d"), empty()).unwrap().digest().unwrap()
        };
        let mut seen = vec![digest_after("true")];
        for script in ["mkdir d", "echo a >d/a", "echo b >d/a", "chmod +x d/a", "mv d/a d/b", "ln -s b d/l", "ln -sf c d/l"] {
            let digest = digest_after(script);
            assert!(!seen.contains(&digest), "{script}");
            seen.push(digest);
        }
        assert_eq!(Some(&digest_after("touch -t 200101010101 d/b; mv d real; ln -s real d")), seen.last());
    }

    #[test]
    fn an_archive_has_a_file_under_one_name_and_the_missing_directories_of_other_binds() {
        let root = tempfile::tempdir().unwrap();
        run(root.path(), "mkdir d; touch d/.gitkeep f; ln -s f link");
        let packed = |source: &str| {
            let (path, inner, mut bytes) = (root.path().join(source), root.path().join("d/a/b"), Vec::new());
            let tree = Tree::list(&path, [inner.as_path()].into_iter()).unwrap();
            tree.pack(&mut bytes).unwrap();
            let mut archive = tar::Archive::new(&bytes[..]);
            let names: Vec<String> = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect();
            (names.join(" ").replace("./", ""), has_files(&path))
        };
        assert_eq!(packed("link"), ("file".to_owned(), true));
        let (names, has_files) = packed("d");
        assert!(names.ends_with(".gitkeep a a/b") && !has_files, "{names}");
    }

    #[test]
    fn a_tree_above_the_limit_is_refused_before_it_is_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(MAX_BYTES + 1).unwrap();
        assert!(Tree::list(file.path(), empty()).err().unwrap().to_string().contains("exceeds the limit"));
    }
}
