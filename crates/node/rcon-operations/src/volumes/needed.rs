//! The volumes that services need: they are not dangling, and only a forced removal takes them. A departure from the cluster names them.

use std::collections::{BTreeMap, BTreeSet};

use rcon_engine::{VolumeContent, VolumeInfo, VolumeRecord, volume_labels};
use rcon_proto::{
    v1,
    volumes::{cluster_name, local_name},
};
use rcon_types::{Failure, FailureKind, VolumeName, filter};
use tracing::{debug, info};

use super::Volumes;
use crate::limits::VOLUME_WARNINGS;

/// As [`rcon_membership::service_volumes::ServiceVolumes::needed`] returns it.
type Answer = Result<Option<BTreeMap<String, v1::NeededVolume>>, Failure>;

impl Volumes {
    /// The volumes that pass the filters of a list. One that a service may use again is not dangling.
    pub(super) async fn filtered(&self, filters: &[String]) -> Result<Vec<VolumeInfo>, Failure> {
        // This also checks the filters.
        let passed = self.engine.volumes(filters)?;
        let dangling =
            |text: &String| filter::split(text).filter(|(key, _)| key == "dangling").map(|(_, value)| matches!(value, "true" | "1"));
        let Some(wants_dangling) = filters.iter().rev().find_map(dangling) else { return Ok(passed) };
        let volumes = self.engine.volumes(&Vec::from_iter(filters.iter().filter(|text| dangling(text).is_none()).cloned()))?;
        let names: Vec<String> = volumes.iter().filter(|volume| volume.users.is_empty()).map(|volume| name_of(&volume.record)).collect();
        let (answer, mut listed) = (self.services.needed(&names).await, Vec::new());
        for volume in volumes {
            let record = &volume.record;
            let is_dangling =
                volume.users.is_empty() && need(record, &answer, &self.last_services(record.name.as_str(), &answer).await).is_none();
            listed.extend((is_dangling == wants_dangling).then_some(volume));
        }
        Ok(listed)
    }

    /// Removes unused volumes, except those of plugins and those that a service may use again.
    pub async fn prune(&self, asked: v1::PruneVolumesRequest) -> Result<v1::PruneVolumesResponse, Failure> {
        Box::pin(self.prune_unneeded(asked, true)).await
    }

    /// The same by Docker's rule, which also keeps local volumes with options.
    pub async fn prune_plain(&self, asked: v1::PruneVolumesRequest) -> Result<v1::PruneVolumesResponse, Failure> {
        Box::pin(self.prune_unneeded(asked, false)).await
    }

    async fn prune_unneeded(&self, asked: v1::PruneVolumesRequest, with_options: bool) -> Result<v1::PruneVolumesResponse, Failure> {
        let mut candidates = self.engine.unused_volumes(&asked.filters)?;
        candidates.retain(|record| (asked.all || record.anonymous) && (with_options || record.options.is_empty() || is_plugins(record)));
        let names: Vec<String> = candidates.iter().map(name_of).collect();
        if asked.all {
            // The answer depends on which volumes have files.
            self.inventory.publish().await;
        }
        let answer = self.services.needed(&names).await;
        let (mut unneeded, mut warnings) = (BTreeMap::new(), Vec::new());
        let with_history: BTreeSet<VolumeName> =
            self.engine.replicas().into_values().flat_map(|image| image.history).flat_map(|entry| entry.volumes).collect();
        for record in candidates {
            let reason = reason_to_keep(&record, &answer, &self.last_services(record.name.as_str(), &answer).await);
            let has_history = with_history.contains(&record.name);
            match reason.or_else(|| has_history.then(|| "it has snapshots, which `rconctl volume rm` deletes with it".to_owned())) {
                Some(reason) => warnings.push(format!("kept volume `{}`: {reason}", name_of(&record))),
                None => unneeded.extend([(record.name, record.created_ms)]),
            }
        }
        // A move may have brought another volume of that name meanwhile.
        let is_unneeded = |record: &VolumeRecord| unneeded.get(&record.name) == Some(&record.created_ms);
        let pruned = self.engine.prune_selected_volumes(&asked.filters, is_unneeded).await?;
        self.events.tell("volume", "prune", String::new(), [("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
        let (removed, warnings) = (pruned.removed.iter().map(ToString::to_string).collect(), bounded(warnings));
        // Docker's client shows none of them.
        warnings.iter().for_each(|warning| info!("a prune {warning}"));
        Ok(self.published(v1::PruneVolumesResponse { removed, reclaimed_bytes: pruned.reclaimed_bytes, warnings }).await)
    }

    /// [`Volumes::remove`] for a user: a volume that a service would use again goes only with `force`, and with a warning.
    pub async fn remove_unless_needed(&self, asked: v1::RemoveVolumeRequest) -> Result<v1::RemoveVolumeResponse, Failure> {
        let name = local_name(&asked.volume);
        if asked.generation.is_none() && self.engine.volume(&name).is_err() && self.standbys().iter().any(|own| own.as_str() == name) {
            let message = format!("node {} has only a standby of volume `{name}`", self.hostname);
            let hint = match self.services.needed(std::slice::from_ref(&name)).await {
                Ok(None) => "this host has left its cluster; the image is a file in `replicas` of the data directory".to_owned(),
                _ => format!("`rconctl volume replicate --off {name}` on a manager ends all replication of it, and restarts its tasks"),
            };
            return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
        }
        let unused = self.engine.volume(&name).ok().filter(|volume| volume.users.iter().all(|user| self.finished_task(user).is_some()));
        let mut warning = None;
        // Only a move gives a generation, and it has copied the data.
        if let Some(name) = unused.filter(|_| asked.generation.is_none()).map(|volume| name_of(&volume.record)) {
            let answer = self.services.needed(std::slice::from_ref(&name)).await;
            warning = owners(&name, &answer, &self.last_services(&name, &answer).await).map(|owners| format!("volume `{name}` {owners}"));
        }
        if let Some(message) = warning.as_deref().filter(|_| !asked.force) {
            return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("to remove it all the same, add --force"));
        }
        self.remove(asked).await?;
        if let Some(warning) = &warning {
            info!("removed on request: {warning}");
        }
        Ok(v1::RemoveVolumeResponse { warning: warning.unwrap_or_default() })
    }

    /// Names the data that services lose when this host leaves its cluster.
    pub async fn departure_warnings(&self) -> Vec<String> {
        let inventory = self.engine.volume_inventory().await;
        let mut volumes = inventory.inspect_err(|error| debug!(%error, "could not list the volumes")).unwrap_or_default();
        volumes.retain(|volume| !matches!(volume.content, VolumeContent::External | VolumeContent::Lost | VolumeContent::Filling));
        let names: Vec<String> =
            volumes.iter().map(|volume| volume.record.as_ref().map_or_else(|| volume.name.to_string(), name_of)).collect();
        let mut answer = self.services.needed(&names).await;
        if let Ok(Some(needed)) = &mut answer {
            needed.retain(|_, volume| volume.is_only_copy);
        }
        let mut warnings = Vec::new();
        for name in names {
            if let Some(owners) = owners(&name, &answer, &self.last_services(&name, &answer).await) {
                warnings.push(format!("volume `{name}` {owners}; it stays on this host, where `rconctl volume export {name}` saves it"));
            }
        }
        warnings.extend(self.standbys().into_iter().map(|name| {
            let remedy = format!("join again and run `rconctl volume promote {name} {}`", self.hostname);
            format!("the standby of volume `{name}` stays on this host; if its primary is lost, {remedy}")
        }));
        bounded(warnings)
    }

    /// The volumes of which this host has a standby.
    fn standbys(&self) -> Vec<VolumeName> {
        let images = self.engine.replicas().into_values().filter(|image| image.volumes.is_empty() && !image.emptied);
        images.filter_map(|mut image| image.snapshots.pop()).flat_map(|newest| newest.volumes).collect()
    }

    /// Where no manager has answered: the services that this host has started with a volume.
    async fn last_services(&self, name: &str, answer: &Answer) -> Vec<String> {
        if matches!(answer, Ok(Some(_))) {
            return Vec::new();
        }
        let uses = self.engine.volume_uses(&local_name(name)).await.unwrap_or_default();
        let kept_for = self.engine.volume(name).ok().and_then(|mut volume| volume.record.labels.remove(volume_labels::SERVICE));
        Vec::from_iter(BTreeSet::from_iter(uses.into_iter().map(|used| used.service).chain(kept_for)))
    }
}

fn name_of(record: &VolumeRecord) -> String {
    cluster_name(record.name.as_str(), &record.options).to_owned()
}

fn is_plugins(record: &VolumeRecord) -> bool {
    record.driver != "local"
}

fn reason_to_keep(record: &VolumeRecord, answer: &Answer, last_services: &[String]) -> Option<String> {
    if is_plugins(record) {
        return Some(format!("it belongs to the plugin `{}`, and other hosts may use it", record.driver));
    }
    need(record, answer, last_services)
}

/// Why a service needs a volume, or may.
fn need(record: &VolumeRecord, answer: &Answer, last_services: &[String]) -> Option<String> {
    if let Some(source) = record.labels.get(volume_labels::FAILOVER_OF) {
        return Some(format!("it may have writes that a failover of `{}` has lost", source.escape_debug()));
    }
    match (owners(&name_of(record), answer, last_services), answer) {
        (Some(owners), _) => Some(format!("it {owners}")),
        (None, Err(failure)) if !record.anonymous => Some(format!("a service may need it ({})", failure.message)),
        (None, _) => None,
    }
}

/// Whose data a volume holds, as the rest of a sentence about it.
fn owners(name: &str, answer: &Answer, last_services: &[String]) -> Option<String> {
    let listed = |names: &[String]| format!("service{} {}", if names.len() == 1 { "" } else { "s" }, names.join(", "));
    let unknown_because = match answer {
        Ok(Some(needed)) => {
            let volume = needed.get(name)?;
            let what = if volume.is_only_copy { "is the only copy of the data of" } else { "may hold data of" };
            return Some(format!("{what} {}", listed(&volume.services)));
        }
        Ok(None) => "this host has left the cluster",
        Err(failure) => failure.message.as_str(),
    };
    (!last_services.is_empty()).then(|| format!("may be the only copy of the data of {} ({unknown_because})", listed(last_services)))
}

fn bounded(mut warnings: Vec<String>) -> Vec<String> {
    if warnings.len() > VOLUME_WARNINGS {
        let more = warnings.split_off(VOLUME_WARNINGS).len();
        warnings.push(format!("kept {more} more volumes; `rconctl volume ls` lists them"));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prune_keeps_what_a_service_needs_or_may_need() {
        let needed = v1::NeededVolume { name: "data".into(), services: vec!["db".into()], is_only_copy: true };
        let (needed, unneeded): (Answer, Answer) = (Ok(Some([("data".to_owned(), needed)].into())), Ok(Some(BTreeMap::new())));
        let (outside, silent): (Answer, Answer) = (Ok(None), Err(Failure::new(FailureKind::Unavailable, "no answer")));
        for (driver, anonymous, answer, was_used, expected) in [
            ("local", false, &needed, false, Some("it is the only copy of the data of service db")),
            ("local", false, &unneeded, true, None),
            ("local", false, &silent, false, Some("a service may need it (no answer)")),
            ("local", true, &silent, false, None),
            ("local", false, &outside, false, None),
            ("local", false, &outside, true, Some("it may be the only copy of the data of service db (this host has left the cluster)")),
            ("nas", true, &unneeded, false, Some("it belongs to the plugin `nas`, and other hosts may use it")),
        ] {
            let (name, options, labels) = ("data".parse().unwrap(), BTreeMap::new(), BTreeMap::new());
            let record = VolumeRecord { name, driver: driver.into(), options, labels, anonymous, created_ms: 1 };
            let last_services = Vec::from_iter(was_used.then(|| "db".to_owned()));
            assert_eq!(reason_to_keep(&record, answer, &last_services).as_deref(), expected);
        }
    }
}
