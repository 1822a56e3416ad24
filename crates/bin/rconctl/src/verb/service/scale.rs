//! `rconctl service scale`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use super::{client, wait::WaitFlags};
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::{ExitCode, Outcome, Report},
};

/// Example: rconctl service scale web=5 worker=2
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Services, by name or id, with their new numbers of replicas
    #[arg(required = true, value_name = "SERVICE=REPLICAS", value_parser = assignment)]
    services: Vec<(String, u64)>,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Runs the verb. A service that cannot be scaled does not keep the others from it.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let mut scaled = Vec::new();
    for (service, replicas) in &args.services {
        match Box::pin(scale(agent, service, *replicas)).await {
            Ok(view) => {
                warnings(&view.warnings);
                line(format_args!("{service} scaled to {replicas}"))?;
                scaled.push(view);
            }
            Err(report) => report.print(),
        }
    }
    let is_complete = scaled.len() == args.services.len();
    let waited = args.wait.until_converged(agent, scaled).await?;
    Ok(if is_complete { waited } else { ExitCode::FAILURE })
}

async fn scale(agent: &Agent, service: &str, replicas: u64) -> Result<v1::ServiceView, Report> {
    let edit = |view: &v1::ServiceView| {
        let spec = client::spec(view);
        if spec.mode().is_global() {
            let failure = Failure::new(FailureKind::InvalidArgument, format!("service `{}` is global and cannot be scaled", spec.name));
            return Err(failure.hint("it runs one task on each eligible node; choose those with `service update --constraint-add`").into());
        }
        Ok(v1::UpdateServiceRequest { spec: Some(v1::ServiceSpec { replicas: Some(replicas), ..spec }), ..Default::default() })
    };
    let current = client::inspect(agent, service).await?;
    Box::pin(client::update(agent, current, edit)).await
}

fn assignment(text: &str) -> Result<(String, u64), &'static str> {
    let parsed = text.split_once('=').and_then(|(service, replicas)| Some((service.to_owned(), replicas.parse().ok()?)));
    parsed.filter(|(service, _)| !service.is_empty()).ok_or("expected a service and a number, such as web=3")
}
