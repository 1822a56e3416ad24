//! The protection that belongs to a whole service: its allow lists, and its internal, encrypted and denying networks.

use rcon_proto::{policy::denies_by_default, policy_support::PolicyNeeds, v1};
use rcon_state::State;
use rcon_types::NetworkId;

use super::Loss;

/// The enforced lists that a change drops, or only audits from now on.
pub(super) fn lifted_lists<'a>(name: &'a str, old: &v1::ServiceSpec, new: &v1::ServiceSpec) -> Option<Loss<'a>> {
    let [was, is] = [old, new].map(|spec| PolicyNeeds::of(spec.policy.as_ref().filter(|policy| is_enforced(policy)), false));
    let (lists, flag) = match (was.allow_from && !is.allow_from, was.allow_to && !is.allow_to) {
        (true, true) => ("`allow_from` and `allow_to`", "--allow-from"),
        (true, false) => ("`allow_from`", "--allow-from"),
        (false, true) => ("`allow_to`", "--allow-to"),
        (false, false) => return None,
    };
    let message = format!("service `{name}` would stop enforcing {lists}");
    let remedy = format!("keep the lists and `policy_mode: enforce`, as `rconctl service inspect {name}` shows them");
    Some(Loss { service: name, name: name.to_owned(), flag, message, remedy })
}

pub(super) fn is_enforced(policy: &v1::NetworkPolicy) -> bool {
    policy.mode() != v1::PolicyMode::Audit
}

/// A change that gives a service with only internal networks a way out, moves it from an encrypted network to a plain one, or ends the
/// effect of `policy=deny` on it.
pub(super) fn left_networks<'a>(
    name: &'a str,
    (before, old): (&State, &v1::ServiceSpec),
    (after, new): (&State, &v1::ServiceSpec),
) -> Option<Loss<'a>> {
    let loss = |message: String, remedy: &str| Loss {
        service: name,
        name: name.to_owned(),
        flag: "--network",
        message,
        remedy: remedy.to_owned(),
    };
    if is_internal(before, old) && !is_internal(after, new) && !is_on(new, "none") {
        let message = format!("service `{name}` has only internal networks, and would get one that is not internal");
        return Some(loss(message, "attach it only to internal networks"));
    }
    if let Some(loss) = lifted_denial(name, (before, old), (after, new)) {
        return Some(loss);
    }
    let (_, left) = overlays(before, old).find(|(id, network)| network.encrypted && !is_on(new, id))?;
    // A plain network that it already has takes over the traffic if no encrypted one is left.
    let keeps_one = overlays(after, new).any(|(_, network)| network.encrypted);
    let plain = overlays(after, new).find(|(id, network)| !network.encrypted && !(keeps_one && is_on(old, id)));
    let plain = plain.map(|(_, network)| network.name.as_str()).or(is_on(new, "host").then_some("host"))?;
    let message = format!("service `{name}` would move from the encrypted network `{}` to the plain network `{plain}`", left.name);
    Some(loss(message, "attach it to an encrypted network instead"))
}

/// A change to audit mode on a network with `policy=deny`, or a move from one to an open network without an enforced `allow_from`.
fn lifted_denial<'a>(
    name: &'a str,
    (before, old): (&State, &v1::ServiceSpec),
    (after, new): (&State, &v1::ServiceSpec),
) -> Option<Loss<'a>> {
    let loss = |network: &v1::NetworkSpec, flag: &'static str, remedy: &str| {
        let message = format!("service `{name}` would no longer be protected by `policy=deny` of network `{}`", network.name);
        Loss { service: name, name: name.to_owned(), flag, message, remedy: remedy.to_owned() }
    };
    let is_audited = !new.policy.as_ref().is_none_or(is_enforced);
    let is_closed = |id: &str| id == "none" || is_on(old, id) || denying(after, new).any(|(closed, _)| closed == id);
    // Without a network, tasks are on the bridge.
    let is_opened = new.networks().is_empty() || !new.networks().iter().all(|attachment| is_closed(&attachment.network));
    let has_list = !is_audited && new.policy.as_ref().is_some_and(|policy| policy.allow_from.is_some());
    denying(before, old).find_map(|(id, network)| {
        if is_on(new, id) {
            is_audited.then(|| loss(network, "--policy-mode", "keep `policy_mode: enforce`"))
        } else {
            (is_opened && !has_list).then(|| loss(network, "--network", "give it an enforced `allow_from`, or a network with that option"))
        }
    })
}

/// The overlays on which `policy=deny` is enforced for a specification.
pub(super) fn denying<'a>(state: &'a State, spec: &'a v1::ServiceSpec) -> impl Iterator<Item = (&'a str, &'a v1::NetworkSpec)> {
    overlays(state, spec).filter(move |(_, network)| denies_by_default(network) && spec.policy.as_ref().is_none_or(is_enforced))
}

/// The overlays of a specification, with their ids.
fn overlays<'a>(state: &'a State, spec: &'a v1::ServiceSpec) -> impl Iterator<Item = (&'a str, &'a v1::NetworkSpec)> {
    let ids = spec.networks().iter().map(|attachment| attachment.network.as_str());
    ids.filter_map(move |id| Some((id, state.network(id.parse::<NetworkId>().ok()?)?.spec.as_ref()?)))
}

fn is_internal(state: &State, spec: &v1::ServiceSpec) -> bool {
    let count = overlays(state, spec).filter(|(_, network)| network.internal).count();
    count > 0 && count == spec.networks().len()
}

fn is_on(spec: &v1::ServiceSpec, network: &str) -> bool {
    spec.networks().iter().any(|attachment| attachment.network == network)
}
