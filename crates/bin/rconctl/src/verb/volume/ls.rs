//! `rconctl volume ls`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rpc::batches::collect;

use crate::{
    connect::Agent,
    output::{Column, ListFormat, list, warnings},
    report::Outcome,
};

/// Example: rconctl volume ls --filter dangling=true
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Filter KEY=VALUE (repeatable): name, driver, label, dangling
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// List the volumes of all nodes, with their sizes, their standbys and the slots that use them (on a manager)
    #[arg(short, long)]
    cluster: bool,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let listed = collect(agent.volumes().stream_list(v1::ListVolumesRequest {
        filters: args.filter,
        cluster: args.cluster,
        sizes: args.cluster,
        contents: false,
    }))
    .await?;
    warnings(&listed.warnings);
    warnings(&super::standby::problems(&listed.volumes));
    let rows: Vec<_> = listed.volumes.iter().map(rcon_compat::volume::row).collect();
    let mut columns = vec![Column("DRIVER", "Driver"), Column("VOLUME NAME", "Name")];
    if args.cluster {
        columns.extend([Column("NODE", "Node"), Column("SIZE", "Size"), Column("USED BY", "Slots"), Column("STATUS", "Condition")]);
    }
    list(&args.format, &columns, &rows)
}
