//! `rconctl system prune`

use clap::Args as ClapArgs;
use rcon_compat::prune;
use rcon_proto::v1;
use rcon_rpc::{batches::collect, v1::node_prune_client::NodePruneClient};
use rcon_types::ByteSize;

use crate::{
    clock,
    confirm::confirm,
    connect::{Agent, answer},
    listing,
    output::line,
    report::{ExitCode, Outcome, Report, invalid},
    verb::container::prune::remove_ended,
};

/// Example: rconctl system prune --volumes --filter label!=keep
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Remove all unused images, not only dangling ones
    #[arg(short, long)]
    all: bool,
    /// Remove unused anonymous volumes too
    #[arg(long)]
    volumes: bool,
    /// Filter, such as until=24h or label=KEY[=VALUE] (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
}

/// Removes containers first, since images and volumes are free only then.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.volumes && args.filter.iter().any(|filter| filter.starts_with("until=")) {
        return Err(invalid("the filter `until` cannot be used with --volumes: the last use of a volume is not recorded"));
    }
    let mut what = vec![
        "all stopped containers",
        "all local networks not used by at least one container",
        if args.all { "all images not used by at least one container" } else { "all dangling images" },
        "the build cache",
    ];
    if args.volumes {
        what.push("all anonymous volumes not used by at least one container");
    }
    if !args.force && !confirm(&format!("This will remove:\n  - {}", what.join("\n  - ")))? {
        return Ok(ExitCode::FAILURE);
    }
    let (filters, now_ms) = (clock::with_absolute_times(&args.filter)?, clock::now_ms());
    let (networks, asked) = (prune::networks(&filters, now_ms)?, prune::images(args.all, &filters, now_ms)?);
    // No record of the build cache has a label.
    let cache = asked.labels.is_empty().then_some(v1::PruneBuildCacheRequest { keep_bytes: 0, until_ms: asked.until_ms });
    // The daemon ignores the node in calls to `Volumes` and `HostNetworks`, and would prune its own host.
    let mut node = agent.is_forwarded().then(|| NodePruneClient::new(agent.channel()));
    let (mut reclaimed, code) = remove_ended(filters, agent).await?;
    if args.volumes {
        let request = v1::PruneVolumesRequest { all: false, filters: args.filter.clone() };
        let pruned = match &mut node {
            Some(node) => collect(node.volumes(request)).await?,
            None => collect(agent.volumes().stream_prune(request)).await?,
        };
        crate::output::warnings(&pruned.warnings);
        tell("Volumes", &pruned.removed)?;
        reclaimed += pruned.reclaimed_bytes;
    }
    let pruned = match &mut node {
        Some(node) => answer(node.networks(networks)).await?,
        None => answer(agent.host_networks().prune(networks)).await?,
    };
    tell("Networks", &pruned.removed)?;
    let pruned = listing::prune_images(agent, asked).await?;
    let untagged = pruned.untagged.iter().map(|reference| format!("untagged: {reference}"));
    tell("Images", &untagged.chain(pruned.deleted.iter().map(|id| format!("deleted: {id}"))).collect::<Vec<_>>())?;
    reclaimed += pruned.reclaimed_bytes;
    if let Some(request) = cache {
        let pruned = collect(agent.builds().prune_cache(request)).await?;
        if pruned.is_in_use {
            crate::output::warnings(&["kept the build cache: a build is running on this node".to_owned()]);
        }
        tell("build cache objects", &pruned.deleted)?;
        reclaimed += pruned.reclaimed_bytes;
    }
    line(format!("Total reclaimed space: {}", ByteSize(reclaimed).decimal())).map(|_| code)
}

fn tell(what: &str, removed: &[String]) -> Result<(), Report> {
    if removed.is_empty() {
        return Ok(());
    }
    line(format!("Deleted {what}:\n{}\n", removed.join("\n"))).map(drop)
}
