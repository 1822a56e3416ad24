//! Stores the leader's verdicts on services and releases. One that no longer applies is skipped.

use rcon_proto::{
    convert,
    v1::{self, VerdictState},
};
use rcon_types::ServiceId;

use super::{Halt, Transition};
use crate::limits::{MAX_STATUS_TEXT, MAX_VERDICT_LOG, MAX_VERDICT_NOTES};

impl Transition {
    pub(super) fn set_service_verdict(&mut self, set: &v1::SetServiceVerdict) -> Result<(), Halt> {
        let id: ServiceId = convert::id("service_id", &set.service_id)?;
        if self.state.service(id).is_some_and(|service| service.spec_version == set.spec_version) {
            self.write_verdict(id, set.verdict.as_ref().map(bounded));
        }
        Ok(())
    }

    /// A service may have changed without a new release, so SERVING is checked against their verdicts.
    pub(super) fn set_release_verdict(&mut self, set: &v1::SetReleaseVerdict) {
        let current = self.state.stack(&set.stack).filter(|stack| stack.version == set.version).and_then(|stack| stack.releases.first());
        let verdict = set.verdict.as_ref().map(bounded);
        let Some(current) = current.filter(|current| current.verdict != verdict) else { return };
        let serves = is_serving(verdict.as_ref());
        let mut judged = self.state.services_of_stack(&set.stack);
        for orphan in &current.orphans {
            judged.remove(orphan.as_str());
        }
        if serves && !judged.values().all(|(_, service)| is_serving(service.verdict.as_ref())) {
            return;
        }
        if let Some(release) = self.edit_stack(&set.stack).releases.first_mut() {
            release.verdict = verdict;
            release.has_served |= serves;
        }
    }

    pub(super) fn write_verdict(&mut self, id: ServiceId, verdict: Option<v1::Verdict>) {
        let Some(old) = self.state.service(id).filter(|old| old.verdict != verdict).cloned() else { return };
        let (has_served, status) = (old.has_served || is_serving(verdict.as_ref()), old.status.clone());
        // A release that has a serving service judged again is not to blame for the errors that it has now.
        let is_judged_again = self.releasing.is_some() && is_serving(old.verdict.as_ref());
        let had_server_errors = if is_judged_again { self.state.has_server_errors(id) } else { old.had_server_errors };
        self.write_status(id, v1::Service { verdict, has_served, had_server_errors, ..old }, status);
    }

    /// A verdict that has had this state since this entry.
    pub(crate) fn verdict(&self, state: VerdictState) -> v1::Verdict {
        v1::Verdict { state: state.into(), time_ms: self.time_ms, ..Default::default() }
    }
}

pub(super) fn is_progressing(verdict: Option<&v1::Verdict>) -> bool {
    verdict.is_none_or(|verdict| verdict.state() == VerdictState::Progressing)
}

fn is_serving(verdict: Option<&v1::Verdict>) -> bool {
    verdict.is_some_and(|verdict| verdict.state() == VerdictState::Serving)
}

/// With its texts cut to their limits. A log keeps its end.
pub(super) fn bounded(verdict: &v1::Verdict) -> v1::Verdict {
    let cut = |text: &String| text[..text.floor_char_boundary(MAX_STATUS_TEXT)].to_owned();
    let log = &verdict.log;
    v1::Verdict {
        state: verdict.state,
        time_ms: verdict.time_ms,
        reason: cut(&verdict.reason),
        hint: cut(&verdict.hint),
        task: cut(&verdict.task),
        log: log[log.ceil_char_boundary(log.len().saturating_sub(MAX_VERDICT_LOG))..].to_owned(),
        notes: verdict.notes.iter().take(MAX_VERDICT_NOTES).map(cut).collect(),
    }
}
