//! `rconctl stats`

use std::{
    collections::{BTreeMap, HashMap},
    io::IsTerminal,
    time::Duration,
};

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rpc::batches::collect;
use rcon_rules::text::shorten;
use rcon_types::ByteSize;
use serde_json::{Value, json};

use crate::{
    connect::Agent,
    output::{Column, ListFormat, over_the_last, print, rows_text},
    remote::{split, with_whereabouts},
    report::{Outcome, Report},
};

/// Between two looks; CPU time is counted between them.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same where only one answer is wanted.
const SHORT_INTERVAL: Duration = Duration::from_millis(500);

/// Example: rconctl stats --no-stream --format '{{.Name}} {{.CPUPerc}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Include stopped containers
    #[arg(short, long)]
    all: bool,
    /// Print one sample and exit
    #[arg(long)]
    no_stream: bool,
    /// Output format: `table`, `json`, or a Go template such as '{{.Name}}'
    #[arg(long)]
    format: Option<String>,
    /// Do not truncate output
    #[arg(long)]
    no_trunc: bool,
    /// Names or ids; all running containers if none are given
    containers: Vec<String>,
}

/// Runs the verb: a table that is drawn again each second.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let has_names = !args.containers.is_empty();
    let mut by_node = BTreeMap::<Option<&str>, Vec<String>>::new();
    for reference in &args.containers {
        let (node, name) = split(reference).map_or((None, reference.as_str()), |(node, name)| (Some(node), name));
        by_node.entry(node).or_default().push(name.to_owned());
    }
    if !has_names {
        by_node.insert(None, Vec::new());
    }
    let format = ListFormat { format: args.format, quiet: false, no_trunc: args.no_trunc };
    let is_table = format.format.as_deref().is_none_or(|format| format == "table");
    let redraw = !args.no_stream && is_table && std::io::stdout().is_terminal();
    let mut before = match (sample(agent, &by_node, args.all, false).await, args.containers.as_slice()) {
        (Err(report), [name]) if split(name).is_none() => return Err(Box::pin(with_whereabouts(report, agent, name)).await),
        (sampled, _) => sampled?,
    };
    loop {
        tokio::time::sleep(if args.no_stream { SHORT_INTERVAL } else { INTERVAL }).await;
        // A name that was there may go meanwhile.
        let now = sample(agent, &by_node, args.all, true).await?;
        let text = table(&format, &before, &now)?;
        let printed = print(&if redraw { over_the_last(&text) } else { text })?;
        if args.no_stream || (now.is_empty() && has_names) {
            return Ok(printed);
        }
        before = now;
    }
}

/// The usage of containers, by their node. Those of a named node are called NODE/NAME.
async fn sample(
    agent: &Agent,
    by_node: &BTreeMap<Option<&str>, Vec<String>>,
    all: bool,
    skip_missing: bool,
) -> Result<Vec<v1::ContainerStats>, Report> {
    let of_node = async |(node, containers): (&Option<&str>, &Vec<String>)| {
        let request = v1::StatsRequest { containers: containers.clone(), all, skip_missing };
        let Some(node) = node else { return Ok(collect(agent.containers().stream_stats(request)).await?.containers) };
        let mut usage = collect(agent.on(node)?.containers().stream_stats(request)).await?.containers;
        usage.iter_mut().for_each(|usage| usage.name = format!("{node}/{}", usage.name));
        Ok::<_, Report>(usage)
    };
    Ok(futures::future::try_join_all(by_node.iter().map(of_node)).await?.concat())
}

fn table(format: &ListFormat, before: &[v1::ContainerStats], now: &[v1::ContainerStats]) -> Result<String, Report> {
    let before: HashMap<&str, &v1::ContainerStats> = before.iter().map(|usage| (usage.id.as_str(), usage)).collect();
    let rows: Vec<Value> = now.iter().map(|usage| row(before.get(usage.id.as_str()).copied(), usage, format.no_trunc)).collect();
    let columns = [
        Column("CONTAINER ID", "ID"),
        Column("NAME", "Name"),
        Column("CPU %", "CPUPerc"),
        Column("MEM USAGE / LIMIT", "MemUsage"),
        Column("MEM %", "MemPerc"),
        Column("NET I/O", "NetIO"),
        Column("BLOCK I/O", "BlockIO"),
        Column("PIDS", "PIDs"),
    ];
    rows_text(format, &columns, &rows)
}

/// Docker's field names and units; one processor is 100 %.
fn row(before: Option<&v1::ContainerStats>, now: &v1::ContainerStats, no_trunc: bool) -> Value {
    let cpu = before.map_or(0.0, |before| share(now.cpu_ns.saturating_sub(before.cpu_ns), now.time_ns.saturating_sub(before.time_ns)));
    let pair = |first: String, second: String| format!("{first} / {second}");
    let traffic = |first, second| pair(ByteSize(first).decimal(), ByteSize(second).decimal());
    json!({
        "Container": now.name,
        "ID": shorten(now.id.clone(), no_trunc),
        "Name": now.name,
        "CPUPerc": format!("{cpu:.2}%"),
        "MemUsage": pair(ByteSize(now.memory_bytes).to_string(), ByteSize(now.memory_limit_bytes).to_string()),
        "MemPerc": format!("{:.2}%", share(now.memory_bytes, now.memory_limit_bytes)),
        "NetIO": traffic(now.received_bytes, now.sent_bytes),
        "BlockIO": traffic(now.read_bytes, now.written_bytes),
        "PIDs": now.pids.to_string(),
    })
}

/// In percent.
#[allow(clippy::cast_precision_loss)]
fn share(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 * 100.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_dockers_fields_and_units() {
        let usage = |time_ns, cpu_ns| v1::ContainerStats {
            id: "ab".repeat(32),
            name: "web".into(),
            time_ns,
            cpu_ns,
            memory_bytes: 3 << 19,
            memory_limit_bytes: 6 << 20,
            pids: 4,
            received_bytes: 1250,
            ..Default::default()
        };
        let row = row(Some(&usage(1_000, 50)), &usage(2_000, 1_550), false);
        for (key, value) in [
            ("ID", "abababababab"),
            ("CPUPerc", "150.00%"),
            ("MemUsage", "1.5MiB / 6MiB"),
            ("MemPerc", "25.00%"),
            ("NetIO", "1.25kB / 0B"),
            ("BlockIO", "0B / 0B"),
            ("PIDs", "4"),
        ] {
            assert_eq!(row[key], value, "{key}");
        }
    }
}
