//! `rconctl image history`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rules::text::{shorten, time_text};
use rcon_types::ByteSize;
use serde_json::{Value, json};

use crate::{
    clock::age_text,
    connect::{Agent, answer},
    output::{Column, ListFormat, list},
    report::Outcome,
};

/// Characters of an instruction that a table shows.
const INSTRUCTION: usize = 45;

/// Example: rconctl history --no-trunc busybox
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    image: String,
    /// Print ages and rounded sizes; with --human=false, times and bytes
    // Docker's short form -H means --host on every verb here.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true")]
    #[arg(action = clap::ArgAction::Set, hide_possible_values = true)]
    human: bool,
    /// Fail unless the image is for this platform, e.g. linux/arm64
    #[arg(long, default_value = "")]
    platform: String,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let detail = answer(agent.images().inspect(v1::ImageReference { image: args.image, platform: args.platform })).await?;
    let id = detail.image.map(|image| image.id).unwrap_or_default();
    let newest_first = detail.history.iter().rev().enumerate();
    let rows: Vec<Value> =
        newest_first.map(|(number, step)| row(step, (number == 0).then_some(&id), args.format.no_trunc, args.human)).collect();
    let columns = [
        Column("IMAGE", "ID"),
        Column("CREATED", "CreatedSince"),
        Column("CREATED BY", "CreatedBy"),
        Column("SIZE", "Size"),
        Column("COMMENT", "Comment"),
    ];
    list(&args.format, &columns, &rows)
}

/// Only the newest step has an id of its own: the image's.
fn row(step: &v1::ImageStep, id: Option<&String>, no_trunc: bool, human: bool) -> Value {
    let by = step.created_by.split_whitespace().collect::<Vec<_>>().join(" ");
    let by = if no_trunc || by.chars().count() <= INSTRUCTION { by } else { by.chars().take(INSTRUCTION - 1).chain(['…']).collect() };
    let since = match step.created_ms {
        created_ms if !human => time_text(created_ms),
        0 => "N/A".to_owned(),
        created_ms => age_text(created_ms),
    };
    json!({
        "ID": id.map_or_else(|| "<missing>".to_owned(), |id| shorten(id.clone(), no_trunc)),
        "CreatedAt": time_text(step.created_ms),
        "CreatedSince": since,
        "CreatedBy": by,
        "Size": if human { ByteSize(step.size_bytes).decimal() } else { step.size_bytes.to_string() },
        "Comment": step.comment,
    })
}
