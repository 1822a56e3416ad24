//! What the stored verdicts mean for a client that waits for its own change. Pure.

use rcon_proto::v1::{self, ReleaseKind, ServiceChange, VerdictState};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, ServiceId};

use super::{
    observed::{name, verdict_state},
    release,
    stalls::DEPLOY_AGAIN,
};

/// The most services that one call awaits.
const MAX_SERVICES: usize = 10_000;

pub(super) enum Awaited {
    /// Each with its verdict, which stays once it has one.
    Services(Vec<(ServiceId, v1::AwaitedService, Option<v1::Verdict>)>),
    Release {
        stack: String,
        number: u64,
    },
}

/// An awaited service at one moment.
#[derive(Clone, Copy)]
pub(super) struct Member {
    pub id: ServiceId,
    /// The awaited change has written it.
    pub is_changed: bool,
    /// SERVING only if it is that change that serves.
    pub state: VerdictState,
    /// A revision at or before that change.
    pub revision: u64,
}

impl Awaited {
    pub fn new(request: v1::AwaitRequest) -> Result<Self, Failure> {
        let invalid = |message: String| Failure::new(FailureKind::InvalidArgument, message);
        if request.services.is_empty() == request.stack.is_empty() || request.services.len() > MAX_SERVICES {
            return Err(invalid(format!("either a release or 1 to {MAX_SERVICES} services can be awaited")));
        }
        if request.services.is_empty() {
            return Ok(Self::Release { stack: request.stack, number: request.release });
        }
        let services = request.services.into_iter().map(|awaited| Some((ServiceId::from_slice(&awaited.service_id).ok()?, awaited, None)));
        services.collect::<Option<_>>().map(Self::Services).ok_or_else(|| invalid("the id of a service is malformed".to_owned()))
    }

    /// `None` until the wait is over. Then the verdict of the release, or one for each service in the order of [`Self::members`].
    pub fn verdicts(&mut self, state: &State) -> Option<Vec<v1::Verdict>> {
        match self {
            Self::Release { stack, number } => of_release(state, stack, *number).map(|verdict| vec![verdict]),
            Self::Services(services) => {
                for (id, awaited, verdict) in services.iter_mut().filter(|(.., verdict)| verdict.is_none()) {
                    *verdict = of_service(state, *id, awaited);
                }
                services
                    .iter()
                    .all(|(.., verdict)| verdict.is_some())
                    .then(|| services.iter().filter_map(|(.., own)| own.clone()).collect())
            }
        }
    }

    pub fn members(&self, state: &State) -> Vec<Member> {
        let (stack, number) = match self {
            Self::Release { stack, number } => (state.stack(stack), *number),
            Self::Services(services) => {
                let members = services.iter().map(|(id, awaited, verdict)| Member {
                    id: *id,
                    is_changed: true,
                    state: verdict_state(verdict.as_ref()),
                    revision: awaited.spec_version,
                });
                return members.collect();
            }
        };
        let Some(stack) = stack else { return Vec::new() };
        let is_current = stack.releases.first().is_some_and(|release| release.number == number);
        let members = release::members(state, stack).into_iter().map(|(id, service)| {
            let is_changed = service.spec_version > stack.ticket;
            let is_replaced = is_changed && (!is_current || service.change() == ServiceChange::AutomaticRollback);
            let state = match verdict_state(service.verdict.as_ref()) {
                VerdictState::Serving if is_replaced => VerdictState::Superseded,
                stored => stored,
            };
            Member { id, is_changed, state, revision: stack.ticket }
        });
        members.collect()
    }
}

fn of_service(state: &State, id: ServiceId, awaited: &v1::AwaitedService) -> Option<v1::Verdict> {
    let Some(service) = state.service(id).filter(|service| !service.is_retiring) else {
        return Some(superseded(format!("another client has removed service {id}"), "`rconctl service ls` lists the services".to_owned()));
    };
    let (name, stored) = (name(service), verdict_state(service.verdict.as_ref()));
    if service.spec_version > awaited.spec_version && service.change() == ServiceChange::AutomaticRollback {
        return release::of_rolled_back(service, stored);
    }
    if service.spec_version > awaited.spec_version && service.template_id != awaited.template_id {
        let verb = if service.change() == ServiceChange::Rollback { "rolled back" } else { "updated" };
        let hint = format!("`rconctl service inspect --pretty {name}` shows what it runs now");
        return Some(superseded(format!("another client has {verb} service `{name}`"), hint));
    }
    service.verdict.clone().filter(|_| stored != VerdictState::Progressing)
}

/// The wait for a failed release ends when its automatic rollback has a verdict.
fn of_release(state: &State, name: &str, number: u64) -> Option<v1::Verdict> {
    let history = format!("`rconctl stack history {name}` lists the releases");
    let Some(stack) = state.stack(name) else { return Some(superseded("the stack was removed".to_owned(), "deploy it again".to_owned())) };
    let find = |number: u64| stack.releases.iter().find(|release| release.number == number);
    let Some(release) = find(number) else { return Some(superseded("later releases have replaced it".to_owned(), history)) };
    let mut verdict = release.verdict.clone().filter(|verdict| verdict.state() != VerdictState::Progressing)?;
    if verdict.state() == VerdictState::Serving {
        return Some(verdict);
    }
    if verdict.hint.is_empty() {
        verdict.hint = history;
    }
    let note = match find(number + 1) {
        Some(rollback) if rollback.kind() == ReleaseKind::AutomaticRollback => {
            let (own, restored) = (rollback.verdict.as_ref()?, rollback.restored);
            verdict.hint = hint_after_rollback(state, &verdict.hint);
            Some(match own.state() {
                VerdictState::Progressing => return None,
                VerdictState::Serving => format!("the stack was rolled back to release {restored}, and is serving"),
                VerdictState::Failed => format!("the stack was rolled back to release {restored}, but is not serving: {}", own.reason),
                VerdictState::Superseded => format!("the rollback to release {restored} was superseded: {}", own.reason),
            })
        }
        Some(_) => None,
        None => {
            rcon_state::last_served(stack).map(|served| format!("`rconctl stack rollback {name}` returns to release {}", served.number))
        }
    };
    verdict.notes.extend(note);
    Some(verdict)
}

/// Drops the parts of a service's hint that would change it, or read one that the rollback has removed.
pub(super) fn hint_after_rollback(state: &State, hint: &str) -> String {
    let still_helps = |command: &str| {
        let service = command.rsplit(' ').next().and_then(|name| state.service_named(name));
        (command.starts_with("logs ") || command.starts_with("ps ")) && service.is_some_and(|service| !service.is_retiring)
    };
    let fits = |part: &&str| part.split('`').filter_map(|quoted| quoted.strip_prefix("rconctl service ")).all(still_helps);
    hint.split("; ").filter(|part| *part != DEPLOY_AGAIN).filter(fits).chain([DEPLOY_AGAIN]).collect::<Vec<_>>().join("; ")
}

fn superseded(reason: String, hint: String) -> v1::Verdict {
    v1::Verdict { state: VerdictState::Superseded.into(), reason, hint, ..Default::default() }
}
