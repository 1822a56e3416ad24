//! Which mounts in a container's `config.json` come from the data directory. Pure.

use std::path::{Path, PathBuf};

use rcon_types::VolumeName;
use serde::Deserialize;

use super::data_of;

/// The fields that are needed here.
#[derive(Deserialize)]
pub(super) struct Bundle {
    root: Root,
    mounts: Vec<Mount>,
}

#[derive(Deserialize)]
struct Root {
    path: PathBuf,
}

#[derive(Deserialize)]
struct Mount {
    destination: String,
    #[serde(default)]
    source: PathBuf,
    #[serde(default)]
    options: Vec<String>,
}

/// Each has a path relative to the data directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// This file stands for the container's own directory.
    Hostname(PathBuf),
    /// A volume's `_data`.
    Volume(PathBuf),
    /// The same, mounted through the container's `subpaths`: with remapped owners, or only in part. The volume may be unknown.
    VolumeOrSubpath(Option<PathBuf>),
}

impl Bundle {
    /// The hostname and the writable volumes, with their destinations. `volumes` has the name of each volume mount, in the order of the
    /// destinations. It is unknown for a container of release 4c19c85.
    pub(super) fn sources(&self, volumes: Option<&[VolumeName]>) -> Vec<(String, Source)> {
        // The setting may have changed since. The root is `containers/ID/merged` in it.
        let Some(data_dir) = self.root.path.ancestors().nth(3) else { return Vec::new() };
        let is_own = |name: &str| volumes.is_none_or(|own| own.iter().any(|volume| volume.as_str() == name));
        let (mut sources, mut volume_mounts) = (Vec::new(), Vec::new());
        for mount in &self.mounts {
            let source = mount.source.strip_prefix(data_dir).ok().and_then(Path::to_str).unwrap_or_default();
            match source.split('/').collect::<Vec<_>>()[..] {
                ["containers", _, .., "hostname"] => sources.push((mount.destination.clone(), Source::Hostname(source.into()))),
                ["volumes", name, "_data"] if is_own(name) => volume_mounts.push((mount, Some(source))),
                ["containers", _, "subpaths", _] => volume_mounts.push((mount, None)),
                _ => {}
            }
        }
        volume_mounts.sort_by_key(|(mount, _)| &mount.destination);
        let in_order = volumes.filter(|own| own.len() == volume_mounts.len());
        let writable = volume_mounts.iter().enumerate().filter(|(_, (mount, _))| !mount.options.iter().any(|option| option == "ro"));
        sources.extend(writable.map(|(index, (mount, data))| {
            let source = match data {
                Some(data) => Source::Volume(data.into()),
                None => Source::VolumeOrSubpath(in_order.map(|names| data_of(&names[index]))),
            };
            (mount.destination.clone(), source)
        }));
        sources
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_sources_are_the_hostname_and_the_containers_own_writable_volumes() {
        let mounts = json!([
            { "destination": "/proc" },
            { "destination": "/etc/hostname", "source": "/d/containers/1/config/hostname" },
            { "destination": "/z", "source": "/d/containers/1/subpaths/4", "options": ["rw"] },
            { "destination": "/a", "source": "/d/volumes/whole/_data" },
            { "destination": "/b", "source": "/d/volumes/read/_data", "options": ["rbind", "ro"] },
            { "destination": "/c", "source": "/d/volumes/bound/_data" },
            { "destination": "/e", "source": "/docker/volumes/whole/_data" },
        ]);
        let bundle: Bundle = serde_json::from_value(json!({ "root": { "path": "/d/containers/1/merged" }, "mounts": mounts })).unwrap();
        let hostname = || ("/etc/hostname".into(), Source::Hostname("containers/1/config/hostname".into()));
        let whole = || ("/a".into(), Source::Volume("volumes/whole/_data".into()));
        let part = ("/z".into(), Source::VolumeOrSubpath(Some("volumes/part/_data".into())));
        assert_eq!(bundle.sources(Some(&["whole", "read", "part"].map(|name| name.parse().unwrap()))), [hostname(), whole(), part]);
        let bound = ("/c".into(), Source::Volume("volumes/bound/_data".into()));
        assert_eq!(bundle.sources(None), [hostname(), whole(), bound, ("/z".into(), Source::VolumeOrSubpath(None))]);
    }
}
