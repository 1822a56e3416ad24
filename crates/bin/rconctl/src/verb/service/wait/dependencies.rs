//! Ends the wait for a service that is held back by one that has failed. Pure.

use rcon_proto::v1::{self, PendingReason};
use rcon_types::{Failure, FailureKind};

use super::convergence::Verdict;

/// The verdict on a service none of whose new tasks has a node, if it requires one of the `failed` services.
pub fn blocked(view: &v1::ServiceView, tasks: &[v1::TaskView], failed: &[String]) -> Option<Verdict> {
    let spec = view.service.as_ref()?.spec.as_ref()?;
    let dependency = spec.depends_on.iter().find(|dependency| !dependency.optional && failed.contains(&dependency.service))?;
    let message = format!("service `{}` waits for `{}`, which has failed", spec.name, dependency.service);
    is_held(view, tasks)
        .then(|| Verdict::Failed(Failure::new(FailureKind::FailedPrecondition, message).hint("fix that service; this one then starts")))
}

/// Whether a service has dependencies, and new tasks of which none has a node.
pub fn is_held(view: &v1::ServiceView, tasks: &[v1::TaskView]) -> bool {
    let has_dependencies = view.service.iter().flat_map(|service| &service.spec).any(|spec| !spec.depends_on.is_empty());
    let mut new_tasks = tasks.iter().filter(|view| view.current).flat_map(|view| &view.task).peekable();
    has_dependencies && new_tasks.peek().is_some() && new_tasks.all(|task| task.assigned_ms == 0)
}

/// Whether a service has pending tasks, and nothing but its dependencies holds them back.
pub fn awaits_dependencies(view: &v1::ServiceView, tasks: &[v1::TaskView]) -> bool {
    let mut pending = tasks.iter().filter(|view| view.task.as_ref().is_some_and(|task| task.state() == v1::TaskState::Pending)).peekable();
    is_held(view, tasks) && pending.peek().is_some() && !pending.any(is_stranded)
}

fn is_stranded(view: &v1::TaskView) -> bool {
    match view.pending_reason() {
        PendingReason::Unspecified | PendingReason::Dependency => false,
        PendingReason::NoNode | PendingReason::NoAddress | PendingReason::Volume => true,
    }
}
