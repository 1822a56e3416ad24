//! `rconctl image history`

use clap::Args as ClapArgs;
use rcon_compat::text::{shorten, time_text};
use rcon_proto::v1;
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
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let detail = answer(agent.images().inspect(v1::ImageReference { image: args.image, ..Default::default() })).await?;
    let id = detail.image.map(|image| image.id).unwrap_or_default();
    let newest_first = detail.history.iter().rev().enumerate();
    let rows: Vec<Value> = newest_first.map(|(number, step)| row(step, (number == 0).then_some(&id), args.format.no_trunc)).collect();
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
fn row(step: &v1::ImageStep, id: Option<&String>, no_trunc: bool) -> Value {
    let by = step.created_by.split_whitespace().collect::<Vec<_>>().join(" ");
    let by = if no_trunc || by.chars().count() <= INSTRUCTION { by } else { by.chars().take(INSTRUCTION - 1).chain(['…']).collect() };
    json!({
        "ID": id.map_or_else(|| "<missing>".to_owned(), |id| shorten(id.clone(), no_trunc)),
        "CreatedAt": time_text(step.created_ms),
        "CreatedSince": if step.created_ms == 0 { "N/A".to_owned() } else { age_text(step.created_ms) },
        "CreatedBy": by,
        "Size": ByteSize(step.size_bytes).decimal(),
        "Comment": step.comment,
    })
}
