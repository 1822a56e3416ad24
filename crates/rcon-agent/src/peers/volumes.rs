//! Asking the nodes for their volumes, and moving one.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use rcon_identity::Identity;
use rcon_proto::v1::{self, import_volume_request::Part};
use rcon_rpc::{
    Channel, status_to_failure,
    tonic::{Request, Streaming},
    v1::node_volumes_client::NodeVolumesClient,
};
use rcon_types::{Failure, FailureKind, Role};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::cluster::members::{Member, Members};

/// How long a node may take to list its volumes.
const ANSWER: Duration = Duration::from_secs(5);
/// Pieces of an archive on their way from one node to the other.
const PIECES: usize = 4;
/// The only driver whose files are where the volume is.
const LOCAL: &str = "local";

/// The volumes of all nodes.
#[derive(Clone)]
pub struct ClusterVolumes {
    members: Members,
}

impl ClusterVolumes {
    /// Those of whatever cluster this host is in.
    #[must_use]
    pub fn new(members: Members) -> Self {
        Self { members }
    }

    /// Every member; only where this host is a manager, as the others would not answer.
    async fn nodes(&self) -> Result<(Arc<Identity>, Vec<Member>), Failure> {
        let refused = |why: &str, hint: &str| Failure::new(FailureKind::FailedPrecondition, why).hint(hint);
        let own = self.members.own().ok_or_else(|| refused("this host is in no cluster", "`rconctl swarm init` begins one"))?;
        if own.own().role != Role::Manager {
            return Err(refused("only managers see and move the volumes of other nodes", "ask on a manager: `rconctl info` names them"));
        }
        let all = self.members.all().await;
        if all.is_empty() {
            return Err(Failure::new(FailureKind::Unavailable, "no manager tells the members of the cluster now"));
        }
        Ok((own, all.to_vec()))
    }

    /// The volumes of all nodes that pass the filters, and who did not answer.
    ///
    /// # Errors
    /// When this host is no manager, or a filter is none.
    pub async fn list(&self, filters: &[String]) -> Result<v1::ListVolumesResponse, Failure> {
        let (own, members) = self.nodes().await?;
        let own = &own;
        let asked = members.iter().map(|member| async move { (member, volumes_of(own, member, filters).await) });
        let mut all = v1::ListVolumesResponse::default();
        for (member, answer) in join_all(asked).await {
            match answer {
                Ok(found) => all.volumes.extend(found),
                Err(failure) if failure.kind == FailureKind::InvalidArgument => return Err(failure),
                Err(failure) => all.warnings.push(format!("node `{}` does not tell its volumes: {}", member.hostname, failure.message)),
            }
        }
        all.volumes.sort_by(|one, other| (&one.name, &one.node).cmp(&(&other.name, &other.node)));
        Ok(all)
    }

    /// Moves a volume that no container has: it is whole on the one node before it goes from the other.
    ///
    /// # Errors
    /// When it is not where it should be, is in use or gets used meanwhile, or cannot be written there: it stays where it was then.
    pub async fn relocate(&self, asked: &v1::MoveVolumeRequest) -> Result<v1::VolumeView, Failure> {
        let (own, members) = self.nodes().await?;
        let to = find(&members, &asked.to)?;
        let candidates = if asked.from.is_empty() { members.clone() } else { vec![find(&members, &asked.from)?.clone()] };
        let (from, volume) = self.holder(&own, &candidates, &asked.volume).await?;
        check(&volume, to)?;
        // An import fills an empty volume that is there, and that may be one in memory.
        if volumes_of(&own, to, &[]).await?.iter().any(|there| there.name == volume.name) {
            return Err(name_taken(&volume, to));
        }
        let (mut source, mut target) = (client(&own, &from)?, client(&own, to)?);
        let export = v1::ExportVolumeRequest { volume: volume.name.clone(), compression: v1::Compression::Zstd.into(), pause: false };
        let archive = source.export(export).await.map_err(status_to_failure)?.into_inner();
        let head = v1::CreateVolumeRequest { name: volume.name.clone(), labels: volume.labels.clone(), ..Default::default() };
        let (sender, messages) = mpsc::channel(PIECES);
        let (fed, imported) = tokio::join!(feed(archive, head, sender), target.import(Request::new(ReceiverStream::new(messages))));
        // Where both failed, the sender's end is the reason.
        fed.map_err(|failure| failure.during(format!("could not read volume `{}` on node `{}`", volume.name, from.hostname)))?;
        let during = format!("could not write volume `{}` on node `{}`", volume.name, to.hostname);
        let moved = imported.map_err(|status| status_to_failure(status).during(during))?.into_inner();
        if !has_its_files(&moved) {
            return Err(name_taken(&volume, to));
        }
        let Err(failure) = source.remove(removal(&volume)).await.map_err(status_to_failure) else {
            return Ok(v1::VolumeView { node: to.hostname.clone(), ..moved });
        };
        // Only a refusal proves that the original is still there.
        if failure.kind == FailureKind::FailedPrecondition && target.remove(removal(&moved)).await.is_ok() {
            return Err(failure.during(format!("volume `{}` stays on node `{}`", volume.name, from.hostname)));
        }
        let during = format!("volume `{}` was copied to node `{}`, and may still be on `{}`", volume.name, to.hostname, from.hostname);
        Err(failure.during(during).hint("remove neither until `rconctl volume ls --cluster` shows both"))
    }

    /// The one node that has a volume of this name.
    async fn holder(&self, own: &Arc<Identity>, candidates: &[Member], name: &str) -> Result<(Member, v1::VolumeView), Failure> {
        let filters = &[format!("name={name}")];
        let asked = candidates.iter().map(|member| async move { (member.clone(), volumes_of(own, member, filters).await) });
        let mut holders = Vec::new();
        let mut silent = Vec::new();
        for (member, answer) in join_all(asked).await {
            match answer {
                Ok(found) => holders.extend(found.into_iter().find(|volume| volume.name == name).map(|volume| (member, volume))),
                Err(_) => silent.push(member.hostname),
            }
        }
        let also = if silent.is_empty() { String::new() } else { format!("; no answer from {}", silent.join(", ")) };
        if holders.len() > 1 {
            let nodes: Vec<_> = holders.iter().map(|(member, _)| member.hostname.as_str()).collect();
            let message = format!("there is a volume `{name}` on {}", nodes.join(" and on "));
            return Err(Failure::new(FailureKind::InvalidArgument, message).hint("say which with --from NODE"));
        }
        holders.pop().ok_or_else(|| Failure::new(FailureKind::NotFound, format!("no node has a volume `{name}`{also}")))
    }
}

fn removal(volume: &v1::VolumeView) -> v1::RemoveVolumeRequest {
    v1::RemoveVolumeRequest { volume: volume.name.clone(), force: false, generation: Some(volume.generation) }
}

fn name_taken(volume: &v1::VolumeView, to: &Member) -> Failure {
    Failure::new(FailureKind::AlreadyExists, format!("node `{}` has a volume `{}` of its own", to.hostname, volume.name))
        .hint("remove that one first, if nobody needs its files")
}

fn has_its_files(volume: &v1::VolumeView) -> bool {
    volume.driver == LOCAL && volume.options.is_empty()
}

/// Whether a volume can go to a node.
fn check(volume: &v1::VolumeView, to: &Member) -> Result<(), Failure> {
    let refuse = |why: String, hint: String| Err(Failure::new(FailureKind::FailedPrecondition, why).hint(hint));
    if volume.node == to.hostname {
        return Err(Failure::new(FailureKind::AlreadyExists, format!("volume `{}` is on node `{}` already", volume.name, to.hostname)));
    }
    if !volume.users.is_empty() {
        let users = volume.users.join(", ");
        let why = format!("volume `{}` is in use on node `{}` by {users}", volume.name, volume.node);
        return refuse(why, "remove these containers first; they would not find their files".to_owned());
    }
    if !has_its_files(volume) {
        let why = format!("the files of volume `{}` are elsewhere: its driver is `{}`, with options", volume.name, volume.driver);
        return refuse(why, format!("create it on node `{}` with the same driver and options", to.hostname));
    }
    Ok(())
}

/// A node by its host name, its id or the start of that.
fn find<'members>(members: &'members [Member], name: &str) -> Result<&'members Member, Failure> {
    let by_name: Vec<_> = members.iter().filter(|member| member.hostname == name).collect();
    let by_id = || members.iter().filter(|member| !name.is_empty() && member.id.to_string().starts_with(name)).collect();
    let found: Vec<&Member> = if by_name.is_empty() { by_id() } else { by_name };
    match found[..] {
        [one] => Ok(one),
        [] => Err(Failure::new(FailureKind::NotFound, format!("there is no node `{name}`")).hint("`rconctl node ls` lists them")),
        _ => Err(Failure::new(FailureKind::InvalidArgument, format!("`{name}` means several nodes")).hint("name it by its id")),
    }
}

fn client(own: &Arc<Identity>, member: &Member) -> Result<NodeVolumesClient<Channel>, Failure> {
    let unknown = |why: String| Failure::new(FailureKind::Unavailable, why).during(format!("could not reach node `{}`", member.hostname));
    let address = member.address.parse().map_err(|_| unknown(format!("`{}` is no address", member.address)))?;
    rcon_rpc::connect(&address, own, Some(member.id)).map(NodeVolumesClient::new).map_err(|error| unknown(error.to_string()))
}

async fn volumes_of(own: &Arc<Identity>, member: &Member, filters: &[String]) -> Result<Vec<v1::VolumeView>, Failure> {
    let mut client = client(own, member)?;
    let asked = v1::ListVolumesRequest { filters: filters.to_vec(), cluster: false };
    let answer = timeout(ANSWER, client.list(asked)).await;
    let silent = |_| Failure::new(FailureKind::DeadlineExceeded, format!("no answer for {} s", ANSWER.as_secs()));
    let listed = answer.map_err(silent)?.map_err(status_to_failure)?.into_inner();
    Ok(listed.volumes.into_iter().map(|volume| v1::VolumeView { node: member.hostname.clone(), ..volume }).collect())
}

/// Hands an archive on. Without its last message, which only comes after a whole one, nothing is kept on the other side.
async fn feed(
    mut archive: Streaming<v1::TarPiece>,
    head: v1::CreateVolumeRequest,
    sender: mpsc::Sender<v1::ImportVolumeRequest>,
) -> Result<(), Failure> {
    let mut part = Part::Head(head);
    // Nobody listens any more: the answer says why.
    while sender.send(v1::ImportVolumeRequest { part: Some(part) }).await.is_ok() {
        part = match archive.message().await.map_err(status_to_failure)? {
            Some(piece) => Part::Data(piece.data),
            None => {
                let _ = sender.send(v1::ImportVolumeRequest { part: Some(Part::Complete(true)) }).await;
                break;
            }
        };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rcon_types::NodeId;

    use super::*;

    fn member(number: u8, hostname: &str) -> Member {
        Member {
            id: NodeId::from_bytes([number; 16]),
            hostname: hostname.into(),
            address: "192.0.2.1:2377".into(),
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
