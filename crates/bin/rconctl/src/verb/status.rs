//! `rconctl status`

use std::time::Duration;

use rcon_proto::v1::{self, Problem, ProblemSeverity};
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind, list::abridged};
use serde_json::{Value, json};

use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{ExitCode, Outcome},
};

/// The most nodes that a warning names.
const NAMED: usize = 5;
/// How long the leader may take to ask every node, several times if many are silent.
const PATIENCE: Duration = Duration::from_secs(300);

/// Example: rconctl --context prod status
///
/// Exits with 0 if there is no problem, 2 if there are only warnings, 3 if there is an error, and 1 if no manager could be asked.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output format: text, or json (one object per line)
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    format: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    // The call below has a deadline that is too short for ssh to ask for a password.
    answer(agent.system().info(v1::InfoRequest {})).await?;
    let mut lists = answer(agent.control().watch_problems(v1::WatchProblemsRequest::default())).await?;
    let first = tokio::time::timeout(PATIENCE, lists.message()).await.unwrap_or(Ok(None))?;
    let unanswered = || Failure::new(FailureKind::Unavailable, "the manager did not list the problems").hint("try again");
    let v1::ProblemList { problems, omitted, unchecked_nodes } = first.ok_or_else(unanswered)?;
    if args.format == "json" {
        for problem in &problems {
            crate::output::json_line(object(problem))?;
        }
    } else if problems.is_empty() {
        line("No problems found.")?;
    } else {
        line(problems.iter().map(text).collect::<Vec<_>>().join("\n\n"))?;
    }
    if omitted > 0 {
        warnings(&[format!("{omitted} more problems are not listed")]);
    }
    if !unchecked_nodes.is_empty() {
        warnings(&[format!("the load or the containers of {} could not be checked", abridged(&unchecked_nodes, NAMED))]);
    }
    Ok(match problems.first().map(Problem::severity) {
        None => ExitCode::SUCCESS,
        Some(ProblemSeverity::Warning) => ExitCode::from(2),
        Some(ProblemSeverity::Error) => ExitCode::from(3),
    })
}

fn text(problem: &Problem) -> String {
    let severity = format!("{}: ", problem.severity().word());
    let parts = [
        (severity.as_str(), &problem.title),
        ("  ", &problem.detail),
        ("  last line of its log: ", &problem.last_line),
        ("  hint: ", &problem.remedy),
    ];
    let lines = parts.into_iter().filter(|(_, text)| !text.is_empty()).map(|(label, text)| format!("{label}{}", printable(text)));
    lines.collect::<Vec<_>>().join("\n")
}

fn object(problem: &Problem) -> Value {
    json!({
        "Severity": problem.severity().word(),
        "Kind": problem.kind,
        "Title": problem.title,
        "Detail": problem.detail,
        "LastLine": problem.last_line,
        "Hint": problem.remedy,
        "Service": (!problem.service.is_empty()).then_some(&problem.service),
        "NodeIDs": problem.nodes,
        "ContainerID": (!problem.container.is_empty()).then_some(&problem.container),
    })
}
