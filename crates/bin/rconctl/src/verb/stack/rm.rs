//! `rconctl stack rm`

use std::collections::BTreeSet;

use clap::Args as ClapArgs;
use rcon_compose::STACK_LABEL;
use rcon_proto::v1::{self, SecretKind};
use rcon_types::{Failure, FailureKind};

use super::{
    apply::{concurrently, remove_service},
    label_filter, missing_stack_hint, rollback, stack_name,
};
use crate::{
    connect::{Agent, answer},
    listing,
    output::{line, warnings},
    report::{ExitCode, Outcome, Report},
    verb::{
        secret,
        service::{
            client,
            wait::{Poller, interruptible},
        },
    },
};

/// Example: rconctl stack rm shop
///
/// It waits until the tasks have stopped, so the stack can be deployed again at once.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names of stacks
    #[arg(required = true, value_parser = stack_name)]
    stacks: Vec<String>,
    /// Wait for the tasks only if networks are to be removed after them
    #[arg(short, long)]
    detach: bool,
}

/// Runs the verb. All services go first, since one stack may use the network or the secret of another.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    // A cluster that takes no changes says so once, and not for each object.
    let (_, networks) =
        tokio::try_join!(client::validate(agent, v1::ValidateServicesRequest::default()), listing::cluster_networks(agent))?;
    let networks: Vec<v1::NetworkSpec> = networks.into_iter().filter_map(|network| network.spec).collect();
    let (mut services, mut secrets, mut own_networks) = (Vec::new(), Vec::new(), Vec::new());
    let mut is_missing = false;
    for stack in args.stacks.iter().collect::<BTreeSet<_>>() {
        let before = services.len() + secrets.len() + own_networks.len();
        services.extend(client::list(agent, vec![label_filter(stack)]).await?);
        for kind in [SecretKind::Secret, SecretKind::Config] {
            secrets.extend(secret::client::list(agent, kind, vec![label_filter(stack)]).await?.into_iter().filter_map(|view| view.secret));
        }
        own_networks.extend(networks.iter().filter(|network| network.labels.get(STACK_LABEL) == Some(stack)));
        if services.len() + secrets.len() + own_networks.len() == before {
            let missing = Failure::new(FailureKind::NotFound, format!("nothing found in stack: {stack}"));
            Report::from(missing.hint(missing_stack_hint(agent, stack).await)).print();
            is_missing = true;
        }
    }
    let mut removed = concurrently(services.iter().map(|view| or_report(remove_service(agent, client::name(view))))).await?;
    removed.extend(concurrently(secrets.iter().map(|secret| or_report(remove_secret(agent, secret)))).await?);
    concurrently(args.stacks.iter().map(|stack| rollback::forget(agent, stack))).await?;
    let rest = async {
        if !args.detach || !own_networks.is_empty() {
            wait_for_tasks(agent, &args.stacks).await?;
        }
        removed.extend(concurrently(own_networks.iter().map(|network| or_report(remove_network(agent, &network.name)))).await?);
        Ok(if is_missing || removed.contains(&false) { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    };
    interruptible("Run the command again to remove the networks.", Box::pin(rest)).await
}

/// Whether the object is gone. One that is still in use is reported, and does not keep the others.
async fn or_report(removal: impl Future<Output = Result<(), Report>>) -> Result<bool, Report> {
    match removal.await {
        Err(report) if report.kind() == FailureKind::FailedPrecondition => {
            report.print();
            Ok(false)
        }
        Err(report) if report.kind() != FailureKind::NotFound => Err(report),
        _ => Ok(true),
    }
}

async fn remove_secret(agent: &Agent, secret: &v1::Secret) -> Result<(), Report> {
    line(format!("Removing {} {}", secret.kind().noun(), secret.name))?;
    secret::client::remove(agent, secret.kind(), secret.name.clone()).await
}

async fn remove_network(agent: &Agent, name: &str) -> Result<(), Report> {
    line(format!("Removing network {name}"))?;
    let removed = answer(agent.control().remove_network(v1::NetworkReference { network: name.to_owned() })).await;
    removed.map(drop).map_err(|report| match report.kind() {
        FailureKind::FailedPrecondition => report
            .with_hint("run the command again when those are gone; for a node that stays down, after `rconctl node rm NODE`".to_owned()),
        _ => report,
    })
}

/// Finds the tasks by name, so that it also waits for those of an earlier, interrupted removal. A node that is down is not waited for.
async fn wait_for_tasks(agent: &Agent, stacks: &[String]) -> Result<(), Report> {
    let filters = stacks.iter().map(|stack| format!("name={stack}_")).chain(["desired-state=remove".to_owned()]).collect();
    let (request, mut poller) = (v1::ListTasksRequest { filters, ..Default::default() }, Poller::new());
    loop {
        if let Some(mut tasks) = poller.tolerate(client::tasks(agent, request.clone()).await)? {
            tasks.retain(|view| view.task.as_ref().is_some_and(v1::Task::is_active));
            if tasks.iter().all(|view| view.node_state() == v1::NodeState::Down) {
                let stranded = tasks.iter().map(|view| format!("task {} stops when node {} is back", view.name, view.node_hostname));
                warnings(&stranded.collect::<Vec<_>>());
                return Ok(());
            }
        }
        poller.pause().await;
    }
}
