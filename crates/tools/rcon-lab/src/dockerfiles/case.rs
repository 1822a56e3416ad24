//! All inputs of one build as text, and the directory that holds them. The start of `cases.txt` describes the format.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::Path;

use flate2::{Compression, write::GzEncoder};
use tar::{EntryType, Header};

use crate::error::LabError;

/// Separates the path of an archive from that of a member.
const IN_ARCHIVE: &str = "//";

/// A Dockerfile, its other files, and how it is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    /// Names it in reports.
    pub name: String,
    /// Flags of `build`, for a shell in the context.
    pub flags: String,
    /// By their paths from the context.
    entries: BTreeMap<String, Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    content: Content,
    mode: u32,
    /// The user and the group.
    owner: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Content {
    File(Vec<u8>),
    Directory,
    Symlink(String),
    HardLink(String),
}

impl Case {
    /// Reads the text that follows `=== `.
    pub fn parse(text: &str) -> Result<Self, LabError> {
        let mut sections = text.split("\n--- ").map(|section| section.split_once('\n').unwrap_or((section, "")));
        let (heading, dockerfile) = sections.next().unwrap_or_default();
        let (name, flags) = heading.split_once(' ').unwrap_or((heading, ""));
        let (mut entries, mut archives) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for (heading, body) in [("Dockerfile", dockerfile)].into_iter().chain(sections) {
            let malformed = || LabError::Invalid(format!("case `{name}` has the malformed line `--- {heading}`"));
            let (path, entry) = Entry::parse(heading, body).ok_or_else(malformed)?;
            match path.split_once(IN_ARCHIVE) {
                Some((archive, member)) => archives.entry(archive).or_default().push((member, entry)),
                None => drop(entries.insert(path.to_owned(), entry)),
            }
        }
        for (path, members) in archives {
            let bytes = pack(&members, path.ends_with("gz")).map_err(|error| LabError::file("pack", path, error))?;
            entries.insert(path.to_owned(), Entry { content: Content::File(bytes), mode: 0o644, owner: 0 });
        }
        Ok(Self { name: name.to_owned(), flags: flags.to_owned(), entries })
    }

    /// Adds its files to the directory `context`, which need not exist.
    pub fn write(&self, context: &Path) -> Result<(), LabError> {
        fs::create_dir_all(context).map_err(|error| LabError::file("make", context, error))?;
        self.write_changes(context, &BTreeMap::new())
    }

    /// Turns the files of `previous` into its own, and touches no others. An edited file keeps its inode and its modification time,
    /// as after `cp -p`: a builder must notice the edit anyway.
    pub fn update(&self, context: &Path, previous: &Self) -> Result<(), LabError> {
        self.write_changes(context, &previous.entries)
    }

    fn write_changes(&self, context: &Path, previous: &BTreeMap<String, Entry>) -> Result<(), LabError> {
        for (name, old) in previous.iter().rev() {
            let path = context.join(name);
            let removed = match (&old.content, self.entries.get(name).map(|new| &new.content)) {
                (Content::File(_), Some(Content::File(_))) => continue,
                (old, Some(new)) if old == new => continue,
                (Content::Directory, _) => fs::remove_dir(&path),
                _ => fs::remove_file(&path),
            };
            removed.map_err(|error| LabError::file("remove", &path, error))?;
        }
        for (name, entry) in self.entries.iter().filter(|(name, entry)| previous.get(*name) != Some(*entry)) {
            let path = context.join(name);
            entry.write(context, &path).map_err(|error| LabError::file("write", &path, error))?;
        }
        Ok(())
    }
}

impl Entry {
    fn parse<'a>(heading: &'a str, body: &str) -> Option<(&'a str, Self)> {
        let mut words = heading.split_whitespace();
        let path = words.next()?;
        let (content, mode) = match body.trim_end_matches('\n') {
            _ if path.ends_with('/') => (Content::Directory, 0o755),
            "" => (Content::File(Vec::new()), 0o644),
            text => (Content::File(format!("{text}\n").into_bytes()), 0o644),
        };
        let mut entry = Self { content, mode, owner: 0 };
        for word in words {
            match word.split_once('=')? {
                ("mode", octal) => entry.mode = u32::from_str_radix(octal, 8).ok()?,
                ("owner", number) => entry.owner = number.parse().ok()?,
                ("symlink", target) => entry.content = Content::Symlink(target.to_owned()),
                ("hardlink", target) => entry.content = Content::HardLink(target.to_owned()),
                _ => return None,
            }
        }
        Some((path.trim_end_matches('/'), entry))
    }

    fn write(&self, context: &Path, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path.parent().unwrap_or(context))?;
        match &self.content {
            Content::Symlink(target) => return symlink(target, path),
            Content::HardLink(target) => return fs::hard_link(context.join(target), path),
            Content::Directory => fs::create_dir_all(path)?,
            Content::File(bytes) => {
                let modified = fs::metadata(path).and_then(|old| old.modified());
                let mut file = File::create(path)?;
                file.write_all(bytes)?;
                modified.map_or(Ok(()), |time| file.set_modified(time))?;
            }
        }
        lchown(path, Some(self.owner), Some(self.owner))?;
        fs::set_permissions(path, Permissions::from_mode(self.mode))
    }
}

fn pack(members: &[(&str, Entry)], compress: bool) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, entry) in members {
        let (kind, bytes, target) = match &entry.content {
            Content::File(bytes) => (EntryType::Regular, &bytes[..], None),
            Content::Directory => (EntryType::Directory, &[][..], None),
            Content::Symlink(target) => (EntryType::Symlink, &[][..], Some(target)),
            Content::HardLink(target) => (EntryType::Link, &[][..], Some(target)),
        };
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(bytes.len() as u64);
        header.set_mode(entry.mode);
        header.set_uid(entry.owner.into());
        header.set_gid(entry.owner.into());
        target.map_or(Ok(()), |target| header.set_link_name_literal(target))?;
        archive.append_data(&mut header, path, bytes)?;
    }
    let bytes = archive.into_inner()?;
    if !compress {
        return Ok(bytes);
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&bytes)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_changes_kinds_and_contents_and_keeps_the_time_of_an_edited_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let modified = || fs::metadata(path("edited")).unwrap().modified().unwrap();
        let old = Case::parse("a\nFROM base\n--- edited\n1\n--- gone\n--- kind/\n--- kind/file").unwrap();
        old.write(directory.path()).unwrap();
        let before = modified();
        Case::parse("a\nFROM base\n--- edited\n2\n--- kind symlink=edited").unwrap().update(directory.path(), &old).unwrap();
        assert_eq!((fs::read_to_string(path("kind")).unwrap().as_str(), modified(), path("gone").exists()), ("2\n", before, false));
    }
}
