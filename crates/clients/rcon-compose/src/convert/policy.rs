//! `allow_from`, `allow_to` and `policy_mode` under `deploy.x-rcon`, and the labels that stand for them.

use std::{collections::BTreeSet, fmt::Display, str::FromStr};

use rcon_proto::{
    policy::{self, labels},
    v1,
};
use rcon_types::{
    Failure,
    policy::{Source, SourceRule, parse_list},
};

use super::{Converter, field::Field};
use crate::node::Node;

/// Each key with its label.
const KEYS: [(&str, &str); 3] = [("allow_from", labels::ALLOW_FROM), ("allow_to", labels::ALLOW_TO), ("policy_mode", labels::MODE)];

impl<'a> Converter<'a> {
    pub(super) fn policy(&self, service: Field<'a>, spec: &mut v1::ServiceSpec) {
        let deploy = service.get("deploy");
        let extensions = deploy.get("x-rcon");
        [service, deploy, extensions].into_iter().for_each(|parent| refuse_misplaced(parent, extensions));
        for (key, label) in KEYS.into_iter().filter(|(key, label)| extensions.peek(key).is_some() && spec.labels.contains_key(*label)) {
            extensions.get(key).error(format!("the label `{label}` is the same setting"), "remove one of them");
        }
        if let Err(failure) = labels::take_of_service(spec) {
            let is_misplaced = service.get("labels").pairs().keys().any(|key| labels::is_reserved(key));
            (if is_misplaced { service } else { deploy }).get("labels").refuse(failure, "correct the label");
        }
        let mut lists = spec.policy.as_ref().map(policy::read).unwrap_or_default();
        lists.allow_from = list(extensions.get("allow_from"), |item, entry| self.source_rule(item, entry)).or(lists.allow_from);
        lists.allow_to = list(extensions.get("allow_to"), |_, entry| entry.parse()).or(lists.allow_to);
        lists.mode = extensions.get("policy_mode").parse("enforce or audit", |text| text.parse().ok()).unwrap_or(lists.mode);
        spec.policy = policy::write(&lists);
    }

    /// A bare name is a key of this stack, and `service:NAME` is a full name.
    fn source_rule(&self, item: Field<'a>, entry: &str) -> Result<SourceRule, Failure> {
        let mut rule: SourceRule = entry.parse()?;
        if let Source::Service(name) = &mut rule.source
            && !entry.starts_with("service:")
        {
            if self.root.get("services").peek(name).is_none() {
                let hint = format!("correct the name; for a service outside the stack, write its full name as service:{name}");
                item.warn(format!("the stack has no service `{name}`"), hint);
            }
            *name = self.scoped(name);
        }
        Ok(rule)
    }
}

/// Reports a bad entry on its own line, and a list that is too long on that of its key.
fn list<'a, R>(field: Field<'a>, parse: impl Fn(Field<'a>, &str) -> Result<R, Failure>) -> Option<BTreeSet<R>>
where
    R: FromStr<Err = Failure> + Ord + Display,
{
    field.node()?;
    let mut entries = Vec::new();
    for item in field.items() {
        for entry in item.text().unwrap_or_default().split(',').map(str::trim) {
            match parse(item, entry) {
                Ok(rule) => entries.push(rule.to_string()),
                Err(_) if entry == "none" => item.error("`none` is the empty list, so it cannot stand beside an entry", "remove it"),
                Err(failure) => item.refuse(failure, "correct the entry"),
            }
        }
    }
    parse_list(entries).map_err(|failure| field.refuse(failure, "correct the list")).ok()
}

/// Other extensions are never read, so a list in one would leave the service open. It may be there as an anchor for `deploy.x-rcon`.
fn refuse_misplaced(parent: Field<'_>, extensions: Field<'_>) {
    let is_unused = |key: &str| {
        let key = key.trim_start_matches("x-").replace('-', "_");
        KEYS.iter().any(|(known, _)| *known == key) && extensions.peek(&key).is_none()
    };
    for (key, value) in parent.node().into_iter().flat_map(Node::entries).filter(|(key, _)| key.starts_with("x-")) {
        let is_read = extensions.node().is_some_and(|read| std::ptr::eq(read, value));
        if !is_read && (is_unused(key) || value.entries().any(|(inner, _)| is_unused(inner))) {
            let hint = "write `allow_from`, `allow_to` and `policy_mode` under the service's `deploy.x-rcon`";
            parent.get(key).error("network policy has no effect here", hint);
        }
    }
}
