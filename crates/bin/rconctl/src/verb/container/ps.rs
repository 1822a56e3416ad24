//! `rconctl ps`

use std::{cmp::Reverse, collections::HashMap};

use clap::Args as ClapArgs;
use rcon_compat::container;
use rcon_proto::v1;
use rcon_rpc::batches::collect;
use rcon_types::ByteSize;
use serde_json::Value;

use crate::{
    clock,
    connect::Agent,
    listing,
    output::{Column, ListFormat, list},
    remote,
    report::{Outcome, Report, invalid},
};

/// Example: rconctl ps -a --format '{{.Names}} {{.Status}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Include stopped containers
    #[arg(short, long)]
    all: bool,
    /// Filter, such as status=exited, name=REGEX or label=KEY[=VALUE] (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Show the NUMBER most recently created containers, in any state; 0 or less is no limit
    #[arg(short = 'n', long, value_name = "NUMBER", allow_negative_numbers = true)]
    last: Option<i64>,
    /// Show the most recently created container, in any state
    #[arg(short, long)]
    latest: bool,
    /// Show the disk usage of each container
    #[arg(short, long)]
    size: bool,
    /// List the containers of all nodes (on a manager)
    #[arg(long)]
    cluster: bool,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let limit = args.last.and_then(|last| u64::try_from(last).ok()).filter(|last| *last > 0).or(args.latest.then_some(1));
    let request = v1::StreamContainersRequest { all: args.all, filters: clock::with_absolute_times(&args.filter)?, limit };
    let rows = if args.cluster {
        cluster_rows(&args, request, agent).await?
    } else {
        rows(&args, request, agent).await?.into_iter().map(|(_, row)| row).collect()
    };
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
    if args.cluster {
        columns.insert(1, Column("NODE", "Node"));
    }
    list(&args.format, &columns, &rows)
}

/// The rows of one host, each with the time when its container was created.
async fn rows(args: &Args, request: v1::StreamContainersRequest, agent: &Agent) -> Result<Vec<(u64, Value)>, Report> {
    let containers = listing::containers(agent, request).await?;
    let now_ms = clock::now_ms();
    let mut rows: Vec<_> = containers.iter().map(|one| container::row(one, args.format.no_trunc, now_ms)).collect();
    // Measured only where it is shown: that reads all of their files' sizes.
    let shows_size = args.size || args.format.format.as_ref().is_some_and(|format| format.contains(".Size"));
    if shows_size {
        let measured = collect(agent.disk_usage().stream_measure(v1::MeasureRequest { without_volumes: true })).await?;
        let sizes: HashMap<&String, u64> = measured.containers.iter().map(|one| (&one.id, one.size_bytes)).collect();
        for (row, container) in rows.iter_mut().zip(&containers) {
            let size = sizes.get(&container.id).copied().unwrap_or(0);
            let image = measured.images.iter().find(|one| one.id == container.image_id).map_or(0, |one| one.size_bytes);
            row["Size"] = format!("{} (virtual {})", ByteSize(size).decimal(), ByteSize(size + image).decimal()).into();
        }
    }
    Ok(containers.iter().map(|one| one.created_ms).zip(rows).collect())
}

/// The rows of all nodes, by node.
async fn cluster_rows(args: &Args, request: v1::StreamContainersRequest, agent: &Agent) -> Result<Vec<Value>, Report> {
    if agent.is_forwarded() {
        return Err(invalid("--cluster lists all nodes and --node one: give one of them"));
    }
    let mut all = Vec::new();
    for (node, rows) in remote::ask_all(agent, async |agent| rows(args, request.clone(), agent).await).await? {
        for (created_ms, mut row) in rows {
            // What `-q` prints is meant for other verbs.
            if args.format.quiet {
                row["ID"] = format!("{node}/{}", row["ID"].as_str().unwrap_or_default()).into();
            }
            row["Node"] = node.as_str().into();
            all.push((created_ms, row));
        }
    }
    if let Some(limit) = request.limit.filter(|limit| *limit > 0) {
        all.sort_by_key(|(created_ms, _)| Reverse(*created_ms));
        all.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    }
    Ok(all.into_iter().map(|(_, row)| row).collect())
}
