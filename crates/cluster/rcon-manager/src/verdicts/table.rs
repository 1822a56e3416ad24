//! The services and releases that do not serve, and when each is judged next. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_compat::service::progress::failed_verdict;
use rcon_proto::{
    convert,
    v1::{self, VerdictState, op::Op},
};
use rcon_raft::Changes;
use rcon_state::{ObjectKey, State};
use rcon_types::{NodeId, ServiceId};

use super::{
    clock::Clock,
    judge::{Judgement, Surroundings, has_relapsed, judge},
    last_lines,
    observed::{self, verdict_state},
    release::{self, Decision},
};

/// A failure is decided again after this time, until it is stored.
const FAILURE_RETRY_MS: u64 = 100;

#[derive(Default)]
pub(super) struct Table {
    leader_ms: u64,
    services: BTreeMap<ServiceId, Open>,
    /// The stacks whose verdict may have changed, each with the time to judge it.
    stacks: BTreeMap<String, u64>,
    /// The unchanged services that were judged a second time for a version of their stack. They do not hold it up again.
    reopened: BTreeSet<(String, u64, ServiceId)>,
}

/// A service without a SERVING verdict.
struct Open {
    spec_version: u64,
    has_failed: bool,
    stack: Option<String>,
    /// It makes progress, so the rest of its stack may be waiting for it.
    is_busy: bool,
    clock: Clock,
}

/// What is to be stored.
#[derive(Default)]
pub(super) struct Decisions {
    /// The verdicts that are no failures.
    pub serving: Vec<Op>,
    /// Each with the task whose log belongs to it.
    pub failed_services: Vec<(v1::SetServiceVerdict, Option<v1::TaskView>)>,
    pub failed_releases: Vec<FailedRelease>,
}

pub(super) struct FailedRelease {
    pub op: v1::SetReleaseVerdict,
    pub task: Option<v1::TaskView>,
    pub rolls_back: bool,
}

impl Table {
    pub fn new(state: &State, now_ms: u64) -> Self {
        let mut table = Self { leader_ms: now_ms, ..Self::default() };
        table.refresh_all(state, now_ms);
        table
    }

    /// When [`Self::judge`] has something to do.
    pub fn wake_ms(&self) -> Option<u64> {
        self.services.values().filter_map(|open| open.clock.wake_ms).chain(self.stacks.values().copied()).min()
    }

    /// Makes due what some changes concern. `state` includes them.
    pub fn notice(&mut self, changes: &Changes, state: &State, now_ms: u64) {
        if changes.everything {
            return self.refresh_all(state, now_ms);
        }
        let mut concerns_all = false;
        for key in &changes.keys {
            match *key {
                ObjectKey::Service(id) => {
                    self.note_stack(state, changes.before.service(id));
                    self.refresh(state, id, now_ms);
                }
                ObjectKey::Task(id) if !self.services.is_empty() => {
                    let service = state.task(id).or_else(|| changes.before.task(id)).map(|task| ServiceId::from_slice(&task.service_id));
                    if let Some(Ok(service)) = service
                        && let Some(open) = self.services.get_mut(&service)
                    {
                        open.clock.wake_ms = Some(0);
                    }
                }
                ObjectKey::Node(_) | ObjectKey::Cluster | ObjectKey::Secret(_) | ObjectKey::Volumes => concerns_all = true,
                _ => {}
            }
        }
        if concerns_all {
            self.services.values_mut().for_each(|open| open.clock.wake_ms = Some(0));
        }
    }

    /// Judges what is due. The caller stores `serving`, or starts with a new table.
    pub fn judge(&mut self, state: &State, now_ms: u64, applied_revision: &dyn Fn(NodeId) -> u64) -> Decisions {
        let (mut decisions, mut serving) = (Decisions::default(), BTreeSet::new());
        for (id, is_stack_busy) in self.due(now_ms) {
            // The state may be ahead of the changes that were noticed.
            self.refresh(state, id, now_ms);
            let Some(open) = self.services.get_mut(&id) else { continue };
            open.clock.advance(now_ms);
            let Some(judged) = judge(state, id, &Surroundings { is_stack_busy, applied_revision }, &mut open.clock) else { continue };
            let (service_id, spec_version) = (convert::id_bytes(id), open.spec_version);
            open.is_busy = !open.has_failed && !judged.is_stalled && !matches!(judged.judgement, Judgement::Failed(_));
            match judged.judgement {
                Judgement::Serving => {
                    let verdict = Some(v1::Verdict { notes: judged.notes, ..serving_verdict(now_ms) });
                    decisions.serving.push(Op::SetServiceVerdict(v1::SetServiceVerdict { service_id, spec_version, verdict }));
                    self.services.remove(&id);
                    serving.insert(id);
                }
                Judgement::Failed(failure) if !open.has_failed => {
                    open.clock.wake_after(FAILURE_RETRY_MS);
                    let verdict = Some(v1::Verdict { time_ms: now_ms, ..failed_verdict(failure) });
                    let task = last_lines::failed_task(state, id, spec_version, judged.is_converged);
                    decisions.failed_services.push((v1::SetServiceVerdict { service_id, spec_version, verdict }, task));
                }
                Judgement::Failed(_) | Judgement::Converging | Judgement::Verifying(_) => {}
            }
        }
        self.judge_releases(state, now_ms, &serving, &mut decisions);
        decisions
    }

    fn judge_releases(&mut self, state: &State, now_ms: u64, serving: &BTreeSet<ServiceId>, decisions: &mut Decisions) {
        let reopened = &mut self.reopened;
        reopened.retain(|(name, version, _)| state.stack(name).is_some_and(|stack| stack.version == *version));
        self.stacks.retain(|name, due_ms| {
            if *due_ms > now_ms {
                return true;
            }
            let Some(stack) = state.stack(name) else { return false };
            let op = |verdict| v1::SetReleaseVerdict { stack: name.clone(), version: stack.version, verdict: Some(verdict) };
            match release::judge(state, stack, serving) {
                None => {}
                Some(Decision::Serving) => {
                    // Their verdicts may be older than the changes of the other services.
                    let (mut relapsed, changed) = (release::members(state, stack), release::changed(stack));
                    relapsed.retain(|(id, service)| {
                        !serving.contains(id)
                            && has_relapsed(state, *id, service, now_ms)
                            && (changed.contains(observed::name(service)) || reopened.insert((name.clone(), stack.version, *id)))
                    });
                    decisions.serving.extend(relapsed.iter().map(|(_, service)| reopen(service, now_ms)));
                    if relapsed.is_empty() {
                        decisions.serving.push(Op::SetReleaseVerdict(op(serving_verdict(now_ms))));
                    }
                }
                Some(Decision::Failed(failed)) => {
                    let release::Failed { verdict, service, rolls_back } = *failed;
                    // A verdict that was derived from the planner's rollback has no log yet.
                    let task = last_lines::failed_task(state, service, stack.ticket, false).filter(|_| verdict.time_ms == 0);
                    decisions.failed_releases.push(FailedRelease { op: op(v1::Verdict { time_ms: now_ms, ..verdict }), task, rolls_back });
                    *due_ms = now_ms + FAILURE_RETRY_MS;
                }
            }
            *due_ms > now_ms
        });
    }

    /// The services that are due, each with whether another one of its stack makes progress.
    fn due(&self, now_ms: u64) -> Vec<(ServiceId, bool)> {
        let mut busy: BTreeMap<&str, usize> = BTreeMap::new();
        for stack in self.services.values().filter(|open| open.is_busy).filter_map(|open| open.stack.as_deref()) {
            *busy.entry(stack).or_default() += 1;
        }
        let is_stack_busy =
            |open: &Open| open.stack.as_deref().and_then(|stack| busy.get(stack)).is_some_and(|count| *count > usize::from(open.is_busy));
        let due = self.services.iter().filter(|(_, open)| open.clock.wake_ms.is_some_and(|wake_ms| wake_ms <= now_ms));
        due.map(|(id, open)| (*id, is_stack_busy(open))).collect()
    }

    pub fn refresh_all(&mut self, state: &State, now_ms: u64) {
        self.services.retain(|id, _| state.service(*id).is_some());
        state.services().for_each(|(id, _)| self.refresh(state, id, now_ms));
        self.stacks.extend(state.stacks().map(|stack| (stack.name.clone(), 0)));
    }

    fn refresh(&mut self, state: &State, id: ServiceId, now_ms: u64) {
        self.note_stack(state, state.service(id));
        let stored = |service: &v1::Service| verdict_state(service.verdict.as_ref());
        let known = self.services.remove(&id);
        let Some(service) = state.service(id).filter(|service| !service.is_retiring && stored(service) != VerdictState::Serving) else {
            return;
        };
        let (spec_version, has_failed) = (service.spec_version, stored(service) == VerdictState::Failed);
        // A deploy that has a failed service judged again gives it all its time again.
        let known = known.filter(|open| open.spec_version == spec_version && (has_failed || !open.has_failed));
        let mut open = known.unwrap_or_else(|| {
            let stack = service.spec.as_ref().and_then(v1::ServiceSpec::stack).map(str::to_owned);
            Open { spec_version, has_failed, stack, is_busy: !has_failed, clock: Clock::new(now_ms, self.leader_ms) }
        });
        (open.has_failed, open.clock.wake_ms) = (has_failed, Some(0));
        self.services.insert(id, open);
    }

    fn note_stack(&mut self, state: &State, service: Option<&v1::Service>) {
        let stack = service.and_then(|service| state.stack(service.spec.as_ref()?.stack()?));
        let is_open = |release: &v1::Release| verdict_state(release.verdict.as_ref()) != VerdictState::Serving;
        if let Some(stack) = stack.filter(|stack| stack.releases.first().is_some_and(is_open)) {
            self.stacks.insert(stack.name.clone(), 0);
        }
    }
}

fn reopen(service: &v1::Service, time_ms: u64) -> Op {
    let verdict = Some(v1::Verdict { state: VerdictState::Progressing.into(), time_ms, ..Default::default() });
    Op::SetServiceVerdict(v1::SetServiceVerdict { service_id: service.id.clone(), spec_version: service.spec_version, verdict })
}

fn serving_verdict(time_ms: u64) -> v1::Verdict {
    v1::Verdict { state: VerdictState::Serving.into(), time_ms, ..Default::default() }
}
