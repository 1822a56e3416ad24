//! What network policy adds to a verdict: the list that denies a path, and the entry that allows it. Pure.

use std::{collections::BTreeSet, net::IpAddr};

use rcon_compat::denial::{
    Flow, List, Party, list_name,
    script::{command, reason, recreation},
    suggest::{Widening, entries},
};
use rcon_proto::{
    policy,
    v1::{self, check::Outcome},
};
use rcon_types::{
    Protocol,
    policy::{Mode, Policy, Ports},
};

/// Port ranges that a verdict names.
const SHOWN_PORTS: usize = 8;

/// What the user wants to know of two containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// Whether the first can connect to the second.
    Connection,
    /// Whether the network between their nodes works. The doctor chose the containers, so their lists are no fault.
    Path,
}

/// A list that does not allow everything between two parties.
#[derive(Debug, Clone)]
pub struct Restriction {
    /// What it allows; empty: nothing.
    pub ports: Vec<Ports>,
    /// The two parties and the list, without a port.
    flow: Flow,
    /// Flows that it was seen to deny, and still does.
    denied: Vec<Flow>,
    /// Whether the list is the empty one that `policy=deny` implies.
    is_default: bool,
}

impl Restriction {
    /// How a container's `allow_from` restricts the other container of the facts.
    pub fn inbound(facts: &v1::PolicyFacts) -> Option<Self> {
        let mut lists = lists(facts);
        let is_default = lists.allow_from.is_none();
        if facts.denies_by_default {
            lists.allow_from.get_or_insert_default();
        }
        let (source, destination) = (Party::from_wire(facts.other.as_ref()?)?, Party::from_wire(facts.subject.as_ref()?)?);
        let rules = lists.allow_from.as_ref()?.iter().filter(|rule| rule.source.matches(source.client()));
        let ports = rules.map(|rule| rule.ports).collect::<Option<Vec<Ports>>>()?;
        let denied = facts.denials.iter().filter_map(Flow::from_wire).filter(|flow| !flow.is_allowed_by(&lists)).collect();
        let flow = Flow { list: List::AllowFrom, source, destination, protocol: 0, port: 0, mode: lists.mode };
        Some(Self { ports, flow, denied, is_default })
    }

    /// How a container's `allow_to` restricts an address. `None` also if it allows the TCP port that was asked for.
    pub fn outbound(facts: &v1::PolicyFacts, address: IpAddr, port: Option<u16>) -> Option<Self> {
        let lists = lists(facts);
        if lists.allows_to(address, port.map(|port| (Protocol::Tcp, port))) {
            return None;
        }
        let rules = lists.allow_to.iter().flatten().filter(|rule| rule.destination.contains(address));
        let (source, destination) = (Party::from_wire(facts.subject.as_ref()?)?, Party::Address(address));
        let flow = Flow { list: List::AllowTo, source, destination, protocol: 0, port: 0, mode: lists.mode };
        let denied = port.map(|port| Flow { protocol: Protocol::Tcp.number(), port, ..flow.clone() }).into_iter().collect();
        Some(Self { ports: rules.filter_map(|rule| rule.ports).collect(), flow, denied, is_default: false })
    }

    /// What the list does, as a clause.
    pub fn text(&self) -> String {
        let (owner, Flow { list, source, destination, mode, .. }) = (self.flow.owner(), &self.flow);
        let other = if *list == List::AllowFrom { source } else { destination };
        let (key, kind) = (list_name(*list), owner.kind());
        let mut text = if self.is_default {
            format!("{kind} `{owner}` has no {key}, and the network has the option policy=deny")
        } else if self.ports.is_empty() {
            format!("{key} of {kind} `{owner}` has no entry for `{other}`")
        } else {
            format!("{key} of {kind} `{owner}` allows `{other}` only port {}", shown(self.ports.iter().map(Ports::to_string).collect()))
        };
        if !self.ports.is_empty() && !self.denied.is_empty() {
            text += &format!(", not {}", shown(self.denied.iter().map(Flow::port_text).collect()));
        }
        if *mode == Mode::Audit {
            text += " (audit mode: the rest is counted, and passes)";
        }
        text
    }

    /// How to allow the flows that were denied; if there are none and the list allows nothing, how to allow everything.
    pub fn remedy(&self) -> String {
        let is_guess = self.denied.is_empty();
        if is_guess && !self.ports.is_empty() {
            return String::new();
        }
        let entries = entries(if is_guess { std::slice::from_ref(&self.flow) } else { self.denied.as_slice() });
        let (texts, owner) = (entries.iter().map(|entry| entry.text.as_str()), self.flow.owner());
        let mut parts = vec![match owner {
            Party::Service { name, .. } => format!("run `{}` on a manager", command(name, self.flow.list, texts)),
            _ => recreation(&owner.to_string(), self.flow.list, texts),
        }];
        let widenings: BTreeSet<Widening> = entries.iter().flat_map(|entry| entry.widenings.iter().copied()).collect();
        parts.extend(widenings.into_iter().map(|widening| match widening {
            Widening::AllProtocols if is_guess => "that opens every port, so add :PORT to the entry if one is enough".to_owned(),
            widening => reason(widening),
        }));
        if self.is_default {
            parts.push("the new list also applies on its other networks".to_owned());
        }
        if matches!(owner, Party::Service { stack, .. } if !stack.is_empty()) {
            parts.push("add the entry to the stack's Compose file too".to_owned());
        }
        parts.join("; ")
    }

    /// The verdict on a path to the outside that was not probed, as the probe would be a denial.
    pub fn unprobed_way_out(&self, container: &str, node: &str, to: &str) -> v1::ExaminedPair {
        let (text, mut hint) = (self.text(), self.remedy());
        let (code, outcome, verdict) = if self.flow.mode == Mode::Enforce && !hint.is_empty() {
            ("denied", Outcome::Bad, format!("`{container}` may not connect to {to}: {text}"))
        } else {
            ("unprobed", Outcome::Skipped, format!("whether `{container}` reaches {to} is unknown: {text}"))
        };
        if hint.is_empty() {
            hint = "a ping is not allowed, so give a TCP port that is, and on which it listens: ADDRESS:PORT".to_owned();
        }
        let (from, checks) = (format!("{container} on {node}"), vec![check(outcome, text)]);
        v1::ExaminedPair { from, to: to.to_owned(), checks, code: code.to_owned(), verdict, hint, ..Default::default() }
    }
}

/// Adds the lists of both containers to the verdict on their path. The probes passed whatever the lists say.
pub fn amend(pair: &mut v1::ExaminedPair, names: [&str; 2], facts: [Option<&v1::PolicyFacts>; 2], question: Question) {
    let [back, there] = facts.map(|facts| facts.and_then(Restriction::inbound));
    if back.is_none() && there.is_none() {
        return;
    }
    let ([from, to], network) = (names, pair.network.clone());
    let there_text = there.as_ref().map(Restriction::text);
    let is_denied =
        question == Question::Connection && there.as_ref().is_some_and(|list| list.ports.is_empty() && list.flow.mode == Mode::Enforce);
    let own = there_text.clone().map(|text| check(if is_denied { Outcome::Bad } else { Outcome::Ok }, text));
    let reverse = back.map(|list| check(Outcome::Ok, format!("replies pass; in the other direction, {}", list.text())));
    let at = pair.checks.iter().position(|check| check.what == "policy").map_or(0, |at| at + 1);
    pair.checks.splice(at..at, own.into_iter().chain(reverse));
    if !is_denied && pair.code != "ok" {
        return;
    }
    pair.verdict = match (question, there_text) {
        (Question::Path, _) => {
            format!("network `{network}` carries probes between `{from}` and `{to}`; their allow lists restrict the rest")
        }
        (Question::Connection, None) => format!("`{from}` reaches `{to}` on network `{network}`"),
        (Question::Connection, Some(text)) if is_denied => format!("`{from}` may not connect to `{to}`: {text}"),
        (Question::Connection, Some(text)) => format!("`{from}` reaches `{to}` on network `{network}`, but {text}"),
    };
    if is_denied {
        pair.code = "denied".to_owned();
    }
    if let Some(list) = there.filter(|_| question == Question::Connection) {
        pair.hint = list.remedy();
    }
}

fn lists(facts: &v1::PolicyFacts) -> Policy {
    facts.policy.as_ref().map(policy::read).unwrap_or_default()
}

fn check(outcome: Outcome, detail: String) -> v1::Check {
    v1::Check { what: "policy".to_owned(), outcome: outcome.into(), detail }
}

fn shown(mut ports: Vec<String>) -> String {
    ports.dedup();
    let more = if ports.len() > SHOWN_PORTS { " and more" } else { "" };
    ports.truncate(SHOWN_PORTS);
    ports.join(", ") + more
}

#[cfg(test)]
mod tests {
    use rcon_compat::denial::Count;
    use rcon_types::policy::parse_list;

    use super::*;

    fn service(name: &str) -> Party {
        Party::Service { name: name.to_owned(), stack: String::new() }
    }

    /// The facts of `db` as `web` connects to it; an empty text is an absent list.
    fn facts(allow_from: &str, allow_to: &str, mode: Mode, denied_ports: &[u16]) -> v1::PolicyFacts {
        let lists = Policy { allow_from: parse_list([allow_from]).ok(), allow_to: parse_list([allow_to]).ok(), mode };
        let flow = |port| Flow { list: List::AllowFrom, source: service("web"), destination: service("db"), protocol: 6, port, mode };
        v1::PolicyFacts {
            policy: policy::write(&lists),
            denies_by_default: false,
            subject: Some(service("db").to_wire()),
            other: Some(service("web").to_wire()),
            denials: denied_ports.iter().map(|port| flow(*port).to_wire(Count::default())).collect(),
        }
    }

    /// The code, and the command in the hint.
    fn outcome(pair: &v1::ExaminedPair) -> String {
        format!("{} {}", pair.code, pair.hint.split('`').nth(1).unwrap_or_default()).replace("rconctl service update ", "")
    }

    fn amended(facts: &v1::PolicyFacts, question: Question) -> String {
        let mut pair = v1::ExaminedPair { code: "ok".to_owned(), ..Default::default() };
        amend(&mut pair, ["web.1", "db.1"], [None, Some(facts)], question);
        outcome(&pair)
    }

    #[test]
    fn only_a_connection_that_no_entry_allows_is_a_fault() {
        for (allow_from, mode, denied, expected) in [
            ("", Mode::Enforce, &[][..], "ok "),
            ("web", Mode::Enforce, &[80][..], "ok "),
            ("web:5432", Mode::Enforce, &[5432][..], "ok "),
            ("web:5432", Mode::Enforce, &[80][..], "ok --allow-from-add web:80 db"),
            ("api", Mode::Enforce, &[][..], "denied --allow-from-add web db"),
            ("none", Mode::Enforce, &[5432][..], "denied --allow-from-add web:5432 db"),
            ("none", Mode::Audit, &[5432][..], "ok --allow-from-add web:5432 db"),
        ] {
            let facts = facts(allow_from, "", mode, denied);
            assert_eq!(amended(&facts, Question::Connection), expected, "{allow_from}");
            assert_eq!(amended(&facts, Question::Path), "ok ", "{allow_from}");
        }
        let by_default = v1::PolicyFacts { denies_by_default: true, ..facts("", "", Mode::Enforce, &[]) };
        assert_eq!(amended(&by_default, Question::Connection), "denied --allow-from-add web db");
    }

    #[test]
    fn a_way_out_is_denied_only_if_the_list_lacks_what_was_asked_for() {
        let facts = facts("", "internet:443", Mode::Enforce, &[]);
        let judged = |address: &str, port| {
            Restriction::outbound(&facts, address.parse().unwrap(), port).map(|list| outcome(&list.unprobed_way_out("db.1", "h1", address)))
        };
        assert_eq!(judged("198.51.100.7", Some(443)), None);
        assert_eq!(judged("198.51.100.7", None).unwrap(), "unprobed ");
        assert_eq!(judged("2001:db8::7", Some(25)).unwrap(), "denied --allow-to-add '[2001:db8::7]:25' db");
        assert_eq!(judged("10.1.1.1", None).unwrap(), "denied --allow-to-add 10.1.1.1 db");
    }
}
