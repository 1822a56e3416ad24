//! Which tasks a word on the command line means: `web`, `web.2`, `web.NODE`, `web.2.TASK_ID`, or a task's id.

use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind, NodeId};

use super::client;
use crate::{connect::Agent, report::Report};

/// The request that lists the tasks of a target.
pub async fn selection(agent: &Agent, target: &str) -> Result<v1::ListTasksRequest, Report> {
    let (service, part) = target.split_once('.').map_or((target, None), |(service, part)| (service, Some(part)));
    match client::inspect(agent, service).await {
        Ok(view) => Ok(of_service(client::id(&view), client::name(&view), part)),
        Err(report) if report.kind() == FailureKind::NotFound && part.is_none() && !target.is_empty() => {
            match client::tasks(agent, by_id(target)).await {
                Err(other) if other.kind() == FailureKind::NotFound => Err(report),
                listed => listed.map(|_| by_id(target)),
            }
        }
        Err(report) => Err(report),
    }
}

/// The task with an id or a name; for the name of a slot, its newest task.
pub async fn one_task(agent: &Agent, reference: &str) -> Result<v1::TaskView, Report> {
    let request = if reference.contains('.') { selection(agent, reference).await? } else { by_id(reference) };
    let tasks = if reference.is_empty() { Vec::new() } else { client::tasks(agent, request).await? };
    tasks.into_iter().next().ok_or_else(|| no_such_task(reference))
}

/// The node and the container of a running task of the target. Among equally good ones, that with the container `preferred` is chosen.
pub async fn running_task(agent: &Agent, target: &str, preferred: &str) -> Result<(Option<NodeId>, String), Report> {
    let tasks = client::tasks(agent, selection(agent, target).await?).await?;
    // A task that is not healthy yet is starting, and may be the one to look into.
    let is_up = |task: &&v1::Task| matches!(task.state(), v1::TaskState::Starting | v1::TaskState::Running);
    let candidates = tasks.iter().filter_map(|view| Some((view, view.task.as_ref().filter(is_up)?)));
    let best = candidates
        .filter(|(view, _)| !view.container_id.is_empty())
        .min_by_key(|(view, task)| (view.node_state() == v1::NodeState::Down, !task.is_serving(), view.container_id != preferred));
    let Some((view, task)) = best else {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("`{}` has no running task", printable(target)));
        return Err(failure.hint("`rconctl service ps SERVICE` shows the state of each task").into());
    };
    Ok((task.node(), view.container_id.clone()))
}

/// The failure for a target without tasks.
pub fn no_such_task(target: &str) -> Report {
    let failure = Failure::new(FailureKind::NotFound, format!("there is no task `{}`", printable(target)));
    failure.hint("`rconctl service ps SERVICE` lists them").into()
}

fn by_id(task: &str) -> v1::ListTasksRequest {
    v1::ListTasksRequest { task: task.to_owned(), ..Default::default() }
}

/// `part` is what follows the service's name and a dot.
fn of_service(id: String, name: &str, part: Option<&str>) -> v1::ListTasksRequest {
    let mut request = v1::ListTasksRequest { services: vec![id], ..Default::default() };
    if let Some(part) = part {
        let (slot, task) = part.split_once('.').unwrap_or((part, ""));
        if slot.parse::<u64>().is_ok() || slot.parse::<NodeId>().is_ok() {
            request.filters.push(format!("name={name}.{slot}.{task}"));
        } else {
            request.nodes.push(part.to_owned());
        }
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_narrowed_by_slot_task_or_node() {
        let narrowed = |part| {
            let request = of_service("id".into(), "web", part);
            [request.filters, request.nodes].map(|list| list.join(" "))
        };
        let node = NodeId::from_bytes([9; 16]).to_string();
        assert_eq!(narrowed(None), ["", ""]);
        // The last dot keeps slot 1 from matching slot 10.
        assert_eq!(narrowed(Some("1")), ["name=web.1.", ""]);
        assert_eq!(narrowed(Some("1.abc")), ["name=web.1.abc", ""]);
        assert_eq!(narrowed(Some(&node)), [format!("name=web.{node}."), String::new()]);
        assert_eq!(narrowed(Some("h2.example.com")), ["", "h2.example.com"]);
    }
}
