//! Refuses containers whose allow lists would not be enforced: at creation, at each start, and when they join a network.

use std::collections::BTreeSet;

use rcon_proto::{
    policy_support::{self, PolicyNeeds},
    v1,
};
use rcon_types::{
    ContainerId, Failure, FailureKind,
    policy::{Client, Source},
};

use super::{Guest, Networking};
use crate::{
    attachments::{NetworkMode, Notes, Reach, Requested},
    stored_policy::StoredPolicy,
};

/// The most names in a warning.
const NAMED_IN_WARNING: usize = 3;

impl Networking {
    /// Checks the lists of a new standalone container, whose networks have passed [`Networking::check`].
    ///
    /// # Errors
    /// When it would be on anything but overlays, or this host cannot enforce its lists.
    pub fn check_new_policy(&self, notes: &Notes) -> Result<(), Failure> {
        let Some(policy) = lists_of(notes) else { return Ok(()) };
        if notes.mode == NetworkMode::Own && notes.networks.is_empty() {
            return Err(not_an_overlay("none"));
        }
        check(Some(&policy), notes, &self.policy_support.current())
    }

    /// Checks the lists of a container that is about to start. Those of a task are its template's, which may have changed since it was created.
    ///
    /// # Errors
    /// As [`Networking::check_new_policy`].
    pub fn check_policy(&self, container: ContainerId, notes: &Notes) -> Result<(), Failure> {
        let Some(task) = container.task() else {
            return check(lists_of(notes).as_ref(), notes, &self.policy_support.current());
        };
        let set = self.ledger.current();
        let assigned = set.tasks.iter().find(|assigned| assigned.id[..] == task.to_bytes());
        let template = assigned.and_then(|task| set.templates.iter().find(|template| template.id == task.template_id));
        check(template.and_then(|template| template.policy.as_ref()), notes, &self.policy_support.current())
    }

    /// Checks one more network for a container, once its reach is decided.
    ///
    /// # Errors
    /// When the container has lists, and the network is no overlay: it would be a way around them.
    pub fn check_policy_on(notes: &Notes, network: &Requested) -> Result<(), Failure> {
        if lists_of(notes).is_some() { require_overlay(network) } else { Ok(()) }
    }

    /// What the `allow_from` of a standalone container that has joined its networks does not do.
    pub(super) fn policy_warnings(&self, guest: Guest<'_>, publishes: bool) -> Vec<String> {
        let Some(rules) = guest.policy.and_then(|policy| policy.lists().policy().allow_from.as_ref()) else { return Vec::new() };
        let (set, attached) = (self.ledger.current(), self.attachments.get(&guest.id).map(|held| held.attached).unwrap_or_default());
        let is_near = |address: &&v1::ServiceAddress| attached.iter().any(|on| address.network_id[..] == on.network_id.to_bytes());
        let near: Vec<Client<'_>> = set
            .service_addresses
            .iter()
            .filter(is_near)
            .map(|address| Client { service: Some(&address.name), stack: Some(&address.stack) })
            .collect();
        let unmatched = rules.iter().filter(|rule| !near.iter().any(|client| rule.source.matches(*client)));
        let names: BTreeSet<String> = unmatched
            .filter_map(|rule| match &rule.source {
                Source::Any => None,
                Source::Service(name) => Some(format!("`{name}`")),
                Source::Stack(name) => Some(format!("`stack:{name}`")),
            })
            .collect();
        let mut warnings = Vec::new();
        if !names.is_empty() {
            let more = if names.len() > NAMED_IN_WARNING { " and others" } else { "" };
            let names = names.into_iter().take(NAMED_IN_WARNING).collect::<Vec<_>>().join(", ");
            warnings.push(format!("--allow-from: no service on its networks matches {names}{more}; standalone containers match only `*`"));
        }
        if publishes {
            warnings.push("--allow-from: a published port is open to all, also to containers that the list excludes".to_owned());
        }
        warnings
    }
}

/// A mode alone restricts no network: it only says how `policy=deny` applies to the container.
fn lists_of(notes: &Notes) -> Option<v1::NetworkPolicy> {
    notes.policy.as_ref().map(StoredPolicy::to_wire).filter(policy_support::has_lists)
}

fn check(policy: Option<&v1::NetworkPolicy>, notes: &Notes, support: &v1::PolicySupport) -> Result<(), Failure> {
    if !policy.is_some_and(policy_support::has_lists) {
        return Ok(());
    }
    match notes.mode {
        NetworkMode::Own => notes.networks.iter().try_for_each(require_overlay)?,
        NetworkMode::Host => return Err(not_an_overlay("host")),
        NetworkMode::Container(_) => {
            let message = "a container that shares another container's network cannot have allow lists";
            return Err(
                Failure::new(FailureKind::InvalidArgument, message).hint("those of the container that owns the network hold for both")
            );
        }
    }
    if PolicyNeeds::of(policy, false).are_met_by(Some(support)) {
        return Ok(());
    }
    let message = format!("this host cannot enforce the container's allow lists: {}", support.reason);
    Err(Failure::new(FailureKind::FailedPrecondition, message)
        .hint("run it on another node, or give the kernel what it lacks and restart rcond"))
}

fn require_overlay(network: &Requested) -> Result<(), Failure> {
    if network.reach == Some(Reach::Cluster) { Ok(()) } else { Err(not_an_overlay(&network.network)) }
}

fn not_an_overlay(network: &str) -> Failure {
    let message = format!("a container with allow lists cannot be on network `{network}`: they are enforced only on overlay networks");
    Failure::new(FailureKind::InvalidArgument, message)
        .hint("use only overlays; `rconctl network create --driver overlay --attachable NAME` creates one")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_need_a_namespace_of_their_own_only_overlays_and_a_kernel_that_enforces_them() {
        let policy = v1::NetworkPolicy { allow_from: Some(v1::AllowList::default()), ..Default::default() };
        let all = v1::PolicySupport { allow_from: true, allow_to: true, reason: String::new() };
        let network = |name: &str, reach| Requested { network: name.to_owned(), reach: Some(reach), ..Requested::default() };
        let on_overlay = Notes { networks: vec![network("app", Reach::Cluster)], ..Notes::default() };
        assert_eq!(check(Some(&policy), &on_overlay, &all), Ok(()));
        let refused = [
            (Notes { networks: vec![network("app", Reach::Cluster), network("lan", Reach::Host)], ..Notes::default() }, "`lan`"),
            (Notes { mode: NetworkMode::Host, ..Notes::default() }, "`host`"),
            (Notes { mode: NetworkMode::Container(ContainerId::from_bytes([7; 32])), ..Notes::default() }, "another container's"),
        ];
        for (notes, part) in refused {
            assert!(check(Some(&policy), &notes, &all).unwrap_err().message.contains(part), "{part}");
            assert_eq!(check(None, &notes, &v1::PolicySupport::default()), Ok(()));
        }
        let partial = v1::PolicySupport { allow_from: false, reason: "no br_netfilter".to_owned(), ..all };
        assert!(check(Some(&policy), &on_overlay, &partial).unwrap_err().message.contains("no br_netfilter"));
    }
}
