//! `rconctl image ls`

use clap::Args as ClapArgs;
use rcon_compat::image::{self, Shown};
use serde_json::Value;

use crate::{
    clock,
    connect::Agent,
    listing,
    output::{Column, ListFormat, list},
    report::{Outcome, invalid},
};

/// Example: rconctl images --format '{{.Repository}}:{{.Tag}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Only images of this REPOSITORY[:TAG]
    name: Option<String>,
    /// Accepted for compatibility: rcon keeps no intermediate images, so all are shown anyway
    #[arg(short, long)]
    all: bool,
    /// Show digests
    #[arg(long)]
    digests: bool,
    /// Filter: dangling=true|false, reference=PATTERN, label=KEY[=VALUE], before=IMAGE, since=IMAGE or until=AGE (repeatable)
    #[arg(short, long)]
    filter: Vec<String>,
    /// Not supported: a host stores one platform of an image
    #[arg(long, hide = true)]
    tree: bool,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.tree {
        return Err(invalid("--tree is not supported: a host stores one platform of an image, which `rconctl image inspect` shows"));
    }
    let mut filters = clock::with_absolute_times(&args.filter)?;
    filters.extend(args.name.map(|name| format!("reference={name}")));
    let now_ms = clock::now_ms();
    let shown = Shown::parse(&filters, now_ms)?;
    let images = listing::images(agent, filters).await?;
    let mut rows: Vec<Value> = images.iter().flat_map(|one| image::rows(one, &shown, args.format.no_trunc, now_ms)).collect();
    if args.format.quiet {
        // An image with several names has one id.
        rows.dedup_by(|a, b| a["ID"] == b["ID"]);
    }
    let mut columns = vec![
        Column("REPOSITORY", "Repository"),
        Column("TAG", "Tag"),
        Column("IMAGE ID", "ID"),
        Column("CREATED", "CreatedSince"),
        Column("SIZE", "Size"),
    ];
    if args.digests {
        columns.insert(2, Column("DIGEST", "Digest"));
    }
    list(&args.format, &columns, &rows)
}
