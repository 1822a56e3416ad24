//! `rconctl service rm`

use clap::Args as ClapArgs;
use futures::{StreamExt, stream};
use rcon_proto::v1;
use rcon_types::FailureKind;

use super::{Unprotect, client};
use crate::{
    connect::Agent,
    output::line,
    report::{ExitCode, Outcome, Report},
    verb::each::MANY,
};

/// Example: rconctl service rm web
///
/// Its tasks stop in the background. Named volumes are kept.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    services: Vec<String>,
    #[command(flatten)]
    unprotect: Unprotect,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let unprotect = &args.unprotect.unprotect;
    let removals = stream::iter(args.services.clone()).map(|service| remove(agent, service, unprotect));
    let mut results: Vec<Result<(), Report>> = removals.buffered(MANY).collect().await;
    // A service with a protected path can be removed once the open route around that path is gone.
    let mut has_removed = results.iter().any(Result::is_ok);
    while std::mem::take(&mut has_removed) {
        for (service, result) in args.services.iter().zip(&mut results) {
            if result.as_ref().is_err_and(|report| report.kind() == FailureKind::FailedPrecondition) {
                *result = remove(agent, service.clone(), unprotect).await;
                has_removed |= result.is_ok();
            }
        }
    }
    let mut code = ExitCode::SUCCESS;
    for (service, result) in args.services.into_iter().zip(results) {
        match result {
            Ok(()) => _ = line(service)?,
            Err(report) => {
                report.print();
                code = ExitCode::from(report.exit_code);
            }
        }
    }
    Ok(code)
}

async fn remove(agent: &Agent, service: String, unprotect: &[String]) -> Result<(), Report> {
    let request = v1::ServiceChangeRequest { service, unprotect: unprotect.to_vec(), ..Default::default() };
    client::call(agent.services().remove(request)).await.map(drop)
}
