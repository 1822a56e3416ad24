//! The volumes of a task that its specification does not name: seeded ones, and the anonymous ones that its slot has changed.

use std::collections::BTreeMap;

use rcon_engine::volume_labels::{GLOBAL_SLOT, SEED_DIGEST, SEED_IMAGE, SERVICE, SLOT, SUBPATH, TARGET, WAS_ANONYMOUS};
use rcon_proto::v1::{self, mount::Source};
use rcon_types::{ContainerId, Failure, TaskId, mount::DIRECTORY_LABEL, mount::clean_target};

use super::Volumes;
use crate::SERVICE_NAME_LABEL;

impl Volumes {
    /// Before a task's container is created from `request`: checks its claims, and adds the anonymous volumes that its slot has kept.
    ///
    /// `seeds` has the local image of each target that the creation is to fill from one.
    pub async fn prepare_mounts(
        &self,
        template: &v1::Template,
        task: &v1::Task,
        request: &mut v1::CreateContainerRequest,
        seeds: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        self.prepare_claims(task).await?;
        let mut kept = if task.slot == 0 { self.inherited(template).await? } else { BTreeMap::new() };
        kept.extend(task.volumes.iter().filter(|claim| !claim.target.is_empty()).map(|claim| (claim.target.clone(), claim.name.clone())));
        for (target, name) in kept {
            let labels = self.engine.volume(&name).map(|volume| volume.record.labels).unwrap_or_default();
            mount_kept(&mut request.mounts, target, name, &labels);
        }
        for mount in &mut request.mounts {
            if let (Some(Source::Volume(volume)), Some(image)) = (&mut mount.source, seeds.get(&mount.target))
                && !volume.labels.contains_key(WAS_ANONYMOUS)
            {
                volume.labels.insert(SEED_IMAGE.to_owned(), image.clone());
                let digest = seed_digest(template, &mount.target).filter(|_| volume.name.is_empty());
                volume.labels.extend(digest.map(|digest| (SEED_DIGEST.to_owned(), digest.clone())));
            }
        }
        Ok(())
    }

    /// The anonymous volumes of a task's container, if it has one. Those that have changed are kept, on disk when this returns.
    pub async fn anonymous_volumes(&self, task: TaskId) -> Result<Vec<v1::AnonymousVolume>, Failure> {
        let found = self.engine.anonymous_volumes(ContainerId::of_task(task)).await?;
        if found.iter().any(|volume| volume.is_newly_kept) {
            // Otherwise the slot would claim a volume that its node has not reported.
            self.inventory.publish().await;
        }
        if self.has_ended_with_directory(task) {
            // The slot's next task must not get another volume for a directory that this one has changed.
            self.inventory.publish().await;
        }
        let listed = found.into_iter();
        Ok(listed
            .map(|volume| v1::AnonymousVolume { name: volume.name.to_string(), target: volume.target, is_changed: volume.is_kept })
            .collect())
    }

    fn has_ended_with_directory(&self, task: TaskId) -> bool {
        let Ok(record) = self.engine.inspect(ContainerId::of_task(task)) else { return false };
        let written = record.mounts.iter().filter(|point| !point.read_only).filter_map(|point| point.volume());
        let mut volumes = written.filter_map(|name| self.engine.volume(name.as_str()).ok());
        record.state != rcon_engine::ContainerState::Running && volumes.any(|volume| volume.record.labels.contains_key(DIRECTORY_LABEL))
    }

    /// By target: the newest volume that a global service has kept on this host, unless a deploy has brought other files for it since.
    async fn inherited(&self, template: &v1::Template) -> Result<BTreeMap<String, String>, Failure> {
        for earlier in self.engine.records() {
            // After a reboot, its own worker may not have checked it yet.
            if earlier.labels.get(SERVICE_NAME_LABEL) == Some(&template.service_name) {
                self.engine.anonymous_volumes(earlier.id).await?;
            }
        }
        let mut kept = self.engine.volumes(&[format!("label={SERVICE}={}", template.service_name)])?;
        kept.sort_by_key(|volume| volume.record.created_ms);
        let inherited = kept.iter().map(|volume| &volume.record).filter_map(|record| {
            let target = record.labels.get(TARGET)?;
            let is_meant = record.labels.get(SLOT)? == GLOBAL_SLOT && record.labels.get(SEED_DIGEST) == seed_digest(template, target);
            is_meant.then(|| (target.clone(), record.name.to_string()))
        });
        Ok(inherited.collect())
    }
}

fn seed_digest<'template>(template: &'template v1::Template, target: &str) -> Option<&'template String> {
    Some(&template.task.as_ref()?.seed(target)?.digest)
}

/// Mounts a kept volume, unless something other than an anonymous volume is mounted at its target. One that a deploy has filled
/// needs a mount to replace.
fn mount_kept(mounts: &mut Vec<v1::Mount>, target: String, name: String, own_labels: &BTreeMap<String, String>) {
    let subpath = own_labels.get(SUBPATH).cloned().unwrap_or_default();
    let labels = [(WAS_ANONYMOUS.to_owned(), String::new())].into();
    let kept = v1::VolumeMount { name, subpath, labels, no_copy: true, ..Default::default() };
    match mounts.iter_mut().find(|mount| clean_target(&mount.target).is_ok_and(|clean| clean == target)).map(|mount| &mut mount.source) {
        None if !own_labels.contains_key(SEED_DIGEST) => {
            mounts.push(v1::Mount { target, read_only: false, source: Some(Source::Volume(kept)) })
        }
        Some(Some(Source::Volume(volume))) if volume.name.is_empty() => {
            *volume = v1::VolumeMount { subpath: volume.subpath.clone(), ..kept }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_volume_replaces_only_an_anonymous_one() {
        let mount = |target: &str, name: &str| {
            let source = Some(Source::Volume(v1::VolumeMount { name: name.into(), subpath: "file".into(), ..Default::default() }));
            v1::Mount { target: target.into(), read_only: false, source }
        };
        let mut mounts = vec![mount("/a/", ""), mount("/b", "named")];
        for target in ["/a", "/b", "/c"] {
            mount_kept(&mut mounts, target.into(), "kept".into(), &BTreeMap::new());
        }
        mount_kept(&mut mounts, "/removed".into(), "seeded".into(), &[(SEED_DIGEST.to_owned(), String::new())].into());
        let sources = mounts.iter().map(|mount| match &mount.source {
            Some(Source::Volume(volume)) => format!("{} {} {}", mount.target, volume.name, volume.subpath),
            other => panic!("{other:?}"),
        });
        assert_eq!(sources.collect::<Vec<_>>(), ["/a/ kept file", "/b named file", "/c kept "]);
    }
}
