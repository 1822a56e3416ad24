//! `rconctl node update --availability drain --wait`

use std::{collections::BTreeSet, process::ExitCode};

use rcon_compat::text::printable;
use rcon_proto::v1;
use rcon_types::{Availability, Failure, FailureKind};

use crate::{
    connect::{Agent, answer},
    output::warnings,
    report::{Outcome, Report},
    verb::service::{
        client,
        wait::{Frame, Poller, Screen, interruptible, problems},
    },
};

/// The most tasks that are examined for why a replacement does not start.
const TASKS_EXAMINED: u32 = 200;

/// Waits until no task runs on a node that is being drained.
pub async fn wait(agent: &Agent, node: String) -> Outcome {
    let notice = format!("Use `rconctl node ps {}` to check progress.", printable(&node));
    interruptible(&notice, async {
        let (mut poller, mut screen) = (Poller::new(), Screen::new(false));
        loop {
            if let Some((is_done, frame)) = poller.tolerate(look(agent, &node).await)? {
                screen.show(frame)?;
                if is_done {
                    return Ok(ExitCode::SUCCESS);
                }
            }
            poller.pause().await;
        }
    })
    .await
}

/// Whether the drain is over, and its progress.
async fn look(agent: &Agent, node: &str) -> Result<(bool, Frame), Report> {
    let mut tasks = client::tasks(agent, v1::ListTasksRequest { nodes: vec![node.to_owned()], ..Default::default() }).await?;
    tasks.retain(|view| view.task.as_ref().is_some_and(v1::Task::is_active));
    let progress = |text: String| vec![("drain".to_owned(), text)];
    if tasks.is_empty() {
        return Ok((true, Frame { lines: progress(format!("no task runs on {}", printable(node))), problems: Vec::new() }));
    }
    let current = answer(agent.control().inspect_node(v1::NodeReference { node: node.to_owned() })).await?.node.unwrap_or_default();
    if current.availability() != Availability::Drain.into() {
        let message = format!("the drain of node `{}` was cancelled: its availability has changed", printable(node));
        return Err(Failure::new(FailureKind::Conflict, message).into());
    }
    if current.state() == v1::NodeState::Down {
        warnings(&[format!("node `{}` is down, so it cannot confirm that its tasks have stopped", printable(node))]);
        return Ok((true, Frame::default()));
    }
    // Unlike `services`, a filter does not fail when a service has been removed.
    let services: BTreeSet<String> = tasks.iter().map(|view| format!("service={}", view.service_name)).collect();
    let request = v1::ListTasksRequest { filters: services.into_iter().collect(), newest_only: TASKS_EXAMINED, ..Default::default() };
    let problems = problems(&client::tasks(agent, request).await?);
    Ok((false, Frame { lines: progress(format!("tasks left on {}: {}", printable(node), tasks.len())), problems }))
}
