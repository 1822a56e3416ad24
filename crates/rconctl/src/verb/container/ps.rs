//! `rconctl ps`

use std::collections::HashMap;

use clap::Args as ClapArgs;
use rcon_compat::container;
use rcon_proto::v1;
use rcon_types::ByteSize;

use crate::{
    clock,
    connect::Agent,
    listing,
    output::{Column, ListFormat, list},
    report::Outcome,
};

/// Example: rconctl ps -a --format '{{.Names}} {{.Status}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Also containers that do not run
    #[arg(short, long)]
    all: bool,
    /// Only those that fit: status=exited, name=web, label=KEY[=VALUE] … (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Only so many of the last created, running or not
    #[arg(short = 'n', long, value_name = "NUMBER")]
    last: Option<u64>,
    /// Only the last created, running or not
    #[arg(short, long, conflicts_with = "last")]
    latest: bool,
    /// Show how much room each takes
    #[arg(short, long)]
    size: bool,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let limit = args.last.or(args.latest.then_some(1));
    let request = v1::StreamContainersRequest { all: args.all, filters: clock::with_absolute_times(&args.filter)?, limit };
    let containers = listing::containers(agent, request).await?;
    let now_ms = clock::now_ms();
    let mut rows: Vec<_> = containers.iter().map(|one| container::row(one, args.format.no_trunc, now_ms)).collect();
    // Measured only where it is shown: that reads all of their files' sizes.
    let shows_size = args.size || args.format.format.as_ref().is_some_and(|format| format.contains(".Size"));
    if shows_size {
        let measured = listing::disk_usage(agent, v1::MeasureRequest { without_volumes: true }).await?;
        let sizes: HashMap<&String, u64> = measured.containers.iter().map(|one| (&one.id, one.size_bytes)).collect();
        for (row, container) in rows.iter_mut().zip(&containers) {
            let size = sizes.get(&container.id).copied().unwrap_or(0);
            let image = measured.images.iter().find(|one| one.id == container.image_id).map_or(0, |one| one.size_bytes);
            row["Size"] = format!("{} (virtual {})", ByteSize(size).decimal(), ByteSize(size + image).decimal()).into();
        }
    }
    let mut columns = vec![
        Column("CONTAINER ID", "ID"),
        Column("IMAGE", "Image"),
        Column("COMMAND", "Command"),
        Column("CREATED", "RunningFor"),
        Column("STATUS", "Status"),
        Column("PORTS", "Ports"),
        Column("NETWORKS", "Networks"),
        Column("NAMES", "Names"),
    ];
    if args.size {
        columns.push(Column("SIZE", "Size"));
    }
    list(&args.format, &columns, &rows)
}
