//! `rconctl volume snapshot`

use clap::{Args as ClapArgs, Subcommand};
use rcon_proto::v1::{self, volume_snapshots_request::Change};
use rcon_rules::text::time_text;
use serde_json::{Value, json};

use crate::{
    connect::Agent,
    output::{Column, ListFormat, line, list},
    report::{Outcome, Report},
    verb::{each::each, service::client::call},
};

/// The verbs of `rconctl volume snapshot`.
#[derive(Debug, Subcommand)]
pub enum Snapshot {
    /// Take a snapshot, which stays until it is removed or space runs out
    ///
    /// Example: rconctl volume snapshot create data
    Create(Target),
    /// List the snapshots, the oldest first
    ///
    /// Example: rconctl volume snapshot ls data
    #[command(alias = "list")]
    Ls {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        format: ListFormat,
    },
    /// Remove snapshots
    ///
    /// Example: rconctl volume snapshot rm data 3fa85f64
    #[command(alias = "remove")]
    Rm {
        #[command(flatten)]
        target: Target,
        /// Ids of the snapshots
        #[arg(required = true, value_parser = parse_id)]
        snapshots: Vec<u32>,
    },
}

#[derive(Debug, ClapArgs)]
pub struct Target {
    /// Name of a volume with a size
    pub volume: String,
    /// Hostname or id of the node whose copy is meant, if slots use several
    #[arg(long, default_value = "", value_name = "NODE")]
    pub from: String,
}

impl Snapshot {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Create(target) => {
                let created = target.ask(agent, Some(Change::Create(true))).await?.pop().unwrap_or_default();
                line(format!("{:08x}", created.id))
            }
            Self::Ls { target, format } => {
                let rows: Vec<Value> = target.ask(agent, None).await?.iter().map(row).collect();
                let columns = [Column("ID", "ID"), Column("CREATED", "CreatedAt"), Column("REASON", "Reason"), Column("NOTE", "Note")];
                list(&format, &columns, &rows)
            }
            Self::Rm { target, snapshots } => {
                let ids = snapshots.iter().map(|id| format!("{id:08x}")).collect();
                each(ids, 1, async |id| target.ask(agent, Some(Change::Remove(parse_id(&id).unwrap_or(0)))).await.map(drop)).await
            }
        }
    }
}

impl Target {
    async fn ask(&self, agent: &Agent, change: Option<Change>) -> Result<Vec<v1::VolumeSnapshot>, Report> {
        let request = v1::VolumeSnapshotsRequest { volume: self.volume.clone(), from_node: self.from.clone(), change };
        Ok(call(agent.services().change_snapshots(request)).await?.snapshots)
    }
}

/// The start of an id is refused, as it would name another snapshot.
pub fn parse_id(text: &str) -> Result<u32, &'static str> {
    u32::from_str_radix(text, 16).ok().filter(|_| text.len() == 8).ok_or("expected the eight digits that `rconctl volume snapshot ls` shows")
}

fn row(snapshot: &v1::VolumeSnapshot) -> Value {
    json!({
        "ID": format!("{:08x}", snapshot.id),
        "CreatedAt": time_text(snapshot.taken_ms),
        "Reason": snapshot.reason().as_str_name().trim_start_matches("SNAPSHOT_REASON_").to_lowercase(),
        "Note": snapshot.note,
        "Volumes": snapshot.volumes.join(","),
    })
}
