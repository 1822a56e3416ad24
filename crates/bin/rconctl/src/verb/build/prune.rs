//! `rconctl builder prune`

use clap::Args as ClapArgs;
use rcon_compat::prune;
use rcon_proto::v1;
use rcon_types::{ByteSize, Failure, FailureKind};

use crate::{
    clock,
    confirm::confirm,
    connect::Agent,
    output::line,
    report::{ExitCode, Outcome, invalid},
};

/// Example: rconctl builder prune --filter until=24h
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Accepted for compatibility: no image depends on the cache, so all of it can go
    #[arg(short, long)]
    all: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Filter: until=AGE, for what was not used since
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Keep this much of the most recently used cache, e.g. 2g
    #[arg(long, alias = "reserved-space", value_name = "SIZE")]
    keep_storage: Option<ByteSize>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if let Some(filter) = args.filter.iter().find(|filter| !filter.starts_with("until=")) {
        return Err(invalid(format!("the build cache cannot be filtered by `{filter}`")).with_hint("use until=AGE".to_owned()));
    }
    let until_ms = prune::networks(&clock::with_absolute_times(&args.filter)?, clock::now_ms())?.until_ms;
    if !args.force && !confirm("This will remove the build cache.")? {
        return Ok(ExitCode::FAILURE);
    }
    let request = v1::PruneBuildCacheRequest { keep_bytes: args.keep_storage.map_or(0, |size| size.0), until_ms };
    let mut batches = agent.builds().prune_cache(request).await?.into_inner();
    let mut reclaimed_bytes = 0;
    while let Some(batch) = batches.message().await? {
        if batch.is_in_use {
            let refusal = Failure::new(FailureKind::FailedPrecondition, "the build cache is in use: a build is running on this node");
            return Err(refusal.hint("try again when it has ended").into());
        }
        for id in batch.deleted {
            line(format_args!("deleted: {id}"))?;
        }
        reclaimed_bytes += batch.reclaimed_bytes;
    }
    line(format_args!("Total reclaimed space: {}", ByteSize(reclaimed_bytes).decimal()))
}
