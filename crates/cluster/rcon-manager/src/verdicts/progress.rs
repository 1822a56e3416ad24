//! What one client has been shown of each awaited service.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use rcon_compat::service::progress::log_problem;
use rcon_proto::v1::{self, VerdictState};
use rcon_state::State;
use rcon_types::{Failure, ServiceId};

use super::{awaited::Member, clock::Clock, convergence, frame, judge::Judgement, last_lines, observed};
use crate::{
    services::{tasks, views::off_runtime},
    shared::Shared,
};

/// A service that the change has left alone is shown if it has no verdict after this time.
const UNCHANGED_DELAY: Duration = Duration::from_secs(3);

pub(super) struct Progress {
    started: Instant,
    pub shown: BTreeMap<ServiceId, Shown>,
}

#[derive(Default)]
pub(super) struct Shown {
    frame: v1::ServiceProgress,
    state: VerdictState,
    /// It serves, and its last line depends on its routes and ports.
    pub awaits_state: bool,
    /// The warnings of its tasks.
    pub warnings: Vec<String>,
    /// The log of a task that keeps crashing; `None` until one has been read.
    crash_log: Option<Vec<v1::TaskProblem>>,
}

impl Progress {
    pub fn new() -> Self {
        Self { started: Instant::now(), shown: BTreeMap::new() }
    }

    /// The frames that differ from those that were shown.
    pub async fn changes(&mut self, shared: &Arc<Shared>, state: &State, members: &[Member]) -> Result<Vec<v1::ServiceProgress>, Failure> {
        let is_due = |member: &Member| match self.shown.get(&member.id) {
            Some(shown) => member.state == VerdictState::Progressing || member.state != shown.state,
            None if member.state == VerdictState::Progressing => member.is_changed || self.started.elapsed() >= UNCHANGED_DELAY,
            None => member.is_changed || member.state == VerdictState::Failed,
        };
        let (due, snapshot): (Vec<Member>, State) = (members.iter().copied().filter(is_due).collect(), state.clone());
        if due.is_empty() {
            return Ok(Vec::new());
        }
        let (services, mut all) = off_runtime(move || {
            let (mut services, mut all) = (Vec::new(), Vec::new());
            for (member, service) in due.into_iter().filter_map(|member| Some((member, snapshot.service(member.id)?))) {
                let own = observed::tasks(&snapshot, member.id);
                services.push((member, rcon_planner::view(&snapshot, service), own.len()));
                all.extend(own);
            }
            tasks::add_pending_reasons(&snapshot, &mut all);
            (services, all)
        })
        .await?;
        tasks::add_reported_statuses(shared, state, &mut all).await;
        let all: Vec<v1::TaskView> = all.into_iter().map(|(_, view)| view).collect();
        let (mut start, mut changes, mut may_read_log) = (0, Vec::new(), true);
        for (member, view, count) in services {
            let (tasks, shown) = (&all[start..start + count], self.shown.entry(member.id).or_default());
            start += count;
            let is_final = member.state != VerdictState::Progressing;
            if let Some(task) = last_lines::repeated_crash(tasks).filter(|_| may_read_log && !is_final && shown.crash_log.is_none()) {
                shown.crash_log = Some(log_problem(&task.name, &last_lines::of_task(shared, task).await).into_iter().collect());
                may_read_log = false;
            }
            shown.awaits_state = member.state == VerdictState::Serving && awaits_state(state, member.id, &view);
            let verify = verify_line(&view, tasks, member.state).filter(|_| !shown.awaits_state);
            let mut frame = v1::ServiceProgress { is_final, ..frame::of_service(&view, tasks, verify) };
            frame.problems.extend(shown.crash_log.iter().flatten().cloned());
            (shown.state, shown.warnings) = (member.state, frame::task_warnings(tasks).collect());
            if frame != shown.frame {
                shown.frame.clone_from(&frame);
                changes.push(frame);
            }
        }
        Ok(changes)
    }
}

/// Whether running tasks do not suffice to call a service converged, because it has a route or a closed port.
fn awaits_state(state: &State, id: ServiceId, view: &v1::ServiceView) -> bool {
    let spec =
        view.service.as_ref().and_then(|service| service.spec.as_ref()).filter(|spec| view.desired_tasks > 0 && !spec.mode().is_job());
    spec.is_some_and(|spec| !spec.routes.is_empty() || !observed::closed_ports(state, id).is_empty())
}

fn verify_line(view: &v1::ServiceView, tasks: &[v1::TaskView], verdict: VerdictState) -> Option<String> {
    let spec = view.service.as_ref()?.spec.as_ref()?;
    match verdict {
        VerdictState::Serving if spec.mode().is_job() => Some(format!("Job {} complete", spec.name)),
        VerdictState::Serving => Some(format!("Service {} converged", spec.name)),
        VerdictState::Failed | VerdictState::Superseded => None,
        VerdictState::Progressing => match convergence::judge(view, tasks, &mut Clock::new(rcon_clock::now_ms(), 0)) {
            Judgement::Verifying(Some(left_ms)) => {
                Some(format!("Waiting {} seconds to verify that tasks are stable...", left_ms.div_ceil(1_000)))
            }
            Judgement::Verifying(None) => Some("Waiting to verify that tasks are stable...".to_owned()),
            Judgement::Converging | Judgement::Serving | Judgement::Failed(_) => None,
        },
    }
}
