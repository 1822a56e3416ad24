//! `rconctl volume rollback`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::id::NodeKind;

use super::{
    snapshot::{Target, parse_id},
    standby::finish,
};
use crate::{archive::meanwhile, connect::Agent, output::line, report::Outcome, verb::service::client::call};

/// Example: rconctl volume rollback data 3fa85f64
///
/// The tasks that use the volume stop, and start again on the snapshot's files. The present files are saved as a snapshot first, so a rollback can be undone.
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// Id of the snapshot
    #[arg(value_parser = parse_id)]
    snapshot: u32,
    /// Confirm that the other volumes of its image are rolled back too
    #[arg(long)]
    all: bool,
    /// Do not wait for the tasks to run
    #[arg(short, long)]
    detach: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let Target { volume, from } = args.target;
    let (all, place) = (if args.all { " --all" } else { "" }, if from.is_empty() { String::new() } else { format!(" --from {from}") });
    let request = v1::RollBackVolumeRequest { volume: volume.clone(), from_node: from, snapshot_id: args.snapshot, all: args.all };
    let v1::VolumeRollback { saved, slots, node_id, warnings } =
        meanwhile("rolling back", call(agent.services().roll_back_volume(request))).await?;
    line(format!("To undo this, run `rconctl volume rollback{all}{place} {volume} {:08x}`.", saved.unwrap_or_default().id))?;
    let node = id_text::<NodeKind>(&node_id);
    finish(agent, &volume, node, v1::ReplicationChange { slots, node_id, warnings, ..Default::default() }, args.detach).await
}
