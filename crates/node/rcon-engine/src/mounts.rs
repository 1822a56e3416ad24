//! What a container will have mounted, from what was asked, inherited, and declared by its image. Pure.

use std::{collections::BTreeMap, path::Path};

use rcon_types::{
    Mount, MountError, MountSource, VolumeName,
    api_socket::ApiSocket,
    mount::{BindMount, TmpfsMount, VolumeMount, clean_target},
};
use serde::{Deserialize, Serialize};

use crate::{
    error::EngineError,
    volume::{
        VolumeRequest,
        labels::{SEED_IMAGE, WAS_ANONYMOUS},
    },
};

/// A mount of a container; its volume has a name by now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountPoint {
    /// Absolute path inside.
    pub target: String,
    /// Nothing below it can be written.
    pub read_only: bool,
    /// What is mounted there.
    pub source: MountPointSource,
    /// The daemon's socket that is mounted in place of the source of this bind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_socket: Option<ApiSocket>,
    /// Where this read-only bind would show the daemon's run directory. One with nothing but [`ApiSocket::Inspect`] is mounted there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub covered_run_dir: Option<String>,
}

/// What a container has mounted somewhere.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MountPointSource {
    /// A volume, or a directory in it.
    Volume {
        /// Which.
        name: VolumeName,
        /// The directory; empty for all.
        #[serde(default)]
        subpath: String,
    },
    /// A file or directory of the host.
    Bind(BindMount),
    /// Memory.
    Tmpfs(TmpfsMount),
}

impl MountPoint {
    /// The volume that is mounted there, if it is one.
    #[must_use]
    pub fn volume(&self) -> Option<&VolumeName> {
        match &self.source {
            MountPointSource::Volume { name, .. } => Some(name),
            _ => None,
        }
    }
}

/// Where the mounts of a new container come from.
#[derive(Debug, Default)]
pub(crate) struct MountWishes<'image> {
    /// `-v`, `--mount`, `--tmpfs`.
    pub(crate) asked: Vec<Mount>,
    /// Mounts of the containers of `--volumes-from`, with what was said behind the colon.
    pub(crate) inherited: Vec<MountPoint>,
    /// `VOLUME`s of the image.
    pub(crate) image_volumes: &'image [String],
    /// The container is a task's.
    pub(crate) is_task: bool,
}

/// What a container will have mounted, and what that needs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct MountPlan {
    pub(crate) points: Vec<MountPoint>,
    /// Volumes with a name, made where they are not there.
    pub(crate) named: Vec<VolumeRequest>,
    /// Volumes without one, for this container.
    pub(crate) anonymous: Vec<VolumeRequest>,
    /// Targets whose volume takes the image's content if it is empty.
    pub(crate) fill: Vec<String>,
    /// By target: the image whose only layer it takes instead.
    pub(crate) seeds: BTreeMap<String, String>,
    /// The image's volumes that are directories of a named volume. They are not mounted, but created and filled.
    pub(crate) covered: Vec<MountPoint>,
}

impl MountWishes<'_> {
    /// Docker's order: what is asked for goes over what is inherited, and the image's volumes go where nothing else is.
    ///
    /// A task gets none inside a named volume that it can write to, where it would hide the data. Seeded files are a project's sources,
    /// so a directory such as `node_modules` gets its volume inside those.
    pub(crate) fn plan(self, mut fresh_name: impl FnMut() -> Result<VolumeName, EngineError>) -> Result<MountPlan, EngineError> {
        let mut plan = MountPlan::default();
        let mut points: BTreeMap<String, MountPoint> = self.inherited.into_iter().map(|point| (point.target.clone(), point)).collect();
        rcon_oci::rules::check_mount_targets(self.asked.iter().map(|mount| mount.target.as_str()))?;
        let mut covering = Vec::new();
        for Mount { target, read_only, source } in self.asked {
            let source = match source {
                MountSource::Volume(mut volume) if self.is_task => {
                    let (seed, was_anonymous) = (volume.labels.remove(SEED_IMAGE), volume.labels.remove(WAS_ANONYMOUS).is_some());
                    if volume.name.is_some() && !read_only && !was_anonymous && seed.is_none() {
                        covering.push(target.clone());
                    }
                    plan.seeds.extend(seed.map(|image| (target.clone(), image)));
                    plan.volume(&target, volume, &mut fresh_name)?
                }
                MountSource::Volume(volume) => plan.volume(&target, volume, &mut fresh_name)?,
                MountSource::Bind(bind) => MountPointSource::Bind(bind),
                MountSource::Tmpfs(tmpfs) => MountPointSource::Tmpfs(tmpfs),
            };
            points.insert(target.clone(), MountPoint { target, read_only, source, api_socket: None, covered_run_dir: None });
        }
        for declared in self.image_volumes {
            // Docker mounts a relative path below the root. One with a colon is a mistyped `-v`, whose data would be in an anonymous volume.
            let path = if declared.starts_with('/') || declared.contains(':') { declared.clone() } else { format!("/{declared}") };
            let target = clean_target(&path).map_err(|error: MountError| invalid(format!("the image's volume: {error}")))?;
            let nearest = points.values().rev().find_map(|above| Some((above, Path::new(&target).strip_prefix(&above.target).ok()?)));
            match nearest {
                Some((above, _)) if above.target == target => {}
                Some((above @ MountPoint { source: MountPointSource::Volume { name, subpath }, .. }, inside))
                    if covering.contains(&above.target) =>
                {
                    let subpath = Path::new(subpath).join(inside).to_string_lossy().into_owned();
                    let source = MountPointSource::Volume { name: name.clone(), subpath };
                    plan.covered.push(MountPoint { target: target.clone(), source, ..above.clone() });
                }
                _ => {
                    let source = plan.volume(&target, VolumeMount::default(), &mut fresh_name)?;
                    points.insert(target.clone(), MountPoint { target, read_only: false, source, api_socket: None, covered_run_dir: None });
                }
            }
        }
        plan.points = points.into_values().collect();
        Ok(plan)
    }
}

impl MountPlan {
    fn volume(
        &mut self,
        target: &str,
        volume: VolumeMount,
        fresh_name: &mut impl FnMut() -> Result<VolumeName, EngineError>,
    ) -> Result<MountPointSource, EngineError> {
        let VolumeMount { name, no_copy, subpath, driver, options, labels } = volume;
        // A new anonymous volume has no subdirectory to fill.
        if self.seeds.contains_key(target) || (!no_copy && (subpath.is_empty() || name.is_some())) {
            self.fill.push(target.to_owned());
        }
        let (needed, name) = match name {
            Some(name) => (&mut self.named, name),
            None => (&mut self.anonymous, fresh_name()?),
        };
        needed.push(VolumeRequest { name: Some(name.clone()), driver, options, labels, created_ms: None });
        Ok(MountPointSource::Volume { name, subpath })
    }
}

/// Container and access of `--volumes-from CONTAINER[:ro|rw]`; none keeps each mount's own.
pub(crate) fn parse_volumes_from(text: &str) -> Result<(&str, Option<bool>), EngineError> {
    let (container, read_only) = match text.split_once(':') {
        None => (text, None),
        Some((container, "ro")) => (container, Some(true)),
        // Docker's `rw` and the SELinux marks change nothing.
        Some((container, "rw" | "z" | "Z")) => (container, None),
        Some((_, mode)) => return Err(invalid(format!("invalid mode: {mode}"))),
    };
    if container.is_empty() { Err(invalid(format!("invalid volumes-from specification: '{text}'"))) } else { Ok((container, read_only)) }
}

fn invalid(reason: String) -> EngineError {
    EngineError::Invalid { what: "mount", reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(asked: &[&str], inherited: Vec<MountPoint>, image_volumes: &[&str]) -> Result<MountPlan, EngineError> {
        let asked = asked.iter().map(|text| Mount::from_volume_flag(text).unwrap()).collect();
        let image_volumes: Vec<String> = image_volumes.iter().map(|&path| path.to_owned()).collect();
        let mut next = 0;
        MountWishes { asked, inherited, image_volumes: &image_volumes, is_task: false }.plan(|| {
            next += 1;
            Ok(format!("anonymous{next}").parse().unwrap())
        })
    }

    fn point(target: &str, volume: &str) -> MountPoint {
        let source = MountPointSource::Volume { name: volume.parse().unwrap(), subpath: String::new() };
        MountPoint { target: target.into(), read_only: false, source, api_socket: None, covered_run_dir: None }
    }

    #[test]
    fn what_is_asked_for_goes_over_what_is_inherited_and_the_images_volumes_go_where_nothing_is() {
        let inherited = vec![point("/a", "inherited-a"), point("/b", "inherited-b")];
        let plan = plan(&["own:/b", "/c"], inherited, &["/a", "/c/", "/d"]).unwrap();
        assert_eq!(plan.points, [point("/a", "inherited-a"), point("/b", "own"), point("/c", "anonymous1"), point("/d", "anonymous2")]);
        let names = |requests: &[VolumeRequest]| requests.iter().map(|r| r.name.as_ref().unwrap().to_string()).collect::<Vec<_>>();
        assert_eq!((names(&plan.named), names(&plan.anonymous)), (vec!["own".into()], vec!["anonymous1".into(), "anonymous2".into()]));
        assert_eq!(plan.fill, ["/b", "/c", "/d"], "inherited volumes are as they are");
    }

    #[test]
    fn a_task_gets_no_anonymous_volume_inside_a_named_one_that_it_writes_to() {
        for (asked, label, expected) in [
            (&["data:/db"][..], None, false),
            (&["data:/db", "other:/db/a-b"], None, false),
            (&["data:/d"], None, true),
            (&["data:/db:ro"], None, true),
            (&["/host:/db"], None, true),
            (&["data:/db", "/host:/db/a"], None, true),
            (&["data:/db"], Some(SEED_IMAGE), true),
            (&["data:/db"], Some(WAS_ANONYMOUS), true),
        ] {
            let mut mounts: Vec<Mount> = asked.iter().map(|text| Mount::from_volume_flag(text).unwrap()).collect();
            if let MountSource::Volume(volume) = &mut mounts[0].source {
                volume.labels.extend(label.map(|label| (label.to_owned(), "image".to_owned())));
            }
            let wishes = MountWishes { asked: mounts, inherited: Vec::new(), image_volumes: &["/db/a/rows".to_owned()], is_task: true };
            let plan = wishes.plan(|| Ok("anonymous".parse().unwrap())).unwrap();
            assert_eq!((!plan.anonymous.is_empty(), plan.covered.is_empty()), (expected, expected), "{asked:?} {label:?}");
            assert!(plan.named.iter().all(|volume| volume.labels.is_empty()));
        }
    }

    #[test]
    fn a_declared_volume_may_have_a_relative_path() {
        assert_eq!(plan(&[], Vec::new(), &["data"]).unwrap().points, [point("/data", "anonymous1")]);
        assert!(plan(&[], Vec::new(), &["x:/data"]).is_err());
    }

    #[test]
    fn a_target_is_mounted_once() {
        let error = plan(&["a:/x", "b:/x/"], Vec::new(), &[]).unwrap_err();
        assert!(error.to_string().contains("Duplicate mount point: /x"), "{error}");
    }

    #[test]
    fn a_volume_that_is_not_to_be_filled_is_not() {
        assert!(plan(&["a:/x:nocopy", "/host:/y"], Vec::new(), &[]).unwrap().fill.is_empty());
    }

    #[test]
    fn volumes_from_may_make_all_read_only() {
        assert_eq!(parse_volumes_from("c").unwrap(), ("c", None));
        assert_eq!(parse_volumes_from("c:ro").unwrap(), ("c", Some(true)));
        assert_eq!(parse_volumes_from("c:rw").unwrap(), ("c", None));
        assert!(parse_volumes_from("c:fast").is_err() && parse_volumes_from(":ro").is_err());
    }
}
