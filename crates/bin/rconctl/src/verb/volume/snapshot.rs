//! `rconctl volume snapshot` and `rconctl volume rollback`

use clap::{Args as ClapArgs, Subcommand};
use rcon_proto::v1::{self, volume_snapshots_request::Change};
use rcon_rules::text::{id_text, time_text};
use rcon_types::id::NodeKind;
use serde_json::{Value, json};

use super::relocate::await_slots;
use crate::{
    archive::meanwhile,
    connect::Agent,
    output::{Column, ListFormat, line, list},
    report::{ExitCode, Outcome, Report},
    verb::service::client::call,
};

/// The verbs of `rconctl volume snapshot`.
#[derive(Debug, Subcommand)]
pub enum Snapshot {
    /// Take a snapshot, which stays until it is removed or space runs out
    #[command(after_help = "Example: rconctl volume snapshot create data")]
    Create(Target),
    /// List the snapshots, the oldest first
    #[command(alias = "list", after_help = "Example: rconctl volume snapshot ls data")]
    Ls {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        format: ListFormat,
    },
    /// Remove snapshots
    #[command(alias = "remove", after_help = "Example: rconctl volume snapshot rm data 3fa85f64")]
    Rm {
        #[command(flatten)]
        target: Target,
        /// Ids of the snapshots
        #[arg(required = true, value_parser = parse_id)]
        snapshots: Vec<u32>,
    },
}

/// Example: rconctl volume rollback data 3fa85f64
///
/// The tasks that use the volume stop, and start again on the snapshot's files. The present files are saved as a snapshot first, so a rollback can be undone.
#[derive(Debug, ClapArgs)]
pub struct Rollback {
    #[command(flatten)]
    target: Target,
    /// Id of the snapshot
    #[arg(value_parser = parse_id)]
    snapshot: u32,
    /// Confirm that the other volumes of its image are rolled back too
    #[arg(long)]
    all: bool,
}

#[derive(Debug, ClapArgs)]
pub struct Target {
    /// Name of a volume with a size
    volume: String,
    /// Hostname or id of the node whose copy is meant, if slots use several
    #[arg(long, default_value = "", value_name = "NODE")]
    from: String,
}

/// Runs the verb.
pub async fn run(verb: Snapshot, agent: &Agent) -> Outcome {
    match verb {
        Snapshot::Create(target) => {
            line(format!("{:08x}", ask(agent, &target, Some(Change::Create(true))).await?.pop().unwrap_or_default().id))
        }
        Snapshot::Ls { target, format } => {
            let columns = [Column("ID", "ID"), Column("CREATED", "CreatedAt"), Column("REASON", "Reason"), Column("NOTE", "Note")];
            list(&format, &columns, &ask(agent, &target, None).await?.iter().map(row).collect::<Vec<_>>())
        }
        Snapshot::Rm { target, snapshots } => {
            for id in snapshots {
                ask(agent, &target, Some(Change::Remove(id))).await?;
                line(format!("{id:08x}"))?;
            }
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Runs `volume rollback`.
pub async fn roll_back(args: Rollback, agent: &Agent) -> Outcome {
    let Target { volume, from } = args.target;
    let (all, place) = (if args.all { " --all" } else { "" }, if from.is_empty() { String::new() } else { format!(" --from {from}") });
    let request = v1::RollBackVolumeRequest { volume: volume.clone(), from_node: from, snapshot_id: args.snapshot, all: args.all };
    let done = meanwhile("rolling back", call(agent.services().roll_back_volume(request))).await?;
    line(format!("To undo this, run `rconctl volume rollback{all}{place} {volume} {:08x}`.", done.saved.unwrap_or_default().id))?;
    crate::output::warnings(&done.warnings);
    let node = id_text::<NodeKind>(&done.node_id);
    await_slots(agent, &v1::VolumeView { name: volume, node, node_id: done.node_id, slots: done.slots, ..Default::default() }).await
}

async fn ask(agent: &Agent, target: &Target, change: Option<Change>) -> Result<Vec<v1::VolumeSnapshot>, Report> {
    let request = v1::VolumeSnapshotsRequest { volume: target.volume.clone(), from_node: target.from.clone(), change };
    Ok(call(agent.services().change_snapshots(request)).await?.snapshots)
}

fn parse_id(text: &str) -> Result<u32, &'static str> {
    u32::from_str_radix(text, 16).ok().filter(|_| text.len() == 8).ok_or("expected eight digits, as in `rconctl volume snapshot ls`")
}

fn row(snapshot: &v1::VolumeSnapshot) -> Value {
    let reason = snapshot.reason().as_str_name().trim_start_matches("SNAPSHOT_REASON_").to_lowercase();
    json!({"ID": format!("{:08x}", snapshot.id), "CreatedAt": time_text(snapshot.taken_ms.next_multiple_of(1000)), "Reason": reason, "Note": snapshot.note})
}
