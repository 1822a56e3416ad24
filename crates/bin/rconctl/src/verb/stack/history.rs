//! `rconctl stack history`

use clap::Args as ClapArgs;
use rcon_proto::v1::{self, ReleaseKind, VerdictState};
use rcon_rpc::batches::collect;
use rcon_rules::text::time_text;
use serde_json::{Value, json};

use super::{existing_services, stack_name, with_namesake};
use crate::{
    clock::age_text,
    connect::Agent,
    output::{Column, ListFormat, list},
    report::Outcome,
};

const COLUMNS: [Column; 6] = [
    Column("RELEASE", "ID"),
    Column("CREATED", "CreatedSince"),
    Column("AUTHOR", "Author"),
    Column("COMMIT", "Commit"),
    Column("CHANGES", "Changes"),
    Column("VERDICT", "Verdict"),
];
/// Without `--no-trunc`: the names that are listed for each kind of change, and the digits of a commit.
const SHOWN_NAMES: usize = 3;
const SHOWN_DIGITS: usize = 12;

/// Example: rconctl stack history shop
///
/// The newest release is first. With --no-trunc, a verdict has its reason.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the stack
    #[arg(value_parser = stack_name)]
    stack: String,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let history = Box::pin(collect(agent.stacks().history(v1::StackHistoryRequest { stack: args.stack.clone() }))).await;
    let releases = match history {
        Ok(history) => history.releases,
        Err(status) => return Err(with_namesake(agent, &args.stack, status.into()).await),
    };
    if releases.is_empty() {
        Box::pin(existing_services(agent, &args.stack)).await?;
    }
    let is_table = args.format.format.as_deref().is_none_or(|format| format == "table");
    let rows: Vec<Value> = releases.iter().map(|release| row(release, args.format.no_trunc, is_table)).collect();
    list(&args.format, &COLUMNS, &rows)
}

fn row(release: &v1::Release, no_trunc: bool, is_table: bool) -> Value {
    let (source, verdict) = (release.source.clone().unwrap_or_default(), release.verdict.clone().unwrap_or_default());
    let (id, suffix) = source.commit.split_at(source.commit.find('-').unwrap_or(source.commit.len()));
    let commit: String = id.chars().take(if no_trunc { usize::MAX } else { SHOWN_DIGITS }).chain(suffix.chars()).collect();
    let state = match verdict.state() {
        VerdictState::Progressing => "progressing",
        VerdictState::Serving => "serving",
        VerdictState::Failed => "failed",
        VerdictState::Superseded => "superseded",
    };
    let kind = match release.kind() {
        ReleaseKind::Deploy => "deploy",
        ReleaseKind::Rollback => "rollback",
        ReleaseKind::AutomaticRollback => "automatic rollback",
        ReleaseKind::Update => "update",
    };
    let has_reason = no_trunc && is_table && !verdict.reason.is_empty();
    json!({
        "ID": release.number.to_string(),
        "CreatedAt": time_text(release.time_ms),
        "CreatedSince": age_text(release.time_ms),
        "Author": source.author,
        "Commit": commit,
        "Kind": kind,
        "Changes": changes(release, kind, if no_trunc { usize::MAX } else { SHOWN_NAMES }),
        "Verdict": if has_reason { format!("{state}: {}", verdict.reason) } else { state.to_owned() },
        "Reason": verdict.reason,
    })
}

fn changes(release: &v1::Release, kind: &str, most: usize) -> String {
    let mut parts = Vec::from_iter((release.restored != 0).then(|| format!("{kind} to {}", release.restored)));
    let lists =
        [("created", &release.created), ("updated", &release.updated), ("removed", &release.removed), ("changed", &release.other_changes)];
    for (verb, names) in lists.into_iter().filter(|(_, names)| !names.is_empty()) {
        let (shown, rest) = names.split_at(names.len().min(most));
        let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        parts.push(format!("{verb} {}{more}", shown.join(", ")));
    }
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_cut_unless_all_is_asked_for() {
        let release = v1::Release {
            kind: ReleaseKind::Rollback.into(),
            restored: 2,
            updated: ["a", "b", "c", "d"].map(String::from).into(),
            source: Some(v1::ReleaseSource { author: String::new(), commit: "0123456789abcdef-dirty".to_owned() }),
            verdict: Some(v1::Verdict { state: VerdictState::Failed.into(), reason: "it exits".to_owned(), ..Default::default() }),
            ..Default::default()
        };
        let cells = |no_trunc| ["Commit", "Changes", "Verdict"].map(|key| row(&release, no_trunc, true)[key].clone());
        assert_eq!(cells(false), ["0123456789ab-dirty", "rollback to 2; updated a, b, c and 1 more", "failed"]);
        assert_eq!(cells(true), ["0123456789abcdef-dirty", "rollback to 2; updated a, b, c, d", "failed: it exits"]);
    }
}
