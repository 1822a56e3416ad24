//! What requests to create, renew and remove certificates write, and how a chain gets into its secret. Pure.

use std::collections::BTreeMap;

use rcon_acme::{Bundle, schedule};
use rcon_proto::{
    certificates::check_name,
    convert,
    secrets::{self, SecretId},
    v1::{self, CertificateProblemKind as Kind, CertificateSource, SecretKind, op::Op},
};
use rcon_rules::text::time_text;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, ServiceId};

use super::views::{Views, acme_settings, no_email};
use crate::{replica::Change, secrets::put};

/// The label of a certificate's secret; its value is the certificate's name.
const SECRET_LABEL: &str = "rcon.certificate";
/// What is kept of a name that is too long for a secret, or taken.
const SHORT_NAME: usize = 48;

/// `secret_id` is for a certificate that has no secret yet.
pub(super) fn create(
    state: &State,
    request: &v1::CreateCertificateRequest,
    bundle: &Bundle,
    secret_id: SecretId,
    now_ms: u64,
) -> Result<Option<Change>, Failure> {
    let name = &request.name;
    check_name(name).map_err(|rule| Failure::new(FailureKind::InvalidArgument, rule))?;
    if !request.replace && state.certificate(name).is_some_and(|old| old.issued.is_some()) {
        let failure = Failure::new(FailureKind::AlreadyExists, format!("certificate `{name}` already exists"));
        return Err(failure.hint("replace it with --replace, or choose another name"));
    }
    let chain = NewChain { pem: &bundle.pem, new_id: secret_id, skip_services: Vec::new() };
    uploaded(state, name, bundle).map(|certificate| write(state, certificate, chain, now_ms)).transpose()
}

/// The certificate that an upload becomes; `None` if it is stored already.
pub(super) fn uploaded(state: &State, name: &str, bundle: &Bundle) -> Option<v1::Certificate> {
    let old = state.certificate(name).cloned().unwrap_or_default();
    let old_pem = old.issued.as_ref().filter(|_| old.source() == CertificateSource::User).and_then(|issued| state.certificate_pem(issued));
    old_pem.is_none_or(|pem| pem[..] != *bundle.pem.as_bytes()).then(|| v1::Certificate {
        name: name.to_owned(),
        version: old.version,
        source: CertificateSource::User.into(),
        issued: Some(bundle.issued.clone()),
        attempts: old.attempts,
        ..v1::Certificate::default()
    })
}

/// Writes a certificate with a new chain from the CA or from a job.
pub(crate) fn store(state: &State, certificate: v1::Certificate, pem: &str, new_id: SecretId, now_ms: u64) -> Result<Change, Failure> {
    let skip_services = state.certificate(&certificate.name).and_then(secret_id).map(|id| held_services(state, id)).unwrap_or_default();
    write(state, certificate, NewChain { pem, new_id, skip_services }, now_ms)
}

struct NewChain<'a> {
    pem: &'a str,
    /// For a certificate that has no secret yet.
    new_id: SecretId,
    /// The services that keep their version of the secret.
    skip_services: Vec<String>,
}

/// The certificate's secret gets a new version, which updates the services that mount it.
fn write(state: &State, mut certificate: v1::Certificate, chain: NewChain<'_>, now_ms: u64) -> Result<Change, Failure> {
    let NewChain { pem, new_id, skip_services } = chain;
    let old = state.certificate(&certificate.name).and_then(secret_id).and_then(|id| state.secret(id));
    let request = v1::PutSecretRequest {
        name: old.map_or_else(|| secret_name(state, &certificate.name, new_id), |old| old.name.clone()),
        skip_services,
        data: Some(pem.to_owned().into()),
        labels: BTreeMap::from([(SECRET_LABEL.to_owned(), certificate.name.clone())]),
        ..v1::PutSecretRequest::default()
    };
    let decision = put::decide(state, &request, new_id, now_ms)?;
    certificate.issued.get_or_insert_default().secret_id = convert::id_bytes(decision.id);
    Ok(Change::new(decision.op.map(Op::PutSecret).into_iter().chain([Op::PutCertificate(certificate)]).collect()))
}

/// The services that keep their version of a secret when it is renewed. The routes must get the new chain all the same.
fn held_services(state: &State, id: SecretId) -> Vec<String> {
    let next_version = state.secret(id).map_or(0, |secret| secret.data_version) + 1;
    let held = state.services_of_secret(id).filter_map(|(service_id, service)| {
        let spec = service.spec.as_ref()?;
        let is_refused = rcon_planner::outdated::check_update(state, service, &spec.with_secret_version(id, next_version)).is_err();
        (is_refused || is_paused(state, service_id, service)).then(|| spec.name.clone())
    });
    held.collect()
}

/// Whether an update has paused while older tasks still serve. A new version would continue that update, and so replace tasks that work
/// with ones that failed, at a time when nobody is watching.
fn is_paused(state: &State, id: ServiceId, service: &v1::Service) -> bool {
    let update = service.status.as_ref().and_then(|status| status.update.as_ref());
    update.is_some_and(|update| matches!(update.state(), v1::UpdateState::Paused | v1::UpdateState::RollbackPaused))
        && state.tasks_of_service(id).any(|(_, task)| task.is_serving() && !rcon_planner::is_current(state, service, task))
}

pub(super) fn renew(state: &State, name: &str, now_ms: u64) -> Result<Option<Change>, Failure> {
    let views = Views::of(state, now_ms);
    let view = views.inspect(name)?;
    let refusal = |why: &str| Failure::new(FailureKind::FailedPrecondition, format!("certificate `{name}` cannot be renewed: {why}"));
    if view.source() == CertificateSource::User {
        return Err(refusal("it was uploaded").hint("upload its successor with `rconctl certificate create --replace`"));
    }
    if view.route_hosts.is_empty() {
        return Err(refusal("no route uses it").hint("only a name with a route can be validated"));
    }
    let Some(settings) = acme_settings(state) else { return Err(refusal(&no_email().message).hint(no_email().hint)) };
    let stored = state.certificate(name).cloned().unwrap_or_else(|| v1::Certificate { name: name.to_owned(), ..Default::default() });
    if let Some(problem) = schedule::staging_problem(&stored, settings, now_ms) {
        return Err(refusal(&problem.message).hint(problem.hint));
    }
    // The user may have repaired the cause of a failure, but cannot lift a rate limit.
    let limit = stored.problem.clone().filter(|problem| problem.kind() == Kind::RateLimited);
    let limit = limit.zip(schedule::hold(&stored, settings, now_ms)).map(|(problem, hold)| (problem, hold.until_ms));
    let budget = schedule::spent_budget(&stored, settings.directory(), now_ms).or_else(|| views.account_hold(&stored));
    if let Some((problem, until_ms)) = limit.or(budget.and_then(|hold| Some((hold.budget?, hold.until_ms)))) {
        return Err(refusal(&problem.message).hint(format!("try again after {}", time_text(until_ms))));
    }
    let mut ops = Vec::new();
    let account =
        state.acme_account().filter(|account| account.problem.as_ref().is_some_and(|problem| problem.kind() != Kind::RateLimited));
    ops.extend(account.map(|account| Op::PutAcmeAccount(v1::AcmeAccount { problem: None, retry_at_ms: 0, ..account.clone() })));
    // A write would interrupt an order that is going well.
    if !view.ordering || stored.problem.is_some() {
        ops.push(Op::PutCertificate(v1::Certificate { renewal_requested: true, problem: None, retry_at_ms: 0, ..stored }));
    }
    Ok((!ops.is_empty()).then(|| Change::new(ops)))
}

pub(super) fn remove(state: &State, name: &str, now_ms: u64) -> Result<Change, Failure> {
    let view = Views::of(state, now_ms).inspect(name)?;
    let in_use = |by: String| Failure::new(FailureKind::FailedPrecondition, format!("certificate `{name}` is in use by {by}"));
    if let Some(service) = view.services.first() {
        let hint = format!("remove the service first, or run `rconctl service update --secret-rm {} {service}`", view.secret_name);
        return Err(in_use(format!("service `{service}`")).hint(hint));
    }
    if state.default_certificate().is_some_and(|default| default.name == name) {
        return Err(in_use("the proxy as its default".to_owned()).hint("run `rconctl swarm update --default-certificate ''` first"));
    }
    match state.certificate(name) {
        Some(stored) if view.route_hosts.is_empty() || stored.source() == CertificateSource::User => Ok(discard(stored, now_ms)),
        _ => {
            Err(in_use(format!("a route for {name}")).hint("remove the route first; `rconctl certificate renew` gets a new key and chain"))
        }
    }
}

/// Removes a certificate and its secret. What counts against the CA's limits stays, and is not shown.
pub(crate) fn discard(stored: &v1::Certificate, now_ms: u64) -> Change {
    let bare = v1::Certificate { name: stored.name.clone(), version: stored.version, ..v1::Certificate::default() };
    let history = v1::Certificate { attempts: stored.attempts.clone(), ..bare.clone() };
    let op = if schedule::has_history(&history, now_ms) { Op::PutCertificate(history) } else { Op::RemoveCertificate(bare) };
    Change::new([op].into_iter().chain(secret_id(stored).map(|id| Op::RemoveSecret(convert::id_bytes(id)))).collect())
}

/// Refuses to change or remove a certificate's secret as a secret.
pub(crate) fn require_ordinary(state: &State, id: SecretId) -> Result<(), Failure> {
    let Some((secret, certificate)) = state.secret(id).zip(state.certificate_of_secret(id)) else { return Ok(()) };
    let failure =
        Failure::new(FailureKind::FailedPrecondition, format!("secret `{}` holds certificate `{}`", secret.name, certificate.name));
    Err(failure.hint("change or remove it with `rconctl certificate`"))
}

pub(crate) fn secret_id(certificate: &v1::Certificate) -> Option<SecretId> {
    SecretId::from_slice(&certificate.issued.as_ref()?.secret_id).ok()
}

fn secret_name(state: &State, name: &str, id: SecretId) -> String {
    let usual = format!("{name}.pem");
    if secrets::check_name(SecretKind::Secret, &usual).is_ok() && state.secret_by_name(SecretKind::Secret, &usual).is_none() {
        return usual;
    }
    format!("{name:.SHORT_NAME$}-{:.10}.pem", id.to_string())
}
