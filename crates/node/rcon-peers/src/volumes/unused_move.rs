//! Moves a volume that no container has, and that no slot has claimed.
//!
//! The only write comes after the copy, and makes the original obsolete. An interrupted move may leave two copies that are not.

use std::time::UNIX_EPOCH;

use rcon_membership::members::{Member, find};
use rcon_proto::{convert::id_bytes, v1, volumes::OBSOLETE};
use rcon_types::{Failure, FailureKind};

use super::{ClusterVolumes, has_its_files, named, removal, slot_move::patiently};

impl ClusterVolumes {
    pub(super) async fn relocate_unused(&self, asked: &v1::MoveVolumeRequest, members: Vec<Member>) -> Result<v1::VolumeView, Failure> {
        let to = find(&members, &asked.to)?;
        let named = if asked.from.is_empty() { None } else { Some(find(&members, &asked.from)?) };
        let (from, volume) = match named {
            Some(from) => (from.clone(), self.source_volume(from, &asked.volume).await?),
            None => self.holder(members.clone(), &asked.volume, to).await?,
        };
        check(&volume, to)?;
        // A disk may be mounted at a volume that the destination had before, so that is emptied instead of removed.
        let files_only = self.volume_on(to, &volume.name).await?.is_some_and(|there| there.is_empty.is_some());
        let now_ms = UNIX_EPOCH.elapsed().map_or(0, |elapsed| u64::try_from(elapsed.as_millis()).unwrap_or(0));
        let copy = self.copy(&volume, &from, to, now_ms).await.map_err(|failure| match failure.kind {
            FailureKind::AlreadyExists | FailureKind::NotFound => failure,
            _ => failure.during(stays(&volume, &from)),
        })?;
        let during = format!(
            "volume `{}` was copied to node `{}`, and its original on `{}` may not be marked as obsolete",
            volume.name, to.hostname, from.hostname
        );
        self.refuse_changed(to, &copy).await.map_err(|failure| failure.during(&during))?;
        let Err(failure) = self.retire_original(&volume, &from, &copy, to).await else {
            return Ok(v1::VolumeView { node: to.hostname.clone(), ..copy });
        };
        // Only a refusal proves that the original is not obsolete.
        let undo = v1::RemoveVolumeRequest { files_only, ..removal(&copy) };
        if failure.kind == FailureKind::FailedPrecondition && self.client(to)?.remove(undo).await.is_ok() {
            return Err(failure.during(stays(&volume, &from)));
        }
        Err(failure.during(during).hint(format!("`rconctl volume rm --node {} {}` removes the original", from.hostname, volume.name)))
    }

    /// Has the managers record the original as obsolete, unless a container has had it since it was listed.
    async fn retire_original(&self, volume: &v1::VolumeView, from: &Member, copy: &v1::VolumeView, to: &Member) -> Result<(), Failure> {
        let (name, generation) = (volume.name.clone(), Some(volume.generation));
        if self.volume_on(from, &name).await?.is_some_and(|now| now.generation != volume.generation || !now.users.is_empty()) {
            let message = format!("volume `{name}` has been used in the meantime");
            return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("run the same command again"));
        }
        let volumes = vec![v1::MovedVolume { name, generation, created_ms: copy.created_ms, ..Default::default() }];
        let mut moved = v1::VolumeMove { from_node_id: id_bytes(from.id), to_node_id: id_bytes(to.id), volumes, ..Default::default() };
        moved.set_phase(v1::VolumeMovePhase::Unrecorded);
        patiently(|| self.control.end_volume_move(&moved, true)).await
    }

    /// The volume on the node that `--from` names.
    async fn source_volume(&self, from: &Member, name: &str) -> Result<v1::VolumeView, Failure> {
        let volume = self.volume_on(from, name).await?.ok_or_else(|| {
            Failure::new(FailureKind::NotFound, format!("node `{}` has no volume `{name}`", from.hostname))
                .hint("`rconctl volume ls --cluster` shows where the volumes are")
        })?;
        Ok(v1::VolumeView { node: from.hostname.clone(), ..volume })
    }

    /// The one node that has a volume of this name. Obsolete copies, the destination, and then empty volumes count only if there is no other.
    async fn holder(&self, candidates: Vec<Member>, name: &str, to: &Member) -> Result<(Member, v1::VolumeView), Failure> {
        let mut holders = Vec::new();
        let mut silent = Vec::new();
        for (member, answer) in self.volumes_on(candidates, &named(name)).await {
            match answer {
                Ok(found) => holders.extend(found.into_iter().find(|volume| volume.name == name).map(|volume| (member, volume))),
                Err(_) => silent.push(member.hostname),
            }
        }
        let also = if silent.is_empty() { String::new() } else { format!("; no answer from {}", silent.join(", ")) };
        let recorded = self.control.recorded_volumes(name).await?;
        let is_obsolete =
            |volume: &v1::VolumeView| recorded.iter().any(|copy| copy.node_id == volume.node_id && copy.condition == OBSOLETE);
        if holders.iter().any(|(_, volume)| !is_obsolete(volume) && volume.is_empty != Some(true)) {
            holders.retain(|(_, volume)| !is_obsolete(volume));
        }
        if holders.len() > 1 {
            holders.retain(|(member, _)| member.id != to.id);
        }
        if holders.iter().any(|(_, volume)| volume.is_empty != Some(true)) {
            holders.retain(|(_, volume)| volume.is_empty != Some(true));
        }
        if holders.len() > 1 {
            let nodes: Vec<_> = holders.iter().map(|(member, _)| member.hostname.as_str()).collect();
            let message = format!("there is a volume `{name}` on {}", nodes.join(" and on "));
            return Err(Failure::new(FailureKind::InvalidArgument, message).hint("choose one with --from NODE"));
        }
        holders.pop().ok_or_else(|| Failure::new(FailureKind::NotFound, format!("no node has a volume `{name}`{also}")))
    }
}

fn stays(volume: &v1::VolumeView, from: &Member) -> String {
    format!("volume `{}` stays on node `{}`", volume.name, from.hostname)
}

/// Whether a volume can go to a node.
fn check(volume: &v1::VolumeView, to: &Member) -> Result<(), Failure> {
    let refuse = |why: String, hint: String| Err(Failure::new(FailureKind::FailedPrecondition, why).hint(hint));
    if volume.node == to.hostname {
        return Err(Failure::new(FailureKind::AlreadyExists, format!("volume `{}` is already on node `{}`", volume.name, to.hostname)));
    }
    if !volume.users.is_empty() {
        let users = volume.users.join(", ");
        let why = format!("volume `{}` is in use on node `{}` by {users}", volume.name, volume.node);
        return refuse(why, "remove these containers first, or for a task its service; they would lose their files".to_owned());
    }
    if !has_its_files(volume) {
        let why = format!("volume `{}` is not stored on the node: its driver is `{}`, with options", volume.name, volume.driver);
        return refuse(why, format!("create it on node `{}` with the same driver and options", to.hostname));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rcon_types::NodeId;

    use super::{super::LOCAL, *};

    fn member(number: u8, hostname: &str) -> Member {
        Member {
            id: NodeId::from_bytes([number; 16]),
            hostname: hostname.into(),
            address: "192.0.2.1:2377".into(),
            other_addresses: Vec::new(),
            is_ready: true,
            translated: None,
            key_digest: None,
        }
    }

    #[test]
    fn only_a_free_volume_with_its_files_on_the_node_moves() {
        let free = v1::VolumeView { name: "data".into(), driver: LOCAL.into(), node: "h1".into(), ..Default::default() };
        check(&free, &member(2, "h2")).unwrap();
        assert_eq!(check(&free, &member(1, "h1")).unwrap_err().kind, FailureKind::AlreadyExists);
        let used = v1::VolumeView { users: vec!["web".into()], ..free.clone() };
        assert!(check(&used, &member(2, "h2")).unwrap_err().message.contains("web"));
        let remote = v1::VolumeView { driver: "rclone".into(), ..free };
        assert!(check(&remote, &member(2, "h2")).unwrap_err().message.contains("rclone"));
    }

    #[test]
    fn a_node_goes_by_its_host_name_or_the_start_of_its_id() {
        let members = [member(1, "h1"), member(2, "h2"), member(3, "twin"), member(4, "twin")];
        assert_eq!(find(&members, "h2").unwrap().id, members[1].id);
        assert_eq!(find(&members, &members[0].id.to_string()[..12]).unwrap().hostname, "h1");
        assert_eq!(find(&members, "twin").unwrap_err().kind, FailureKind::InvalidArgument);
        assert_eq!(find(&members, "").unwrap_err().kind, FailureKind::NotFound);
    }
}
