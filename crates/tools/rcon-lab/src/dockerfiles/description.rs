//! What an image contains, read from the archive of `save` without any engine.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tar::EntryType;

/// A file up to this size is described by its text, a larger one by a hash.
const QUOTED_BYTES: usize = 32 << 10;
/// How many of the differing lines of one file are reported.
const REPORTED_LINES: usize = 8;
/// Compose labels the images that it builds.
const COMPOSE_LABELS: &str = "com.docker.compose.";
const WHITEOUT: &str = ".wh.";
const OPAQUE: &str = ".wh..wh..opq";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// What engines make of a directory that a layer has only as the parent of an entry.
const IMPLIED_DIRECTORY: &str = "Directory 0755 0:0";

/// The files and the configuration of an image. Times, history and the division into layers are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// By path, or by the key of a setting.
    facts: BTreeMap<String, String>,
}

/// Flattened layers.
#[derive(Default)]
struct Tree {
    /// Indices into `inodes`.
    paths: BTreeMap<String, usize>,
    inodes: Vec<String>,
}

impl Description {
    /// Reads the archive of one image.
    pub(super) fn of_saved(archive: &[u8]) -> io::Result<Self> {
        let mut members = BTreeMap::new();
        for entry in tar::Archive::new(io::Cursor::new(archive)).entries_with_seek()? {
            let entry = entry?;
            let start = entry.raw_file_position() as usize;
            members.insert(entry.path()?.into_owned(), archive.get(start..start + entry.size() as usize));
        }
        let member = |name: &Value| {
            let found = name.as_str().and_then(|name| *members.get(Path::new(name))?);
            found.ok_or_else(|| io::Error::other(format!("the archive lacks {name}")))
        };
        let manifest: Value = serde_json::from_slice(member(&"manifest.json".into())?)?;
        let mut tree = Tree::default();
        for layer in manifest[0]["Layers"].as_array().into_iter().flatten() {
            tree.apply(member(layer)?)?;
        }
        let mut description = tree.describe();
        description.add_configuration(&serde_json::from_slice(member(&manifest[0]["Config"])?)?);
        Ok(description)
    }

    /// One line for each file or setting that differs from the reference's.
    pub fn differences(&self, reference: &Self) -> Vec<String> {
        let keys: BTreeSet<&String> = self.facts.keys().chain(reference.facts.keys()).collect();
        let line = |key: &String| {
            let [ours, theirs] = [self, reference].map(|image| image.facts.get(key).map_or("absent", String::as_str));
            (ours != theirs).then(|| format!("{key}: {:?}, expected {:?}", extra_lines(ours, theirs), extra_lines(theirs, ours)))
        };
        keys.into_iter().filter_map(line).collect()
    }

    fn add_configuration(&mut self, image: &Value) {
        let settings = image["config"].as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value));
        for (key, value) in settings.chain(["architecture", "variant", "os", "author"].map(|key| (key, &image[key]))) {
            let mut value = value.clone();
            if let ("Labels", Some(labels)) = (key, value.as_object_mut()) {
                labels.retain(|name, _| !name.starts_with(COMPOSE_LABELS));
            }
            value.sort_all_objects();
            let text = value.to_string();
            if !["null", "false", "\"\"", "[]", "{}"].contains(&text.as_str()) {
                self.facts.insert(key.to_owned(), text);
            }
        }
    }
}

impl Tree {
    fn apply(&mut self, layer: &[u8]) -> io::Result<()> {
        let reader: Box<dyn Read + '_> =
            if layer.starts_with(&GZIP_MAGIC) { Box::new(MultiGzDecoder::new(layer)) } else { Box::new(layer) };
        // Kept apart until the end, as whiteouts apply only to lower layers.
        let mut added = BTreeMap::new();
        for entry in tar::Archive::new(reader).entries()? {
            let mut entry = entry?;
            let (path, kind) = (absolute(&entry.path_bytes()), entry.header().entry_type());
            let Some((parent, name)) = path.rsplit_once('/') else { continue };
            for (end, _) in path.match_indices('/').skip(1) {
                added.entry(path[..end].to_owned()).or_insert_with(|| self.add_inode(IMPLIED_DIRECTORY.to_owned()));
            }
            if name == OPAQUE {
                self.remove_below(parent);
            } else if let Some(name) = name.strip_prefix(WHITEOUT) {
                let hidden = format!("{parent}/{name}");
                self.remove_below(&hidden);
                self.paths.remove(&hidden);
            } else {
                if !kind.is_dir() {
                    self.remove_below(&path);
                }
                let inode = if kind.is_hard_link() {
                    let target = absolute(&entry.link_name_bytes().unwrap_or_default());
                    *added.get(&target).ok_or_else(|| io::Error::other(format!("`{path}` links to `{target}`, which its layer lacks")))?
                } else {
                    self.add_inode(describe_inode(&mut entry)?)
                };
                added.insert(path, inode);
            }
        }
        self.paths.extend(added);
        Ok(())
    }

    fn add_inode(&mut self, description: String) -> usize {
        self.inodes.push(description);
        self.inodes.len() - 1
    }

    fn remove_below(&mut self, directory: &str) {
        // `0` is the character after `/`.
        self.paths.extract_if(format!("{directory}/")..format!("{directory}0"), |_, _| true).for_each(drop);
    }

    fn describe(&self) -> Description {
        let mut first_names = BTreeMap::new();
        let facts = self.paths.iter().map(|(path, &inode)| {
            let first = *first_names.entry(inode).or_insert(path);
            let link = if first == path { String::new() } else { format!("hard link to {first}\n") };
            (path.clone(), link + &self.inodes[inode])
        });
        Description { facts: facts.collect() }
    }
}

/// Empty for the root.
fn absolute(path: &[u8]) -> String {
    String::from_utf8_lossy(path).split('/').filter(|name| !matches!(*name, "" | ".")).flat_map(|name| ["/", name]).collect()
}

fn describe_inode(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<String> {
    let header = entry.header().clone();
    let mut lines = vec![format!("{:?} {:04o} {}:{}", header.entry_type(), header.mode()? & 0o7777, header.uid()?, header.gid()?)];
    for extension in entry.pax_extensions()?.into_iter().flatten() {
        let extension = extension?;
        if let Some(name) = extension.key_bytes().strip_prefix(b"SCHILY.xattr.") {
            lines.push(format!("xattr {}={}", name.escape_ascii(), extension.value_bytes().escape_ascii()));
        }
    }
    lines[1..].sort();
    match header.entry_type() {
        EntryType::Symlink => lines.push(format!("-> {}", entry.link_name_bytes().unwrap_or_default().escape_ascii())),
        EntryType::Char | EntryType::Block => lines.push(format!("device {:?}", header.device_major()?.zip(header.device_minor()?))),
        EntryType::Regular => {
            let mut bytes = vec![0; entry.size() as usize];
            entry.read_exact(&mut bytes)?;
            lines.push(match str::from_utf8(&bytes) {
                Ok(text) if text.len() <= QUOTED_BYTES && !text.contains('\0') => text.to_owned(),
                _ => format!("{} bytes, sha256:{}", bytes.len(), hex::encode(Sha256::digest(&bytes))),
            });
        }
        _ => {}
    }
    Ok(lines.join("\n"))
}

/// The first lines that `text` has more often than `other`.
fn extra_lines<'a>(text: &'a str, other: &str) -> Vec<&'a str> {
    let mut others: Vec<&str> = other.split('\n').collect();
    let is_extra = |line: &&str| others.iter().position(|other| other == line).map(|index| others.remove(index)).is_none();
    text.split('\n').filter(is_extra).take(REPORTED_LINES).collect()
}

#[cfg(test)]
mod tests {
    use super::super::Case;
    use super::*;

    /// Each layer is a list of files in the format of a case.
    fn image(layers: &[&[&str]]) -> Description {
        let (mut tree, directory) = (Tree::default(), tempfile::tempdir().unwrap());
        for files in layers {
            let text: String = files.iter().flat_map(|file| ["\n--- layer.tgz//", *file]).collect();
            Case::parse(&text).unwrap().write(directory.path()).unwrap();
            tree.apply(&std::fs::read(directory.path().join("layer.tgz")).unwrap()).unwrap();
        }
        tree.describe()
    }

    #[test]
    fn layers_are_flattened_and_a_difference_is_named() {
        let layered = image(&[&["a/old", "b/gone", "c\n1"], &["a/new", "a/.wh..wh..opq", ".wh.b"]]);
        assert_eq!(layered, image(&[&["a/", "a/new", "c\n1"]]));
        assert_eq!(layered.differences(&image(&[&["a/new", "c\n2"]])), [r#"/c: ["1"], expected ["2"]"#]);
    }

    #[test]
    fn kinds_modes_owners_and_links_all_count() {
        let variants = ["b", "b/", "b mode=4644", "b owner=1", "b symlink=a", "b symlink=./a", "b hardlink=a"];
        let images: BTreeSet<_> = variants.iter().map(|file| image(&[&["a", *file]]).facts).collect();
        assert_eq!(images.len(), variants.len());
    }
}
