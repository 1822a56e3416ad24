//! Checks that a task gets the copies that its slot has claimed, and stores the claims with them.

use rcon_engine::{VolumeContent, VolumeRequest, VolumeSummary, VolumeUse};
use rcon_membership::volume_inventory::{NO_CLAIM, node_volume};
use rcon_proto::{
    binds::{is_path, is_runtime_path},
    v1,
    volumes::{MAY_BE_EMPTY_LABEL, local_name},
};
use rcon_rules::task_template::{TaskContext, volume_name};
use rcon_types::{ContainerId, Failure, FailureKind, TaskId, VolumeName};
use tracing::{debug, warn};

use super::Volumes;

const EMPTIED_ON_PURPOSE: &str = "a service that empties it needs the volume label rcon.may-be-empty=true";

impl Volumes {
    /// Before a task's container is created, which would create a missing volume empty.
    pub(super) async fn prepare_claims(&self, task: &v1::Task) -> Result<(), Failure> {
        for claim in &task.volumes {
            self.check_claim(claim).await?;
            self.store_emptiness_rule(claim).await?;
            if !claim.must_exist {
                self.engine.reset_volume(&local_name(&claim.name), claim.identity.map(|copy| copy.id)).await?;
            }
        }
        Ok(())
    }

    /// Before a task's first start: has the ids of its copies and the generations of its claims on disk.
    pub async fn record_claims(&self, service: &str, task: &v1::Task) -> Result<(), Failure> {
        for claim in &task.volumes {
            self.check_claim(claim).await?;
        }
        for claim in &task.volumes {
            let generation = claim.generation.map(|generation| (generation.epoch, generation.index));
            let used = VolumeUse { service: service.to_owned(), slot: task.slot, claimed_ms: claim.claimed_ms, generation };
            let failed = |error: rcon_engine::EngineError| {
                Failure::from(error).during(format!("could not store with volume `{}` which slot uses it", claim.name))
            };
            if let Some(copy) = claim.identity {
                self.engine.set_volume_copy_id(&local_name(&claim.name), copy.id, None).await.map_err(failed)?;
            }
            self.store_emptiness_rule(claim).await?;
            match self.engine.record_volume_use(&local_name(&claim.name), used).await.map_err(failed) {
                // Without ids, only a restored cluster reads it.
                Err(failure) if claim.identity.is_none() => warn!(%failure, "starting the task anyway"),
                stored => stored?,
            }
        }
        self.record_unclaimed(service, task).await
    }

    /// Before a task is restarted in place. Its first run has created all its volumes.
    pub async fn check_restart(&self, service: &str, task: &v1::Task) -> Result<(), Failure> {
        for claim in &task.volumes {
            self.check_claim(&v1::TaskVolume { must_exist: !is_runtime_path(&claim.name), ..claim.clone() }).await?;
        }
        self.record_unclaimed(service, task).await
    }

    /// Before each start. A global service has no claims, so only its node can tell that a volume that it writes to has lost its files.
    pub async fn check_global(&self, template: &v1::Template, task: &v1::Task, set: &v1::Assignments) -> Result<(), Failure> {
        let Some(node) = set.node.as_ref().filter(|_| template.mode() == v1::ServiceMode::Global) else {
            return Ok(());
        };
        let written = template.task.iter().flat_map(v1::TaskSpec::named_volumes).filter(|(mount, _)| !mount.read_only);
        let written: Vec<&v1::VolumeMount> = written.map(|(_, volume)| volume).collect();
        for volume in written {
            let name = volume_name(&volume.name, &TaskContext::new(template, task, node));
            let Some(found) = self.engine.volume_summary(&name).await? else { continue };
            if found.content == VolumeContent::Filling {
                return Err(self.published(missing(&name, Some(&found))).await);
            }
            let may_be_empty = volume.has_flag(MAY_BE_EMPTY_LABEL);
            if found.content == VolumeContent::Lost && !may_be_empty && found.missing_mount.is_none() {
                let message = format!(
                    "volume `{name}` is missing on this node: its files are gone; import a backup, or start empty with \
                     `rconctl volume rm --force {name}` there; {EMPTIED_ON_PURPOSE}"
                );
                return Err(self.published(Failure::new(FailureKind::NotFound, message)).await);
            }
            // The rule for a copy is that of its slots.
            if found.copy_id.is_none() {
                let stored = if may_be_empty {
                    self.engine.set_volume_may_be_empty(&name, true).await
                } else {
                    self.engine.set_volume_needs_files(&name).await
                };
                if let Err(error) = stored {
                    warn!(volume = name, error = %error.failure(), "could not store with a volume whether it may be empty");
                }
            }
        }
        Ok(())
    }

    /// Before each start: the volumes without a claim, as of a global service, need their file system too, and remember the service.
    async fn record_unclaimed(&self, service: &str, task: &v1::Task) -> Result<(), Failure> {
        let Ok(id) = TaskId::from_slice(&task.id) else { return Ok(()) };
        let record = self.engine.inspect(ContainerId::of_task(id))?;
        let names: Vec<String> = record.mounts.iter().filter_map(|point| Some(point.volume()?.to_string())).collect();
        for name in names {
            if task.volumes.iter().any(|claim| claim.name == name) || self.engine.volume(&name)?.record.anonymous {
                continue;
            }
            if let Some(found) = self.engine.volume_summary(&name).await?.filter(|found| found.missing_mount.is_some()) {
                return Err(self.published(missing(&name, Some(&found))).await);
            }
            let used = VolumeUse { service: service.to_owned(), slot: NO_CLAIM, claimed_ms: 0, generation: None };
            if let Err(error) = self.engine.record_volume_use(&name, used).await {
                warn!(volume = name, error = %error.failure(), "could not store with a volume which service uses it");
            }
        }
        Ok(())
    }

    async fn store_emptiness_rule(&self, claim: &v1::TaskVolume) -> Result<(), Failure> {
        Ok(self.engine.set_volume_may_be_empty(&local_name(&claim.name), claim.identity.is_some_and(|copy| copy.may_be_empty)).await?)
    }

    /// Gives a bound path the volume that has its marks. Nothing is ever mounted from that, or written into the directory.
    async fn track_path(&self, claim: &v1::TaskVolume) -> Result<(), Failure> {
        let name = local_name(&claim.name).parse::<VolumeName>().map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        let options = [("type", "none"), ("o", "bind"), ("device", claim.name.as_str())];
        let options = options.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        // The directory is still the copy if only its marks were removed.
        let created_ms = claim.identity.map(|copy| copy.created_ms).filter(|time_ms| *time_ms != 0);
        self.engine.create_volume(VolumeRequest { name: Some(name), options, created_ms, ..VolumeRequest::default() }).await?;
        Ok(())
    }

    async fn check_claim(&self, claim: &v1::TaskVolume) -> Result<(), Failure> {
        if is_path(&claim.name) {
            self.track_path(claim).await?;
        }
        let found = self.engine.volume_summary(&local_name(&claim.name)).await?;
        let reported = found.clone().map(node_volume);
        let is_accepted = match found.as_ref().filter(|found| found.is_gone && is_path(&claim.name)) {
            // The container's start creates the directory, or fails if its mount forbids that.
            Some(gone) => !(claim.must_exist && (gone.had_files || claim.identity.is_some_and(|copy| copy.had_files))),
            None => claim.accepts(reported.as_ref()),
        };
        if is_accepted && found.as_ref().is_none_or(|found| found.missing_mount.is_none()) {
            return Ok(());
        }
        debug!(?claim, ?reported, "a volume is not the claimed copy");
        // So that the slot's next task waits with advice instead of being rejected too.
        Err(self.published(missing(&claim.name, found.as_ref())).await)
    }
}

/// Says what this host has in place of a volume's data.
pub(super) fn missing(name: &str, found: Option<&VolumeSummary>) -> Failure {
    if is_path(name) {
        return missing_path(name, found);
    }
    let detail = match found {
        None => String::new(),
        Some(VolumeSummary { content: VolumeContent::Filling, .. }) => {
            let message = format!("an import or a clone is still filling volume `{name}`");
            return Failure::new(FailureKind::FailedPrecondition, message).hint("try again when it has finished");
        }
        Some(VolumeSummary { missing_mount: Some(point), .. }) => format!(": its file system is not mounted at {}", point.display()),
        Some(VolumeSummary { content: VolumeContent::Data, .. }) => ": the volume of that name is another one".to_owned(),
        // A task's status has no hint, and after a rejected update no pending task gives advice.
        Some(_) => {
            format!(": its files are gone; import a backup, or start empty with `rconctl volume forget {name}`; {EMPTIED_ON_PURPOSE}")
        }
    };
    let hint = if found.is_some_and(|found| found.missing_mount.is_some()) {
        "mount it; if the disk is lost, remove the volume with `rconctl volume rm --force`"
    } else {
        "`rconctl service ps --no-trunc` on a manager says how to restore it"
    };
    Failure::new(FailureKind::NotFound, format!("volume `{name}` is missing on this node{detail}")).hint(hint)
}

/// The remedy is in the message, because a task's status has no hint.
fn missing_path(path: &str, found: Option<&VolumeSummary>) -> Failure {
    let forget = format!("`rconctl volume forget {}`", rcon_rules::text::shell_word(path));
    let detail = match found.and_then(|found| found.missing_mount.as_ref()) {
        Some(point) => format!(
            "its file system is not mounted at {}; mount it, or if the disk is lost, run `rconctl volume rm --force {}` there and {forget}",
            point.display(),
            local_name(path)
        ),
        None => format!("restore it or mount its disk, or give it up with {forget}"),
    };
    Failure::new(FailureKind::NotFound, format!("the data in `{path}` is missing on this node: {detail}"))
}
