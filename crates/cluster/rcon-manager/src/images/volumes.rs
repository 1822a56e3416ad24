//! The warning for an image whose `VOLUME` keeps data out of a service's named volumes.

use std::{collections::BTreeSet, path::Path};

use rcon_proto::v1;
use rcon_types::mount::clean_target;

/// Most paths of one image that get a warning.
const WARNINGS: usize = 8;

/// The image of a service that writes to a named volume. No other service gets a warning.
pub(super) fn image_to_check(spec: &v1::ServiceSpec) -> Option<&str> {
    let task = spec.task.as_ref().filter(|task| task.named_volumes().any(|(mount, _)| !mount.read_only))?;
    Some(&task.container.as_ref()?.image)
}

/// Warns of each declared path without a mount, if it is below a named volume or one of those is at a path that is not declared.
///
/// Otherwise the user has chosen among the image's volumes, as with MongoDB's `/data/db` and `/data/configdb`.
pub(super) fn warnings(spec: &v1::ServiceSpec, declared: &[String]) -> Vec<String> {
    let clean = |path: &String| clean_target(&format!("/{path}")).ok();
    let declared: BTreeSet<String> = declared.iter().filter_map(clean).collect();
    let mounted: BTreeSet<String> = mounts(spec).filter_map(|mount| clean(&mount.target)).collect();
    let written = spec.task.iter().flat_map(v1::TaskSpec::named_volumes).filter(|(mount, _)| !mount.read_only);
    let named: Vec<(String, &str)> = written.filter_map(|(mount, volume)| Some((clean(&mount.target)?, volume.name.as_str()))).collect();
    let warning = |path: &String| {
        let above = named.iter().filter(|(target, _)| Path::new(path).starts_with(target)).max_by_key(|(target, _)| target.len());
        let (target, volume) = above.or_else(|| named.iter().find(|(target, _)| !declared.contains(target)))?;
        let (service, path, target, volume) = (&spec.name, path.escape_debug(), target.escape_debug(), volume.escape_debug());
        Some(format!(
            "the image of service `{service}` declares `VOLUME {path}`, so files there go to an anonymous volume that is lost with each \
             task, not to `{volume}` at `{target}`; to keep them, mount a named volume at `{path}`"
        ))
    };
    declared.difference(&mounted).filter_map(warning).take(WARNINGS).collect()
}

pub(super) fn mounts(spec: &v1::ServiceSpec) -> impl Iterator<Item = &v1::Mount> {
    spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.mounts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declared_path_is_named_if_the_named_volume_misses_it() {
        for (target, declared, expected) in [
            ("/var/lib/postgresql", "/var/lib/postgresql/data", 1),
            ("/var/lib/postgresql/data", "/var/lib/postgresql", 1),
            ("/var/lib/postgres/data", "/var/lib/postgresql/data", 1),
            ("/data", "/data /data/db", 1),
            ("/data/", "data", 0),
            ("/data/db", "/data/db /data/dbconfig", 0),
        ] {
            let source = Some(v1::mount::Source::Volume(v1::VolumeMount { name: "data".into(), ..Default::default() }));
            let mut spec = v1::ServiceSpec::default();
            spec.task.get_or_insert_default().container.get_or_insert_default().mounts =
                vec![v1::Mount { target: target.into(), read_only: false, source }];
            let declared: Vec<String> = declared.split(' ').map(str::to_owned).collect();
            assert_eq!(warnings(&spec, &declared).len(), expected, "{target} with {declared:?}");
        }
    }
}
