//! `rconctl status`

use rcon_dashboard::Health;
use rcon_health::problems::{Problem, Severity};
use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::list::abridged;
use serde_json::{Value, json};

use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{ExitCode, Outcome},
};

/// The most nodes that a warning names.
const NAMED: usize = 5;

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
    // The calls below have deadlines that are too short for ssh to ask for a password.
    answer(agent.system().info(v1::InfoRequest {})).await?;
    let Health { problems, unchecked_nodes } = Box::pin(Health::read(agent.channel())).await?;
    if args.format == "json" {
        for problem in &problems {
            crate::output::json_line(object(problem))?;
        }
    } else if problems.is_empty() {
        line("No problems found.")?;
    } else {
        line(problems.iter().map(text).collect::<Vec<_>>().join("\n\n"))?;
    }
    if !unchecked_nodes.is_empty() {
        warnings(&[format!("the load or the containers of {} could not be checked", abridged(&unchecked_nodes, NAMED))]);
    }
    Ok(match problems.first().map(|worst| worst.severity) {
        None => ExitCode::SUCCESS,
        Some(Severity::Warning) => ExitCode::from(2),
        Some(Severity::Error) => ExitCode::from(3),
    })
}

fn text(problem: &Problem) -> String {
    let severity = match problem.severity {
        Severity::Error => "error: ",
        Severity::Warning => "warning: ",
    };
    let parts = [
        (severity, &problem.title),
        ("  ", &problem.detail),
        ("  last line of its log: ", &problem.last_line),
        ("  hint: ", &problem.remedy),
    ];
    let lines = parts.into_iter().filter(|(_, text)| !text.is_empty()).map(|(label, text)| format!("{label}{}", printable(text)));
    lines.collect::<Vec<_>>().join("\n")
}

fn object(problem: &Problem) -> Value {
    json!({
        "Severity": problem.severity,
        "Kind": problem.kind,
        "Title": problem.title,
        "Detail": problem.detail,
        "LastLine": problem.last_line,
        "Hint": problem.remedy,
        "Service": problem.service,
        "NodeIDs": problem.nodes,
        "ContainerID": problem.container,
    })
}
