//! What an image contains, read from the archive of `save` without any engine.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::command;
use crate::error::LabError;

/// The keys of `config` that Docker's classic builder fills with details of its own containers.
const NOT_COMPARED: [&str; 3] = ["Image", "Hostname", "ArgsEscaped"];
/// A file up to this size is described by its text, a larger one by a hash.
const QUOTED_BYTES: usize = 200;
/// Compose labels the images that it builds.
const COMPOSE_LABELS: &str = "com.docker.compose.";
const WHITEOUT: &str = ".wh.";
const OPAQUE: &str = ".wh..wh..opq";

/// The files and the configuration of an image. Times, history and the division into layers are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// By path, or by the key of a setting.
    facts: BTreeMap<String, String>,
}

impl Description {
    /// Reads an unpacked archive of one image, and unpacks its layers in that directory.
    pub(super) fn of_saved(directory: &Path) -> Result<Self, LabError> {
        let json = |name: &str| {
            let path = directory.join(name);
            fs::read(&path)
                .and_then(|bytes| Ok(serde_json::from_slice::<Value>(&bytes)?))
                .map_err(|error| LabError::file("read", &path, error))
        };
        let manifest = json("manifest.json")?;
        let mut description = Self::default();
        description.add_configuration(&json(manifest[0]["Config"].as_str().unwrap_or_default())?);
        for (number, layer) in manifest[0]["Layers"].as_array().into_iter().flatten().filter_map(Value::as_str).enumerate() {
            let root = directory.join(format!("layer-{number}"));
            fs::create_dir(&root).map_err(|error| LabError::file("make", &root, error))?;
            command::run(Command::new("tar").args(["--numeric-owner", "-xpf"]).arg(directory.join(layer)).arg("-C").arg(&root))?;
            description.add_layer(&root, "").map_err(|error| LabError::file("read", &root, error))?;
        }
        Ok(description)
    }

    /// One line for each file or setting that differs from the reference's.
    pub fn differences(&self, reference: &Self) -> Vec<String> {
        let keys: BTreeSet<&String> = self.facts.keys().chain(reference.facts.keys()).collect();
        let line = |key: &String| {
            let [ours, theirs] = [self, reference].map(|image| image.facts.get(key).map_or("absent", String::as_str));
            (ours != theirs).then(|| format!("{key}: {ours}, in Docker {theirs}"))
        };
        keys.into_iter().filter_map(line).collect()
    }

    fn add_configuration(&mut self, image: &Value) {
        let settings = image["config"].as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value));
        for (key, value) in settings.chain(["architecture", "os", "author"].map(|key| (key, &image[key]))) {
            let mut value = value.clone();
            // The order of variables means nothing.
            if let ("Env", Some(variables)) = (key, value.as_array_mut()) {
                variables.sort_by_key(Value::to_string);
            }
            if let ("Labels", Some(labels)) = (key, value.as_object_mut()) {
                labels.retain(|name, _| !name.starts_with(COMPOSE_LABELS));
            }
            let text = value.to_string();
            // BuildKit and Buildah write the default that the classic builder leaves out.
            let is_default = (key, text.as_str()) == ("WorkingDir", "\"/\"");
            if !NOT_COMPARED.contains(&key) && !is_default && !["null", "false", "\"\"", "[]", "{}"].contains(&text.as_str()) {
                self.facts.insert(key.to_owned(), text);
            }
        }
    }

    /// Applies the directory of a layer that is at `parent` in the image.
    fn add_layer(&mut self, directory: &Path, parent: &str) -> io::Result<()> {
        if directory.join(OPAQUE).exists() {
            self.remove_below(parent);
        }
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let (name, metadata) = (entry.file_name().to_string_lossy().into_owned(), entry.metadata()?);
            let path = format!("{parent}/{}", name.trim_start_matches(WHITEOUT));
            if !metadata.is_dir() {
                self.remove_below(&path);
            }
            if name.starts_with(WHITEOUT) {
                self.facts.remove(&path);
                continue;
            }
            let content = if metadata.is_dir() {
                self.add_layer(&entry.path(), &path)?;
                String::new()
            } else if metadata.is_symlink() {
                format!(" -> {}", fs::read_link(entry.path())?.display())
            } else if metadata.is_file() {
                format!(" links={} {}", metadata.nlink(), content(&fs::read(entry.path())?))
            } else {
                format!(" device={}", metadata.rdev())
            };
            self.facts.insert(path, format!("{:06o} {}:{}{content}", metadata.mode(), metadata.uid(), metadata.gid()));
        }
        Ok(())
    }

    fn remove_below(&mut self, directory: &str) {
        let start = format!("{directory}/");
        self.facts.retain(|path, _| !path.starts_with(&start));
    }
}

fn content(bytes: &[u8]) -> String {
    if bytes.len() <= QUOTED_BYTES {
        return format!("\"{}\"", bytes.escape_ascii());
    }
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    format!("{} bytes, hash {:x}", bytes.len(), hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(layers: &[&[(&str, &str)]]) -> Description {
        let mut description = Description::default();
        for files in layers {
            let root = tempfile::tempdir().unwrap();
            for (name, text) in *files {
                fs::create_dir_all(root.path().join(name).parent().unwrap()).unwrap();
                fs::write(root.path().join(name), text).unwrap();
            }
            description.add_layer(root.path(), "").unwrap();
        }
        description
    }

    #[test]
    fn layers_are_flattened_and_a_difference_is_named() {
        let layered = image(&[&[("a/old", ""), ("b/gone", ""), ("c", "1")], &[("a/.wh..wh..opq", ""), ("a/new", ""), (".wh.b", "")]]);
        assert_eq!(layered, image(&[&[("a/new", ""), ("c", "1")]]));
        let differences = layered.differences(&image(&[&[("a/new", ""), ("c", "2")]]));
        assert!(matches!(&differences[..], [only] if only.starts_with("/c: ") && only.ends_with("\"2\"")), "{differences:?}");
    }
}
