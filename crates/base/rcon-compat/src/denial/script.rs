//! The output of `network denied --suggest`: a shell script whose commands allow the denied flows, and whose comments say the rest.

use std::collections::{BTreeMap, BTreeSet};

use rcon_rules::text::{printable, quoted, shell_word};
use rcon_types::policy::{ENTRIES_MAX, Policy, Source, SourceRule};

use super::{
    Flow, List, Party, list_name,
    suggest::{Entry, SEPARATE_ADDRESSES, SEPARATE_PORTS, Widening, entries},
};

/// The most entries that one run suggests for a list.
pub const SUGGESTED_MAX: usize = 64;

/// A service as the cluster has it now.
#[derive(Debug, Clone, Default)]
pub struct Deployed {
    /// Its lists.
    pub policy: Policy,
    /// Empty without a stack.
    pub stack: String,
    /// Whether one of its networks has the option `policy=deny`.
    pub is_on_denying_network: bool,
    /// Its other networks.
    pub open_networks: Vec<String>,
}

/// The services of the cluster, by name.
pub type Services = BTreeMap<String, Deployed>;

/// The script. It is empty if the lists allow all flows by now.
pub fn script<'a>(flows: impl IntoIterator<Item = &'a Flow>, services: &Services) -> String {
    let mut lists: BTreeMap<(Party, List), Vec<Flow>> = BTreeMap::new();
    for flow in flows {
        if let Some(denied) = still_denied(flow, services) {
            lists.entry((denied.owner().clone(), denied.list)).or_default().push(denied);
        }
    }
    let sections: Vec<String> = lists.iter().map(|((owner, list), flows)| section(owner, *list, flows, services).concat()).collect();
    sections.join("\n")
}

/// The command that adds entries to a service's list.
pub fn command<'a>(service: &str, list: List, entries: impl IntoIterator<Item = &'a str>) -> String {
    let entries: Vec<&str> = entries.into_iter().collect();
    format!("rconctl service update {}-add {} {}", flag(list), shell_word(&entries.join(",")), shell_word(service))
}

/// What to do for a standalone container, whose lists cannot be changed.
pub fn recreation<'a>(container: &str, list: List, entries: impl IntoIterator<Item = &'a str>) -> String {
    let entries: Vec<&str> = entries.into_iter().collect();
    format!("create container {container} again, and add {} to its {}", shell_word(&entries.join(",")), flag(list))
}

/// Why an entry is wider than the denials, as a clause.
pub fn reason(widening: Widening) -> String {
    match widening {
        Widening::AnyContainer => "only `*` matches a standalone container, and it admits every container on the network".to_owned(),
        Widening::AllProtocols => "only an entry without ports allows a protocol such as ICMP, and it opens every port".to_owned(),
        Widening::PortRange => format!("more than {SEPARATE_PORTS} ports are merged into a range; make sure that this was no port scan"),
        Widening::AddressRange => format!("more than {SEPARATE_ADDRESSES} addresses are merged into a range"),
    }
}

const fn flag(list: List) -> &'static str {
    match list {
        List::AllowFrom => "--allow-from",
        List::AllowTo => "--allow-to",
    }
}

/// The flow with its source's current stack; `None` if it is allowed by now, or a service at one end is gone.
fn still_denied(flow: &Flow, services: &Services) -> Option<Flow> {
    let mut flow = flow.clone();
    for party in [&mut flow.source, &mut flow.destination] {
        if let Party::Service { name, stack } = party {
            stack.clone_from(&services.get(name.as_str())?.stack);
        }
    }
    let Party::Service { name, .. } = flow.owner() else { return Some(flow) };
    let service = services.get(name)?;
    let accepts_nothing = flow.list == List::AllowFrom && service.policy.allow_from.is_none() && service.is_on_denying_network;
    (accepts_nothing || !flow.is_allowed_by(&service.policy)).then_some(flow)
}

/// The lines for one list.
fn section(owner: &Party, list: List, flows: &[Flow], services: &Services) -> Vec<String> {
    let key = list_name(list);
    let service = match owner {
        Party::Service { name, .. } => services.get(name),
        Party::Container { .. } => None,
        Party::Address(address) => return vec![comment(&format!("The owner of {address}, whose {key} denied packets, is not known."))],
    };
    let name = owner.to_string();
    let mut lines = vec![comment(&format!("{key} of {} {name}", owner.kind()))];
    let all = entries(flows);
    let room = ENTRIES_MAX.saturating_sub(service.map_or(0, |service| length(&service.policy, list)));
    let chosen: Vec<&Entry> = all.iter().take(room.min(SUGGESTED_MAX)).collect();
    let is_new_list = |service: &&Deployed| list == List::AllowFrom && service.policy.allow_from.is_none();
    if let Some(service) = service.filter(is_new_list).filter(|service| !service.open_networks.is_empty()) {
        let networks = service.open_networks.join(", ");
        lines
            .push(comment(&format!("Warning: this creates the list, which also applies on {networks}; add --policy-mode audit at first.")));
    }
    for group in chosen.chunk_by(|a, b| a.widenings == b.widenings) {
        lines.extend(group[0].widenings.iter().map(|widening| comment(&format!("Warning: {}.", reason(*widening)))));
        let texts = group.iter().map(|entry| entry.text.as_str());
        lines.push(match service {
            Some(_) => format!("{}\n", command(&name, list, texts)),
            None => comment(&format!("Its lists cannot be changed: {}", recreation(&name, list, texts))),
        });
    }
    if let Some(service) = service.filter(|service| !service.stack.is_empty() && !chosen.is_empty()) {
        let written: Vec<String> = chosen.iter().map(|entry| quoted(&in_compose(&entry.text, &service.stack, services))).collect();
        lines.push(comment(&format!(
            "The next deploy of stack {} undoes this, unless you add these entries to those in its Compose file:",
            service.stack
        )));
        lines.push(comment(&format!("  services.{}.deploy.x-rcon.{key}: [{}]", compose_key(&name, &service.stack), written.join(", "))));
    }
    if chosen.len() < all.len() {
        let remedy =
            if room <= SUGGESTED_MAX { format!("a list has at most {ENTRIES_MAX}") } else { "apply these, and ask again".to_owned() };
        lines.push(comment(&format!("{} more entries are left out: {remedy}.", all.len() - chosen.len())));
    }
    let unknown: BTreeSet<&Party> = flows.iter().map(|flow| &flow.source).filter(|source| matches!(source, Party::Address(_))).collect();
    if let Some(first) = unknown.first() {
        lines.push(comment(&format!("No entry is suggested for sources whose owner is not known ({} such as {first}).", unknown.len())));
    }
    lines
}

fn length(policy: &Policy, list: List) -> usize {
    match list {
        List::AllowFrom => policy.allow_from.as_ref().map_or(0, BTreeSet::len),
        List::AllowTo => policy.allow_to.as_ref().map_or(0, BTreeSet::len),
    }
}

fn compose_key<'a>(service: &'a str, stack: &str) -> &'a str {
    service.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_')).unwrap_or(service)
}

/// In a Compose file, a bare name is a key of the same stack, and any other service is `service:NAME`.
fn in_compose(entry: &str, stack: &str, services: &Services) -> String {
    let Ok(SourceRule { source: Source::Service(name), ports }) = entry.parse::<SourceRule>() else { return entry.to_owned() };
    let (key, ports) = (compose_key(&name, stack), ports.map(|ports| format!(":{ports}")).unwrap_or_default());
    let is_of_stack = key != name && services.get(&name).is_some_and(|service| service.stack == stack);
    let is_keyword = Source::Service(key.to_owned()).to_string() != key;
    if is_of_stack && !is_keyword { format!("{key}{ports}") } else { format!("service:{name}{ports}") }
}

/// Names come from other nodes, so a line break in one must not end the comment.
fn comment(text: &str) -> String {
    format!("# {}\n", printable(text))
}
