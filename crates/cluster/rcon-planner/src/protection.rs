//! An allow list, the `allow` and `auth` of a route, and an internal, encrypted or denying network end only by a change that names them.
//!
//! [`check`] compares two states. It refuses only what is new, since a service may tell its hosts apart by itself. A change without a
//! client cannot be refused, so [`keep`] carries the protection over.

mod exposure;
mod keep;
mod service;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use rcon_proto::{
    policy::labels::{UNPROTECT, newly_unprotected},
    routes::parse_key,
    v1::{self, ServiceChange},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, ServiceId};

use self::exposure::{Table, exposures, overlap};
pub use self::keep::{heirs, keep, keep_networks};
use crate::sidecars::network_owner;

/// The most names in the hint of one refusal.
const MAX_NAMED: usize = 20;

/// A protection that a change ends.
struct Loss<'a> {
    /// The changed service that causes it.
    service: &'a str,
    /// The value of `--unprotect` that allows it.
    name: String,
    flag: &'static str,
    message: String,
    /// How to keep the protection.
    remedy: String,
}

/// Refuses a change that ends a protection which neither `unprotect` nor a new value of the label `rcon.unprotect` names. `changed`
/// has the names of the created, updated and removed services.
///
/// # Errors
/// The first such protection, with the name of the service that ends it. The hint has the flags for all of them.
pub fn check(before: &State, after: &State, changed: &[&str], unprotect: &[String]) -> Result<(), (String, Failure)> {
    let mut named: Vec<&str> = unprotect.iter().map(String::as_str).collect();
    let (mut losses, mut rerouted) = (Vec::<Loss<'_>>::new(), BTreeSet::<&str>::new());
    let is_restored = |name: &str| {
        after
            .service_named(name)
            .is_some_and(|service| matches!(service.change(), ServiceChange::Rollback | ServiceChange::AutomaticRollback))
    };
    for &name in changed {
        let [old, new] = [before, after].map(|state| state.service_named(name)?.spec.as_ref());
        // The label of a restored specification was meant for an earlier change.
        if let Some(new) = new.filter(|_| !is_restored(name)) {
            named.extend(newly_unprotected(old.map(|old| &old.labels), &new.labels));
        }
        // A sidecar has the protection of its primary, which answers for its own changes.
        if let Some((old, new)) = old.zip(new).filter(|(old, new)| network_primary(old).is_none() || old.networks() != new.networks()) {
            let (old, new) = (network_owner(before, old), network_owner(after, new));
            losses.extend(service::lifted_lists(name, old, new));
            losses.extend(service::left_networks(name, (before, old), (after, new)));
        }
        if routes(old) != routes(new) {
            rerouted.insert(name);
        }
    }
    if let Some(&first) = rerouted.first() {
        for exposure in exposures(&Table::of(before), &Table::of(after), is_restored) {
            let cause = [exposure.open.service, exposure.protected.service].into_iter().find(|name| rerouted.contains(name));
            losses.push(exposure.loss(cause.unwrap_or(first)));
        }
    }
    let named: BTreeSet<String> = named.into_iter().flat_map(|name| [name.to_owned(), normal_name(name)]).collect();
    losses.retain(|loss| !named.contains(&loss.name));
    losses.first().map_or(Ok(()), |first| Err((first.service.to_owned(), refusal(first, &losses))))
}

/// Whether [`check`] could refuse this change of one service. If not, the state after it need not be computed.
#[must_use]
pub fn is_involved(old: Option<&v1::ServiceSpec>, new: Option<&v1::ServiceSpec>) -> bool {
    routes(old) != routes(new) || old.zip(new).is_some_and(|(old, new)| old.policy != new.policy || old.networks() != new.networks())
}

/// The services whose routes the outcome of [`check`] depends on, for a change of one service in `state`.
#[must_use]
pub fn neighbours(state: &State, old: Option<&v1::ServiceSpec>, new: Option<&v1::ServiceSpec>) -> BTreeSet<ServiceId> {
    if routes(old) == routes(new) {
        return BTreeSet::new();
    }
    let meets = |other: &v1::Route| {
        routes(old).iter().chain(routes(new)).any(|own| (own.is_protected() || other.is_protected()) && overlap(own, other).is_some())
    };
    state.routes().filter(|(_, route)| meets(route)).map(|(id, _)| id).collect()
}

fn network_primary(spec: &v1::ServiceSpec) -> Option<&str> {
    spec.task.as_ref()?.network_primary()
}

fn routes(spec: Option<&v1::ServiceSpec>) -> &[v1::Route] {
    spec.map_or(&[], |spec| &spec.routes)
}

/// A host and path as routes have them. Empty for any other name.
fn normal_name(name: &str) -> String {
    parse_key(name).map(|(host, path)| v1::Route { host, path, ..Default::default() }.location()).unwrap_or_default()
}

fn refusal(first: &Loss<'_>, all: &[Loss<'_>]) -> Failure {
    let names: BTreeSet<&str> = all.iter().map(|loss| loss.name.as_str()).collect();
    let others = if names.len() > 1 { format!(" (and {} more)", names.len() - 1) } else { String::new() };
    let names: Vec<&str> = names.into_iter().take(MAX_NAMED).collect();
    let flags: Vec<String> = names.iter().map(|name| format!("--unprotect {}", shell_word(name))).collect();
    let (remedy, flags, label) = (&first.remedy, flags.join(" "), names.join(","));
    let hint = format!(
        "{remedy}; to end the protection, pass `{flags}`, or add the service label `{UNPROTECT}={label}`, which counts only in the \
         change that adds it"
    );
    Failure::new(FailureKind::FailedPrecondition, format!("{}{others}", first.message)).hint(hint).field(first.flag)
}

fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/-._".contains(c));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}
