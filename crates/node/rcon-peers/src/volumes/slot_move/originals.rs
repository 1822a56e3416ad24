//! The last step of a move: removes the volumes on its source, unless they may have files that the copies lack.

use std::collections::BTreeMap;

use rcon_membership::members::Member;
use rcon_proto::{
    v1,
    volumes::{MAY_BE_EMPTY_LABEL, OBSOLETE, kept_original_hint},
};
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, FailureKind};

use super::{interrupted, member, patiently, superseded};
use crate::volumes::{ClusterVolumes, comparison::Comparison, fingerprint::with_warnings};

/// The originals of a committed move.
pub(super) struct Originals<'a> {
    pub cluster: &'a ClusterVolumes,
    pub asked: &'a v1::MoveVolumeRequest,
    pub plan: &'a v1::VolumeMove,
    pub members: &'a [Member],
}

/// What a move has found out about one original.
enum Check {
    /// Its node does not list it. Another command may be removing it, and may yet give it back.
    Gone,
    Empty,
    /// With what its copy lacks, such as sockets.
    Equal(Vec<String>),
    /// With the reason.
    Keep(String),
}

/// What has become of the originals so far.
#[derive(Default)]
struct Outcome {
    warnings: Vec<String>,
    /// The first original that may have files that its copy lacks. Equal ones are kept beside it, since their slots need all to return.
    first_kept: Option<String>,
}

impl Outcome {
    fn keep_companion(&self) -> Option<Check> {
        self.first_kept.as_ref().map(|name| Check::Keep(format!("it is used together with `{name}`")))
    }
}

impl Originals<'_> {
    /// Returns the warnings for the user; a failure has them too. Only the command that has just made the copies has `fingerprints`.
    pub async fn remove(&self, fingerprints: Option<&BTreeMap<String, u64>>) -> Result<Vec<String>, Failure> {
        let mut outcome = Outcome::default();
        let removed = match fingerprints {
            Some(fingerprints) => self.remove_if_unchanged(fingerprints, &mut outcome).await,
            None => self.remove_if_redundant(&mut outcome).await,
        };
        removed.map_err(|failure| with_warnings(failure, &outcome.warnings))?;
        Ok(outcome.warnings)
    }

    async fn remove_if_unchanged(&self, fingerprints: &BTreeMap<String, u64>, outcome: &mut Outcome) -> Result<(), Failure> {
        for volume in self.volumes() {
            self.copy_of(volume).await?;
            let fingerprint = fingerprints.get(&volume.name).copied();
            self.act_on(volume, outcome.keep_companion().unwrap_or(Check::Equal(Vec::new())), fingerprint, outcome).await?;
        }
        Ok(())
    }

    /// For a repeated command. The copies may have changed since the commit, and a difference may be a write or a loss.
    async fn remove_if_redundant(&self, outcome: &mut Outcome) -> Result<(), Failure> {
        let mut checks = Vec::new();
        for volume in self.volumes() {
            match self.check(volume).await? {
                (check @ (Check::Gone | Check::Empty), fingerprint) => self.act_on(volume, check, fingerprint, outcome).await?,
                (check, fingerprint) => checks.push((volume, check, fingerprint)),
            }
        }
        // The comparisons can take minutes, in which a copy may have been removed or given up.
        for (volume, check, _) in &mut checks {
            if let Some(now) = self.check_without_reading(volume).await? {
                *check = now;
            }
            if matches!(check, Check::Keep(_)) {
                outcome.first_kept.get_or_insert_with(|| volume.name.clone());
            }
        }
        for (volume, check, fingerprint) in checks {
            let check = match (check, outcome.keep_companion()) {
                (Check::Equal(_), Some(keep)) => keep,
                // Removing the previous original may have taken long, too.
                (equal @ Check::Equal(_), None) => self.check_without_reading(volume).await?.unwrap_or(equal),
                (check, _) => check,
            };
            self.act_on(volume, check, fingerprint, outcome).await?;
        }
        Ok(())
    }

    /// Removes or keeps one original. Its node refuses the removal if anything may have written to it since the fingerprint was taken.
    async fn act_on(&self, volume: &v1::MovedVolume, check: Check, fingerprint: Option<u64>, outcome: &mut Outcome) -> Result<(), Failure> {
        let (name, (from, to)) = (&volume.name, self.nodes()?);
        let removed = match check {
            Check::Gone => Ok(None),
            Check::Keep(why) => Err(Failure::new(FailureKind::FailedPrecondition, why)),
            Check::Empty => self.remove_one(volume, from, fingerprint).await,
            Check::Equal(left_out) => {
                outcome.warnings.extend(left_out.iter().map(|warning| format!("volume `{name}`: {warning}")));
                self.remove_one(volume, from, fingerprint).await
            }
        };
        let failure = match removed {
            Ok(warning) => {
                outcome.warnings.extend(warning);
                return Ok(());
            }
            Err(failure) => failure,
        };
        if failure.kind == FailureKind::FailedPrecondition {
            outcome.first_kept.get_or_insert_with(|| name.clone());
        }
        outcome.warnings.push(self.kept_warning(name, &failure, from, to).await);
        Ok(())
    }

    /// Says why an original stays, and what the user can do with it.
    async fn kept_warning(&self, name: &str, failure: &Failure, from: &Member, to: &Member) -> String {
        let remove = format!("`rconctl volume rm --node {} {name}` removes it", from.hostname);
        let hint = if failure.kind != FailureKind::FailedPrecondition {
            remove
        } else if self.can_slots_return(name, from, to).await {
            kept_original_hint(name, &from.hostname, &to.hostname)
        } else {
            format!("`rconctl volume export --node {} -o {name}.tar {name}` saves it, and {remove}", from.hostname)
        };
        format!("the old copy of volume `{name}` stays on node {} ({}); {hint}", from.hostname, failure.message)
    }

    /// False if the source is known to lack another volume of the slots, and that is not empty.
    async fn can_slots_return(&self, kept: &str, from: &Member, to: &Member) -> bool {
        // The plan omits slots that are scaled down, and in a repeated move the volumes whose originals are gone.
        let mut companions = self.cluster.control.recorded_volumes("").await.unwrap_or_default();
        companions.retain(|copy| copy.node_id == self.plan.to_node_id);
        let slots = companions.iter().find(|copy| copy.name == kept).map(|copy| copy.slots.clone()).unwrap_or_default();
        companions.retain(|copy| copy.name != kept && copy.slots.iter().any(|slot| slots.contains(slot)));
        for v1::VolumeView { name, .. } in &companions {
            let Ok(original) = self.cluster.volume_on(from, name).await else { break };
            if original.is_none() && !matches!(self.cluster.volume_on(to, name).await, Ok(Some(copy)) if copy.is_empty == Some(true)) {
                return false;
            }
        }
        true
    }

    /// Also returns the fingerprint that was taken before the comparison.
    async fn check(&self, volume: &v1::MovedVolume) -> Result<(Check, Option<u64>), Failure> {
        if let Some(check @ (Check::Gone | Check::Keep(_))) = self.check_without_reading(volume).await? {
            return Ok((check, None));
        }
        let (from, to) = self.nodes()?;
        let fingerprint = match self.cluster.fingerprint(from, &volume.name).await {
            Ok(fingerprint) => Some(fingerprint),
            Err(failure) if failure.kind == FailureKind::NotFound => return Ok((Check::Gone, None)),
            Err(failure) => return Ok((Check::Keep(failure.message), None)),
        };
        // It may have been empty only until just before the fingerprint.
        if let Some(check) = self.check_without_reading(volume).await? {
            return Ok((check, fingerprint));
        }
        let check = match self.cluster.compare(&volume.name, from, to).await {
            Ok(Comparison::Equal(left_out)) => Check::Equal(left_out),
            Ok(Comparison::Different) => Check::Keep("its files or their metadata differ from the new copy".to_owned()),
            Err(failure) => Check::Keep(format!("it could not be compared with the new copy: {}", failure.message)),
        };
        Ok((check, fingerprint))
    }

    /// `None` if only a comparison can decide. Fails if the copy has lost its files or its slots.
    async fn check_without_reading(&self, volume: &v1::MovedVolume) -> Result<Option<Check>, Failure> {
        let (copy, (from, to)) = (self.copy_of(volume).await?, self.nodes()?);
        let original = match self.cluster.volume_on(from, &volume.name).await {
            Ok(Some(original)) => original,
            Ok(None) => return Ok(Some(Check::Gone)),
            Err(failure) => return Ok(Some(Check::Keep(failure.message))),
        };
        let may_be_empty = copy.labels.get(MAY_BE_EMPTY_LABEL).is_some_and(|value| value == "true");
        if original.is_empty == Some(false) && copy.is_empty == Some(true) && !may_be_empty {
            return Err(original_is_kept(&volume.name, from, to, "empty"));
        }
        if Some(original.generation) != volume.generation {
            return Ok(Some(Check::Keep("it was used, or its node has restarted, since the move".to_owned())));
        }
        // A volume whose disk is missing is listed as empty, whatever is in its directory.
        Ok((original.is_empty == Some(true) && original.import_refusal.is_empty()).then_some(Check::Empty))
    }

    /// Fails if a command has taken the copy from its slots, or has given the original to any.
    async fn refuse_superseded(&self, name: &str) -> Result<(), Failure> {
        let copies = patiently(|| self.cluster.control.recorded_volumes(name)).await.map_err(|failure| interrupted(self.asked, failure))?;
        let is_current = |node: &[u8]| copies.iter().any(|copy| copy.node_id == node && !copy.is_standby && copy.condition != OBSOLETE);
        if is_current(&self.plan.to_node_id) && !is_current(&self.plan.from_node_id) { Ok(()) } else { Err(superseded()) }
    }

    /// The volume on the destination, if it is the one that the move has made and no other command has superseded the move.
    async fn copy_of(&self, volume: &v1::MovedVolume) -> Result<v1::VolumeView, Failure> {
        self.refuse_superseded(&volume.name).await?;
        let (from, to) = self.nodes()?;
        let found = self.cluster.volume_on(to, &volume.name).await.map_err(|failure| interrupted(self.asked, failure))?;
        found.filter(|copy| copy.created_ms == volume.created_ms).ok_or_else(|| original_is_kept(&volume.name, from, to, "gone"))
    }

    /// Returns the node's warning.
    async fn remove_one(&self, volume: &v1::MovedVolume, from: &Member, fingerprint: Option<u64>) -> Result<Option<String>, Failure> {
        let (volume, generation) = (volume.name.clone(), volume.generation);
        let request = v1::RemoveVolumeRequest { volume, force: true, generation, fingerprint, ..Default::default() };
        let answer = self.cluster.client(from)?.remove(request).await.map_err(status_to_failure)?;
        Ok(Some(answer.into_inner().warning).filter(|warning| !warning.is_empty()))
    }

    /// Those that were copied.
    fn volumes(&self) -> impl Iterator<Item = &v1::MovedVolume> {
        self.plan.volumes.iter().filter(|volume| volume.generation.is_some())
    }

    /// The source and the destination. A plan without volumes may have no source.
    fn nodes(&self) -> Result<(&Member, &Member), Failure> {
        Ok((member(self.members, &self.plan.from_node_id)?, member(self.members, &self.plan.to_node_id)?))
    }
}

fn original_is_kept(name: &str, from: &Member, to: &Member, condition: &str) -> Failure {
    let message = format!("the copy of volume `{name}` on node `{}` is {condition}; the original is kept", to.hostname);
    Failure::new(FailureKind::FailedPrecondition, message).hint(kept_original_hint(name, &from.hostname, &to.hostname))
}
