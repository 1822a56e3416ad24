//! A context that is a directory of this machine, without what its `.dockerignore` excludes.

use std::{
    fs::{self, File, Metadata},
    io::{self, Write},
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_compat::dockerignore::{IgnoreRules, Verdict};
use rcon_proto::v1;
use rcon_types::text::{Comments, FILE_LIMIT_BYTES, read_text};

use crate::{
    os::Os,
    report::{Report, local},
    verb::container::cp::pack::Packer,
};

/// A directory and its ignore rules.
#[derive(Clone)]
pub struct Directory {
    /// Absolute, without links.
    pub root: PathBuf,
    /// Selects the copy on the node.
    key: String,
    rules: Arc<IgnoreRules>,
    rules_text: String,
    os: Os,
}

struct Entry {
    /// Relative to the context.
    name: PathBuf,
    metadata: Metadata,
    verdict: Verdict,
}

impl Directory {
    /// Reads `ignore_file`, or the directory's `.dockerignore` if there is none.
    pub fn open(path: &Path, ignore_file: Option<PathBuf>) -> Result<Self, Report> {
        Self::open_on(Os::CURRENT, path, ignore_file)
    }

    fn open_on(os: Os, path: &Path, ignore_file: Option<PathBuf>) -> Result<Self, Report> {
        let root = fs::read_dir(path).and_then(|_| path.canonicalize()).map_err(|error| {
            local(format!("could not read the build context `{}`", path.display()), &error)
                .with_hint("name a directory of the machine where rconctl runs".to_owned())
        })?;
        let mut key = format!("{}:{}", nix::unistd::gethostname().unwrap_or_default().display(), root.display());
        // Dockerfiles with their own ignore files would otherwise remove each other's files from the copy.
        if let Some(file) = ignore_file.as_ref().and_then(|file| file.canonicalize().ok()) {
            key = format!("{key} ({})", file.strip_prefix(&root).unwrap_or(&file).display());
        }
        for path in ignore_file.into_iter().chain([path.join(".dockerignore")]) {
            let what = format!("could not read `{}`", path.display());
            match File::open(path).and_then(|file| read_text(file, FILE_LIMIT_BYTES, Comments::WholeLine)) {
                Ok(text) => {
                    let text = os.comparable(text.into()).into_owned();
                    return Ok(Self {
                        root,
                        key,
                        rules: Arc::new(IgnoreRules::parse(&text).map_err(|failure| failure.during(what))?),
                        rules_text: text,
                        os,
                    });
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(local(what, &error)),
            }
        }
        Ok(Self { root, key, rules: Arc::default(), rules_text: String::new(), os })
    }

    /// What a request says of it. `name` is empty for the main context.
    pub fn describe(&self, name: &str) -> v1::BuildDirectory {
        v1::BuildDirectory { name: name.to_owned(), key: self.key.clone(), ignore_rules: self.rules_text.clone() }
    }

    /// Whether a file of this machine is sent with it.
    pub fn includes(&self, file: &Path) -> bool {
        let is_included = |name: &Path| !rcon_build::is_ignored(&self.rules_text, &self.os.comparable(name.to_string_lossy()));
        file.is_file() && file.canonicalize().is_ok_and(|file| file.strip_prefix(&self.root).is_ok_and(is_included))
    }

    /// Writes it as a tar stream.
    pub fn pack(&self, output: impl Write) -> io::Result<()> {
        let mut packer = Packer::owned_by_root(output);
        self.walk(&mut |name, metadata| packer.add(&self.root.join(name), name, metadata))?;
        packer.finish()
    }

    /// Visits all but sockets, depth first in the order of the names, and follows no link. What is excluded need not be readable.
    pub fn walk(&self, visit: &mut dyn FnMut(&Path, &Metadata) -> io::Result<()>) -> io::Result<()> {
        let mut waiting = self.entries(Path::new(""), &Verdict::default()).map_err(|error| self.error_at(Path::new(""), &error))?;
        // The excluded directories above the current entry. They are visited only if something in them is.
        let mut deferred: Vec<Entry> = Vec::new();
        while let Some(entry) = waiting.pop() {
            if entry.metadata.is_dir() {
                match self.entries(&entry.name, &entry.verdict) {
                    Ok(found) => waiting.extend(found),
                    // Such as a database's volume, in a project with an exception like `!**/*.example`.
                    Err(error) if entry.verdict.is_excluded && error.kind() == io::ErrorKind::PermissionDenied => {}
                    Err(error) => return Err(self.error_at(&entry.name, &error)),
                }
            }
            deferred.retain(|directory| entry.name.starts_with(&directory.name));
            if entry.verdict.is_excluded {
                deferred.push(entry);
                continue;
            }
            for Entry { name, metadata, .. } in deferred.drain(..).chain([entry]) {
                visit(&name, &metadata).map_err(|error| self.error_at(&name, &error))?;
            }
        }
        Ok(())
    }

    /// Adds the path of an entry to an error.
    pub fn error_at(&self, name: &Path, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("`{}`: {error}", self.root.join(name).display()))
    }

    /// The entries of a directory that are included or may contain something that is, the last name first.
    fn entries(&self, directory: &Path, parent: &Verdict) -> io::Result<Vec<Entry>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(self.root.join(directory))? {
            let entry = entry?;
            let (name, kind) = (directory.join(entry.file_name()), entry.file_type()?);
            let text = self.os.comparable(name.to_string_lossy());
            let verdict = self.rules.judge(&text, parent);
            let is_needed = !verdict.is_excluded || (kind.is_dir() && self.rules.may_include_below(&text));
            if is_needed && !kind.is_socket() && !self.os.is_attribute_file(&entry.path()) {
                match entry.metadata() {
                    Ok(metadata) => found.push(Entry { name, metadata, verdict }),
                    // Such as an editor's temporary file.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
        }
        found.sort_unstable_by(|a, b| b.name.as_os_str().cmp(a.name.as_os_str()));
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(os: Os, files: &[(&str, &str)]) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(root.path().join(name), text).unwrap();
        }
        let mut names = Vec::new();
        let mut visit = |name: &Path, _: &Metadata| {
            names.push(name.display().to_string());
            Ok(())
        };
        Directory::open_on(os, root.path(), None).unwrap().walk(&mut visit).unwrap();
        names
    }

    #[test]
    fn a_mac_ignores_names_in_either_unicode_form_and_sends_them_as_stored() {
        let files = [(".dockerignore", ".*\ncl\u{e9}\nu\u{308}*"), ("cle\u{301}", ""), ("\u{fc}1", ""), ("a\u{308}", "")];
        assert_eq!(sent(Os::Mac, &files), ["a\u{308}"]);
        assert_eq!(sent(Os::Linux, &files).len(), 3);
    }

    #[test]
    fn a_mac_leaves_out_attribute_files_but_not_others_of_such_a_name() {
        let attributes = "\x00\x05\x16\x07\x00\x02";
        let files = [("a", ""), ("._a", attributes), ("b", ""), ("._b", "some text"), ("._fixture", attributes)];
        assert_eq!(sent(Os::Mac, &files), ["._b", "._fixture", "a", "b"]);
        assert_eq!(sent(Os::Linux, &files).len(), 5);
    }
}
