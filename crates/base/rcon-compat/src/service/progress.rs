//! What commands that wait say about tasks and verdicts. Lists of tasks are in the order of `ListTasks`.

use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};

/// Separates a failure from its causes in the reason of a verdict, which has one line.
const CAUSE: &str = "; caused by: ";

/// The verdict for a failure.
#[must_use]
pub fn failed_verdict(failure: Failure) -> v1::Verdict {
    let reason = [vec![failure.message], failure.causes].concat().join(CAUSE);
    v1::Verdict { state: v1::VerdictState::Failed.into(), reason, hint: failure.hint.unwrap_or_default(), ..Default::default() }
}

/// The failure in a verdict that is not SERVING.
#[must_use]
pub fn verdict_failure(verdict: &v1::Verdict) -> Failure {
    let mut parts = verdict.reason.split(CAUSE).map(str::to_owned);
    let failure = Failure::new(FailureKind::FailedPrecondition, parts.next().unwrap_or_default());
    Failure { causes: parts.collect(), hint: Some(verdict.hint.clone()).filter(|hint| !hint.is_empty()), ..failure }
}

/// The end of a task's log, unless it is empty.
#[must_use]
pub fn log_problem(task: &str, log: &str) -> Option<v1::TaskProblem> {
    let error = log.lines().fold("its log ends with:".to_owned(), |text, line| text + "\n  | " + printable(line).as_str());
    (!log.is_empty()).then(|| v1::TaskProblem { task: printable(task), error, hint: String::new() })
}

/// A problem with its task and its remedy.
#[must_use]
pub fn problem_text(problem: &v1::TaskProblem) -> String {
    let v1::TaskProblem { task, error, hint } = problem;
    if hint.is_empty() { format!("{task}: {error}") } else { format!("{task}: {error}\n  hint: {hint}") }
}

/// For each slot whose newest task is not running or complete, the latest error of the current specification.
#[must_use]
pub fn problems(tasks: &[v1::TaskView]) -> Vec<v1::TaskProblem> {
    slots(tasks)
        .filter(|slot| !slot[0].task.as_ref().is_some_and(is_well) || slot[0].awaits_its_node())
        .filter_map(|slot| slot.iter().take(2).find_map(problem))
        .collect()
}

/// The error of a task of the current specification.
#[must_use]
pub fn problem(view: &v1::TaskView) -> Option<v1::TaskProblem> {
    let task = view.task.as_ref().filter(|task| !task.has_unfinished_requests())?;
    let status = task.status.as_ref().filter(|status| (view.current || view.awaits_its_node()) && !status.error.is_empty())?;
    Some(v1::TaskProblem { task: printable(&view.name), error: printable(&status.error), hint: printable(&status.hint) })
}

/// Whether a task runs or has completed.
#[must_use]
pub fn is_well(task: &v1::Task) -> bool {
    matches!(task.state(), v1::TaskState::Running | v1::TaskState::Complete)
}

/// The tasks of each slot, the newest first.
pub fn slots(tasks: &[v1::TaskView]) -> impl Iterator<Item = &[v1::TaskView]> {
    tasks.chunk_by(|a, b| a.name == b.name)
}

/// One warning for all of these tasks that were stopped with requests in progress.
pub fn unfinished_requests<'a>(tasks: impl Iterator<Item = &'a v1::TaskView>) -> Option<String> {
    let mut stopped =
        tasks.filter_map(|view| Some((&view.name, view.task.as_ref().filter(|task| task.has_unfinished_requests())?.status.as_ref()?)));
    let (name, status) = stopped.next()?;
    let others = match stopped.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some(format!("{}{others}: {}\n  hint: {}", printable(name), printable(&status.error), printable(&status.hint)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_passes_through_a_verdict_with_its_causes() {
        let failure = Failure::new(FailureKind::FailedPrecondition, "web.1: exit 3").during("service `web` has not converged: 0 of 1");
        for failure in [failure.clone(), failure.hint("see its log")] {
            assert_eq!(verdict_failure(&failed_verdict(failure.clone())), failure);
        }
    }
}
