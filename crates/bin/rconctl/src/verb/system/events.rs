//! `rconctl events`

use clap::Args as ClapArgs;
use rcon_compat::event::{Filter, object, text};
use rcon_proto::v1;
use rcon_rpc::tonic::Request;
use rcon_rules::template::Template;

use crate::{
    clock,
    connect::{Agent, answer},
    output::{each_through, line, print},
    report::Outcome,
};

/// Example: rconctl events --since 10m --filter event=die
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Start with the events since a time such as 10m (ago) or 2026-01-31T15:04:05Z
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Stop at this time, or at once if it is past
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Filter, such as type=container, event=die, container=NAME, service=NAME or label=KEY[=VALUE] (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Output format: `json`, or a Go template such as '{{.Action}} {{.Actor.ID}}'
    #[arg(long)]
    format: Option<String>,
}

/// Prints events as they happen, until it is interrupted.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    // Before the daemon is asked, so that a mistake is reported at once.
    Filter::parse(&args.filter)?;
    let time = |flag, text: &Option<String>| text.as_ref().map(|text| clock::parse(flag, text)).transpose();
    let asked =
        v1::EventsRequest { since_ms: time("--since", &args.since)?, until_ms: time("--until", &args.until)?, filters: args.filter };
    let format = args.format.as_deref().filter(|format| !format.is_empty());
    let template = format.filter(|format| *format != "json").map(Template::parse).transpose()?;
    let mut events = answer(agent.system().events(Request::new(asked))).await?;
    while let Some(event) = events.message().await? {
        match &template {
            Some(template) => print(&each_through(template, &[object(&event)])?)?,
            None if format.is_some() => crate::output::json_line(object(&event))?,
            None => line(text(&event))?,
        };
    }
    Ok(crate::report::ExitCode::SUCCESS)
}
