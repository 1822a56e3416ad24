//! Asking the nodes for their volumes, and moving one.

mod listing;
mod slot_move;
mod unused_move;

use std::time::Duration;

use rcon_membership::{control::Control, members::Member};
use rcon_proto::{
    convert::id_bytes,
    v1::{self, import_volume_request::Part},
};
use rcon_rpc::{
    Channel,
    batches::collect,
    status_to_failure,
    tonic::{Request, Status, Streaming},
    v1::node_volumes_client::NodeVolumesClient,
};
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::client::Peers;

/// How long a node may take to list its volumes.
const ANSWER: Duration = Duration::from_secs(5);
/// How often a node is asked whether a volume still has users.
const POLL: Duration = Duration::from_millis(100);
/// How long a user that is about to go is waited for: a container whose task was deleted, or a cancelled import or export.
const RELEASE: Duration = Duration::from_secs(5);
/// Pieces of an archive on their way from one node to the other.
const PIECES: usize = 4;
/// What only managers may do, for error messages.
pub const PRIVILEGE: &str = "access the volumes";
/// The only driver whose files are where the volume is.
const LOCAL: &str = "local";

/// The volumes of all nodes.
#[derive(Clone)]
pub struct ClusterVolumes {
    peers: Peers,
    control: Control,
}

impl ClusterVolumes {
    /// Those of whatever cluster this host is in.
    #[must_use]
    pub fn new(peers: Peers, control: Control) -> Self {
        Self { peers, control }
    }

    /// The volumes of all nodes that pass the filters, and who did not answer.
    ///
    /// # Errors
    /// When this host is no manager, or a filter is none.
    pub async fn list(&self, asked: &v1::ListVolumesRequest) -> Result<v1::ListVolumesResponse, Failure> {
        let members = self.peers.members().refreshed_for_manager(PRIVILEGE).await?;
        let (answers, recorded) = tokio::join!(self.volumes_on(members, asked), self.control.recorded_volumes(""));
        let mut all = v1::ListVolumesResponse::default();
        for (member, answer) in answers {
            match answer {
                Ok(found) => all.volumes.extend(found),
                Err(failure) if failure.kind == FailureKind::InvalidArgument => return Err(failure),
                Err(failure) => all.warnings.push(format!("could not list the volumes of node `{}`: {}", member.hostname, failure.message)),
            }
        }
        match recorded {
            Ok(recorded) => listing::add_records(&mut all.volumes, recorded, &asked.filters),
            Err(failure) => all.warnings.push(format!("could not read which slots use the volumes: {}", failure.message)),
        }
        all.volumes.sort_by(|one, other| (&one.name, &one.node).cmp(&(&other.name, &other.node)));
        Ok(all)
    }

    /// Moves a volume to another node, with the slots that use it and their other volumes.
    ///
    /// # Errors
    /// When it is not where it should be, another container uses it, or it cannot be written there: it stays where it was then.
    pub async fn relocate(&self, asked: &v1::MoveVolumeRequest) -> Result<v1::VolumeView, Failure> {
        let members = self.peers.members().refreshed_for_manager(PRIVILEGE).await?;
        let plan = self.control.begin_volume_move(asked, true).await?;
        match plan.phase() {
            v1::VolumeMovePhase::Unrecorded => self.relocate_unused(asked, members).await,
            v1::VolumeMovePhase::Replicated => Box::pin(self.hand_over(asked, &plan, &members)).await,
            _ => Box::pin(slot_move::run(self, asked, &plan, &members)).await,
        }
    }

    /// Has the managers move a volume through its standby.
    async fn hand_over(&self, asked: &v1::MoveVolumeRequest, plan: &v1::VolumeMove, members: &[Member]) -> Result<v1::VolumeView, Failure> {
        let from_node = NodeId::from_slice(&plan.from_node_id).map(|node| node.to_string()).unwrap_or_default();
        let (volume, node) = (asked.volume.clone(), asked.to.clone());
        let request = v1::PromoteVolumeRequest { volume, node, from_node: from_node.clone(), is_move: true, ..Default::default() };
        let v1::ReplicationChange { slots, node_id, warnings, .. } = self.control.promote_volume(request).await?;
        if let Some(other) = plan.volumes.first() {
            let rest = v1::MoveVolumeRequest { volume: other.name.clone(), to: asked.to.clone(), from: from_node };
            let during = format!("only `{}` was moved; its slots wait for `rconctl volume move {} {}`", asked.volume, rest.volume, rest.to);
            let moved = Box::pin(self.relocate(&rest)).await.map_err(|failure| failure.during(during))?;
            return Ok(v1::VolumeView { name: asked.volume.clone(), ..moved });
        }
        let node = members.iter().find(|member| id_bytes(member.id) == node_id).map_or(&asked.to, |member| &member.hostname).clone();
        Ok(v1::VolumeView { name: asked.volume.clone(), driver: LOCAL.to_owned(), node, node_id, slots, warnings, ..Default::default() })
    }

    /// Streams a volume into a new or empty one on another node, which gets `created_ms`. Its warnings say what was not kept.
    async fn copy(&self, volume: &v1::VolumeView, from: &Member, to: &Member, created_ms: u64) -> Result<v1::VolumeView, Failure> {
        let existing = self.volume_on(to, &volume.name).await?;
        check_destination(volume, existing.as_ref(), to)?;
        let (mut source, mut target) = (self.client(from)?, self.client(to)?);
        let archive = source.export(export_to_copy(&volume.name)).await.map_err(status_to_failure)?.into_inner();
        let head = v1::CreateVolumeRequest { name: volume.name.clone(), labels: volume.labels.clone(), created_ms, ..Default::default() };
        let (sender, messages) = mpsc::channel(PIECES);
        let (fed, imported) = tokio::join!(feed(archive, head, sender), target.import(Request::new(ReceiverStream::new(messages))));
        // Where both failed, the sender's end is the reason.
        let left_out = fed.map_err(|mut failure| {
            // The hint for a changed volume names a flag that only exports have.
            if failure.kind == FailureKind::FailedPrecondition {
                failure.hint = Some(format!("stop whatever writes to it on node `{}`, and run the same command again", from.hostname));
            }
            failure.during(format!("could not read volume `{}` on node `{}`", volume.name, from.hostname))
        })?;
        let during = format!("could not write volume `{}` on node `{}`", volume.name, to.hostname);
        let moved = match imported.map_err(status_to_failure) {
            Ok(moved) => moved.into_inner(),
            // It has files, or a container may write some.
            Err(refusal) if existing.is_some() && refusal.kind == FailureKind::FailedPrecondition => {
                let mut taken = name_taken(volume, to);
                taken.causes.push(refusal.message);
                return Err(taken);
            }
            Err(failure) => return Err(failure.during(during)),
        };
        let warnings = left_out.iter().chain(&moved.warnings).map(|warning| format!("volume `{}`: {warning}", volume.name)).collect();
        let is_empty = self.volume_on(to, &moved.name).await?.and_then(|filled| filled.is_empty);
        if has_its_files(&moved) { Ok(v1::VolumeView { warnings, is_empty, ..moved }) } else { Err(name_taken(volume, to)) }
    }

    /// Fails if a copy has been removed, emptied or opened for writing since it was listed.
    async fn refuse_changed(&self, node: &Member, copy: &v1::VolumeView) -> Result<(), Failure> {
        let was_emptied = |now: &v1::VolumeView| copy.is_empty == Some(false) && now.is_empty == Some(true);
        let now = self.volume_on(node, &copy.name).await?;
        if now.is_none_or(|now| now.generation != copy.generation || was_emptied(&now)) { Err(changed(&copy.name)) } else { Ok(()) }
    }

    /// A connection of its own to a node's volumes.
    fn client(&self, member: &Member) -> Result<NodeVolumesClient<Channel>, Failure> {
        self.peers.connect(member).map(NodeVolumesClient::new)
    }

    /// One node's volume of this name.
    async fn volume_on(&self, member: &Member, name: &str) -> Result<Option<v1::VolumeView>, Failure> {
        let asked = &named(name);
        let listed = self.peers.call(member, ANSWER, |channel| volumes_of(channel, asked)).await;
        let listed = listed.map_err(|failure| failure.during(format!("could not list the volumes of node `{}`", member.hostname)))?;
        Ok(listed.into_iter().find(|volume| volume.name == name))
    }

    /// The volumes of each member, with its name in them, sorted by host name.
    async fn volumes_on(
        &self,
        members: Vec<Member>,
        asked: &v1::ListVolumesRequest,
    ) -> Vec<(Member, Result<Vec<v1::VolumeView>, Failure>)> {
        let mut answers = self.peers.call_all(members, ANSWER, |channel| volumes_of(channel, asked)).await;
        answers.sort_by(|(one, _), (other, _)| one.hostname.cmp(&other.hostname));
        for (member, answer) in &mut answers {
            answer.iter_mut().flatten().for_each(|volume| (volume.node, volume.node_id) = (member.hostname.clone(), id_bytes(member.id)));
        }
        answers
    }
}

/// Asks for the volumes whose names contain this one.
fn named(name: &str) -> v1::ListVolumesRequest {
    v1::ListVolumesRequest { filters: vec![format!("name={name}")], contents: true, ..Default::default() }
}

fn export_to_copy(name: &str) -> v1::ExportVolumeRequest {
    v1::ExportVolumeRequest { volume: name.to_owned(), compression: v1::Compression::Zstd.into(), pause: false }
}

fn removal(volume: &v1::VolumeView) -> v1::RemoveVolumeRequest {
    v1::RemoveVolumeRequest { volume: volume.name.clone(), generation: Some(volume.generation), ..Default::default() }
}

/// Refuses to copy a volume unless the destination has none of that name, or an empty one that can be filled.
fn check_destination(volume: &v1::VolumeView, existing: Option<&v1::VolumeView>, to: &Member) -> Result<(), Failure> {
    let can_fill = |there: &v1::VolumeView| has_its_files(there) && there.is_empty == Some(true) && there.import_refusal.is_empty();
    if has_its_files(volume) && existing.is_none_or(can_fill) {
        return Ok(());
    }
    let mut taken = name_taken(volume, to);
    taken.causes.extend(existing.map(|there| there.import_refusal.clone()).filter(|why| !why.is_empty()));
    Err(taken)
}

fn name_taken(volume: &v1::VolumeView, to: &Member) -> Failure {
    Failure::new(FailureKind::AlreadyExists, format!("node `{}` already has a volume `{}`", to.hostname, volume.name))
        .hint(format!("if its files are not needed, remove it first: `rconctl volume rm --force --node {} {}`", to.hostname, volume.name))
}

fn changed(name: &str) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, format!("volume `{name}` or its copy may have changed during the move"))
        .hint("run the same command again")
}

fn has_its_files(volume: &v1::VolumeView) -> bool {
    volume.driver == LOCAL && volume.options.is_empty()
}

async fn volumes_of(channel: Channel, asked: &v1::ListVolumesRequest) -> Result<Vec<v1::VolumeView>, Status> {
    let asked = v1::ListVolumesRequest { cluster: false, ..asked.clone() };
    let mut client = NodeVolumesClient::new(channel);
    Ok(collect(client.stream_list(asked)).await?.volumes)
}

/// Hands an archive on. Without its last message, which only comes after a whole one, nothing is kept on the other side.
/// Returns the warnings of its last piece.
async fn feed(
    mut archive: Streaming<v1::TarPiece>,
    head: v1::CreateVolumeRequest,
    sender: mpsc::Sender<v1::ImportVolumeRequest>,
) -> Result<Vec<String>, Failure> {
    let (mut part, mut warnings) = (Part::Head(head), Vec::new());
    // Nobody listens any more: the answer says why.
    while sender.send(v1::ImportVolumeRequest { part: Some(part) }).await.is_ok() {
        part = match archive.message().await.map_err(status_to_failure)? {
            Some(piece) => {
                warnings = piece.warnings;
                Part::Data(piece.data)
            }
            None => {
                let _ = sender.send(v1::ImportVolumeRequest { part: Some(Part::Complete(true)) }).await;
                break;
            }
        };
    }
    Ok(warnings)
}
