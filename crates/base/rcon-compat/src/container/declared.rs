//! The fields of `inspect` that repeat flags as the user gave them.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_types::{
    Mount, MountSource,
    mount::{Propagation, Recursion},
};
use serde_json::{Value, json};

/// Adds these fields to a container's inspect document.
pub fn add(object: &mut Value, container: &v1::ContainerView) {
    let values = |flag: &'static str| -> Vec<&str> { values(container, flag).collect() };
    let last = |flag: &'static str| values(flag).pop();
    let (volumes, mounts, inherited) = (values("volume"), values("mount"), values("volumes-from"));

    let host = &mut object["HostConfig"];
    host["ContainerIDFile"] = last("cidfile").unwrap_or_default().into();
    host["VolumeDriver"] = last("volume-driver").unwrap_or_default().into();
    // Without any of these flags, what was derived from the mounts stays: the client was older, or the container is a task.
    if !(volumes.is_empty() && mounts.is_empty() && inherited.is_empty()) {
        host["Binds"] = volumes.iter().filter_map(|text| bind(text, container)).collect();
    }
    if !inherited.is_empty() {
        host["VolumesFrom"] = json!(inherited);
    }
    if !mounts.is_empty() {
        host["Mounts"] = mounts.iter().filter_map(|text| Mount::from_mount_flag(text).ok()).map(|mount| mount_object(&mount)).collect();
    }
    let tmpfs: BTreeMap<&str, &str> = values("tmpfs").into_iter().map(|text| text.split_once(':').unwrap_or((text, ""))).collect();
    if !tmpfs.is_empty() {
        host["Tmpfs"] = json!(tmpfs);
    }

    // `create` attaches all streams. Tasks attach none.
    let default = if container.labels.contains_key("com.docker.swarm.task.id") { "" } else { "stdin,stdout,stderr" };
    let attached = last("attach").unwrap_or(default);
    let attaches_stdin = attached.contains("stdin") && container.life.as_ref().is_some_and(|life| life.open_stdin);
    let config = &mut object["Config"];
    config["AttachStdin"] = attaches_stdin.into();
    config["StdinOnce"] = attaches_stdin.into();
    config["AttachStdout"] = attached.contains("stdout").into();
    config["AttachStderr"] = attached.contains("stderr").into();
}

/// The values that a flag was given.
pub(super) fn values<'a>(container: &'a v1::ContainerView, flag: &'a str) -> impl Iterator<Item = &'a str> {
    container.declared_options.iter().filter_map(move |option| option.strip_prefix(flag)?.strip_prefix('='))
}

/// A `-v` that names a source, with a relative one replaced by its absolute path.
fn bind(text: &str, container: &v1::ContainerView) -> Option<String> {
    let mount = Mount::from_volume_flag(text).ok()?;
    match mount.source {
        MountSource::Volume(volume) if volume.name.is_none() => None,
        MountSource::Bind(_) if !text.starts_with('/') => {
            let source = &container.mounts.iter().find(|mounted| mounted.destination == mount.target)?.source;
            Some(format!("{source}:{}", text.split_once(':')?.1))
        }
        _ => Some(text.to_owned()),
    }
}

/// An entry of `HostConfig.Mounts`. The options of volume drivers are left out, because they may hold passwords.
fn mount_object(mount: &Mount) -> Value {
    let mut object = json!({"Type": mount.source.kind(), "Target": mount.target});
    if mount.read_only {
        object["ReadOnly"] = true.into();
    }
    match &mount.source {
        MountSource::Volume(volume) => {
            if let Some(name) = &volume.name {
                object["Source"] = name.as_str().into();
            }
            if volume.no_copy || !volume.subpath.is_empty() || !volume.labels.is_empty() {
                object["VolumeOptions"] = json!({"NoCopy": volume.no_copy, "Subpath": volume.subpath, "Labels": volume.labels});
            }
        }
        MountSource::Bind(bind) => {
            object["Source"] = bind.source.as_str().into();
            let non_recursive = bind.recursion == Recursion::Disabled;
            if non_recursive || bind.propagation != Propagation::default() {
                object["BindOptions"] = json!({"Propagation": bind.propagation.as_str(), "NonRecursive": non_recursive});
            }
        }
        MountSource::Tmpfs(tmpfs) => {
            if let Some(bytes) = tmpfs.options.iter().find_map(|option| option.strip_prefix("size=")?.parse::<u64>().ok()) {
                object["TmpfsOptions"] = json!({"SizeBytes": bytes});
            }
        }
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_and_streams_are_shown_as_they_were_given() {
        let options =
            ["volume=/anon", "volume=data:/v:ro,z", "mount=type=bind,src=/a,dst=/b", "tmpfs=/t:size=1m", "volumes-from=web", "attach="];
        let container = v1::ContainerView { declared_options: options.map(str::to_owned).into(), ..Default::default() };
        let object = crate::container::object(&container);
        for (field, expected) in [
            ("/HostConfig/Binds", json!(["data:/v:ro,z"])),
            ("/HostConfig/Mounts", json!([{"Type": "bind", "Source": "/a", "Target": "/b"}])),
            ("/HostConfig/Tmpfs", json!({"/t": "size=1m"})),
            ("/HostConfig/VolumesFrom", json!(["web"])),
            ("/Config/AttachStdout", json!(false)),
        ] {
            assert_eq!(object.pointer(field), Some(&expected), "{field}");
        }
    }
}
