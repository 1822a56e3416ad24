//! Warns of the tasks that a change has stopped while they had requests in progress.

use rcon_proto::v1;
use rcon_rules::text::printable;

use crate::{connect::Agent, verb::service::client};

/// One warning for each such service. `changed` are the services as the managers returned them after the change.
pub async fn of_change(agent: &Agent, changed: &[v1::ServiceView]) -> Vec<String> {
    let services = changed.iter().map(|view| format!("service={}", client::name(view)));
    let filters = services.chain(["desired-state=shutdown".to_owned()]).collect();
    let Ok(tasks) = client::tasks(agent, v1::ListTasksRequest { filters, ..Default::default() }).await else {
        return vec!["could not check whether the stopped tasks had finished their requests; `rconctl service ps` shows that".to_owned()];
    };
    let of_service = |service: &v1::Service| {
        let is_recent = |task: &v1::Task| task.status.as_ref().is_some_and(|status| status.time_ms >= service.updated_ms);
        warning(tasks.iter().filter(|view| view.task.as_ref().is_some_and(|task| task.service_id == service.id && is_recent(task))))
    };
    changed.iter().flat_map(|view| &view.service).filter_map(of_service).collect()
}

/// One warning for all of these tasks that were stopped with requests in progress.
pub fn warning<'a>(tasks: impl Iterator<Item = &'a v1::TaskView>) -> Option<String> {
    let mut stopped =
        tasks.filter_map(|view| Some((&view.name, view.task.as_ref().filter(|task| task.has_unfinished_requests())?.status.as_ref()?)));
    let (name, status) = stopped.next()?;
    let others = match stopped.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some(format!("{}{others}: {}\n  hint: {}", printable(name), printable(&status.error), printable(&status.hint)))
}
