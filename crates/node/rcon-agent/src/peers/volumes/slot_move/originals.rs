//! The last step of a move: removes the volumes on its source, unless they may have files that the copies lack.

use rcon_proto::{
    v1,
    volumes::{MAY_BE_EMPTY_LABEL, OBSOLETE, kept_original_hint},
};
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, FailureKind};

use super::{interrupted, member, patiently, superseded};
use crate::{
    cluster::members::Member,
    peers::volumes::{ClusterVolumes, comparison::Comparison},
};

/// The originals of a committed move. Both ways to remove them return the warnings for the user.
pub(super) struct Originals<'a> {
    pub cluster: &'a ClusterVolumes,
    pub asked: &'a v1::MoveVolumeRequest,
    pub plan: &'a v1::VolumeMove,
    pub members: &'a [Member],
}

/// What a repeated move has found out about one original.
enum Check {
    Empty,
    /// With what its copy lacks, such as sockets.
    Equal(Vec<String>),
    /// With the reason.
    Keep(String),
}

impl Originals<'_> {
    /// For the command that has just made the copies.
    pub async fn remove(&self) -> Result<Vec<String>, Failure> {
        let mut warnings = Vec::new();
        for volume in self.volumes() {
            self.copy_of(volume).await?;
            warnings.extend(self.remove_one(volume).await?);
        }
        Ok(warnings)
    }

    /// For a repeated command. The copies may have changed since the commit, and a difference may be a write or a loss.
    /// Equal originals are kept beside one that differs, since their slots need all of them to return.
    pub async fn remove_if_redundant(&self) -> Result<Vec<String>, Failure> {
        let (mut checks, mut warnings) = (Vec::new(), Vec::new());
        for volume in self.volumes() {
            match self.check(volume).await? {
                Check::Empty => warnings.extend(self.remove_one(volume).await?),
                check => checks.push((volume, check)),
            }
        }
        // The comparisons can take minutes, in which a copy may have been removed or given up.
        for (volume, check) in &mut checks {
            if let Some(now) = self.check_without_reading(volume).await? {
                *check = now;
            }
        }
        let mut first_kept = checks.iter().find(|(_, check)| matches!(check, Check::Keep(_))).map(|(volume, _)| volume.name.clone());
        for (volume, check) in checks {
            let check = match (check, &first_kept) {
                (Check::Equal(_), Some(name)) => Check::Keep(format!("it is used together with `{name}`")),
                // Removing the previous original may have taken long, too.
                (equal @ Check::Equal(_), None) => self.check_without_reading(volume).await?.unwrap_or(equal),
                (check, _) => check,
            };
            if matches!(check, Check::Keep(_)) {
                first_kept.get_or_insert_with(|| volume.name.clone());
            }
            warnings.extend(self.act_on(volume, check).await?);
        }
        Ok(warnings)
    }

    async fn act_on(&self, volume: &v1::MovedVolume, check: Check) -> Result<Vec<String>, Failure> {
        let (name, (from, to)) = (&volume.name, self.nodes()?);
        let left_out = match check {
            Check::Empty => Vec::new(),
            Check::Equal(left_out) => left_out,
            Check::Keep(why) => return Ok(vec![old_copy_stays(name, from, &why, &kept_original_hint(name, &from.hostname, &to.hostname))]),
        };
        let not_removed = self.remove_one(volume).await?;
        Ok(left_out.iter().map(|warning| format!("volume `{name}`: {warning}")).chain(not_removed).collect())
    }

    async fn check(&self, volume: &v1::MovedVolume) -> Result<Check, Failure> {
        if let Some(check) = self.check_without_reading(volume).await? {
            return Ok(check);
        }
        let (from, to) = self.nodes()?;
        Ok(match self.cluster.compare(&volume.name, from, to).await {
            Ok(Comparison::Equal(left_out)) => Check::Equal(left_out),
            Ok(Comparison::Different) => Check::Keep("its files or their metadata differ from the new copy".to_owned()),
            Err(failure) => Check::Keep(format!("it could not be compared with the new copy: {}", failure.message)),
        })
    }

    /// `None` if only a comparison can decide. Fails if the copy has lost its files or its slots.
    async fn check_without_reading(&self, volume: &v1::MovedVolume) -> Result<Option<Check>, Failure> {
        let (copy, (from, to)) = (self.copy_of(volume).await?, self.nodes()?);
        let original = match self.cluster.volume_on(from, &volume.name).await {
            Ok(Some(original)) => original,
            Ok(None) => return Ok(Some(Check::Empty)),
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

    /// Returns a warning if it stays, as it does if anything may have written to it since it was copied.
    async fn remove_one(&self, volume: &v1::MovedVolume) -> Result<Option<String>, Failure> {
        let (name, (from, _)) = (&volume.name, self.nodes()?);
        let request = v1::RemoveVolumeRequest { volume: name.clone(), force: true, generation: volume.generation, ..Default::default() };
        let removed = async { self.cluster.client(from)?.remove(request).await.map_err(status_to_failure) };
        let hint = format!("`rconctl volume rm --node {} {name}` removes it", from.hostname);
        Ok(removed.await.err().map(|failure| old_copy_stays(name, from, &failure.message, &hint)))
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

fn old_copy_stays(name: &str, from: &Member, why: &str, hint: &str) -> String {
    format!("the old copy of volume `{name}` stays on node {} ({why}); {hint}", from.hostname)
}
