//! `rconctl volume prune`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rpc::batches::collect;
use rcon_types::ByteSize;

use crate::{
    confirm::confirm,
    connect::Agent,
    output::{line, warnings},
    report::Outcome,
};

/// Example: rconctl volume prune --force --filter label!=keep
///
/// Volumes that a service would use again, and those of plugins, are kept.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Remove all unused volumes, not only anonymous ones
    #[arg(short, long)]
    all: bool,
    /// Filter KEY=VALUE (repeatable): label, label!
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let which = if args.all { "all volumes" } else { "anonymous volumes" };
    if !args.force && !confirm(&format!("This will remove {which} not used by at least one container."))? {
        return Ok(crate::report::ExitCode::SUCCESS);
    }
    let pruned = collect(agent.volumes().stream_prune(v1::PruneVolumesRequest { all: args.all, filters: args.filter })).await?;
    warnings(&pruned.warnings);
    if !pruned.removed.is_empty() {
        line("Deleted Volumes:")?;
        for volume in &pruned.removed {
            line(volume)?;
        }
        line("")?;
    }
    line(format!("Total reclaimed space: {}", ByteSize(pruned.reclaimed_bytes).decimal()))
}
