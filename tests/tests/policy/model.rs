//! Random lists for nine services in three stacks, and what they allow. It uses none of the product's code.

use std::collections::BTreeSet;

use rand::prelude::*;

use super::probe::Transport;

pub const STACKS: [&str; 3] = ["shop", "blog", "shop2"];
/// The services of each stack.
pub const KEYS: [&str; 3] = ["web", "web2", "db"];
pub const SERVICES: usize = STACKS.len() * KEYS.len();

/// A port suffix of an entry, and which of the probed ports it covers for TCP and for UDP.
const SUFFIXES: [(&str, &[u16], &[u16]); 9] = [
    ("", &[7000, 7001], &[7000, 7001]),
    (":7000", &[7000], &[]),
    (":7001/tcp", &[7001], &[]),
    (":7001/udp", &[], &[7001]),
    (":7000-7001", &[7000, 7001], &[]),
    (":7001-7010", &[7001], &[]),
    (":6990-7000/udp", &[], &[7000]),
    (":1-65535/udp", &[], &[7000, 7001]),
    (":7000-7001/sctp", &[], &[]),
];

/// The name of a service, by its number.
pub fn name(service: usize) -> String {
    format!("{}_{}", STACKS[service / KEYS.len()], KEYS[service % KEYS.len()])
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Any,
    Stack(usize),
    Service(usize),
    /// A name that no service has.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    source: Source,
    /// An index into [`SUFFIXES`].
    suffix: usize,
}

impl Entry {
    fn random(random: &mut StdRng) -> Self {
        let source = match random.random_range(0..12) {
            0 => Source::Any,
            1 => Source::Unknown,
            2..=4 => Source::Stack(random.random_range(0..STACKS.len())),
            _ => Source::Service(random.random_range(0..SERVICES)),
        };
        Self { source, suffix: random.random_range(0..SUFFIXES.len()) }
    }

    fn text(&self) -> String {
        let source = match self.source {
            Source::Any => "*".to_owned(),
            Source::Stack(stack) => format!("stack:{}", STACKS[stack]),
            Source::Service(service) => name(service),
            Source::Unknown => "nobody".to_owned(),
        };
        source + SUFFIXES[self.suffix].0
    }

    fn matches(&self, client: Option<usize>, transport: Transport, port: u16) -> bool {
        let (_, tcp, udp) = SUFFIXES[self.suffix];
        let is_source = match self.source {
            Source::Any => true,
            Source::Stack(stack) => client.is_some_and(|service| service / KEYS.len() == stack),
            Source::Service(service) => client == Some(service),
            Source::Unknown => false,
        };
        is_source && (if transport == Transport::Tcp { tcp } else { udp }).contains(&port)
    }
}

/// The policy of one service.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    allow_from: Option<BTreeSet<Entry>>,
    /// It has the empty `allow_to`, which has no effect on overlays.
    is_confined: bool,
    is_audited: bool,
}

impl Policy {
    pub fn random(random: &mut StdRng) -> Self {
        let allow_from = random.random_bool(0.8).then(|| (0..random.random_range(0..6)).map(|_| Entry::random(random)).collect());
        Self { allow_from, is_confined: random.random_bool(0.3), is_audited: random.random_bool(0.15) }
    }

    /// Whether it admits a task of a service, or a standalone container (`None`), on a network with or without `policy=deny`.
    pub fn admits(&self, client: Option<usize>, denies_by_default: bool, transport: Transport, port: u16) -> bool {
        let is_listed = |entries: &BTreeSet<Entry>| entries.iter().any(|entry| entry.matches(client, transport, port));
        self.is_audited || self.allow_from.as_ref().map_or(!denies_by_default, is_listed)
    }

    pub fn reaches_outside(&self) -> bool {
        self.is_audited || !self.is_confined
    }

    /// The flags of `service update` that turn `old` into this.
    pub fn flags_from(&self, old: &Self) -> String {
        let mut flags = vec![format!("--policy-mode {}", if self.is_audited { "audit" } else { "enforce" })];
        match (&old.allow_from, &self.allow_from) {
            (None, None) => {}
            (Some(_), None) => flags.push("--allow-from-clear".to_owned()),
            (None, Some(new)) if new.is_empty() => flags.push("--allow-from-add none".to_owned()),
            (old, Some(new)) => {
                let old = old.clone().unwrap_or_default();
                flags.extend(old.difference(new).map(|entry| format!("--allow-from-rm {}", entry.text())));
                flags.extend(new.difference(&old).map(|entry| format!("--allow-from-add {}", entry.text())));
            }
        }
        if old.is_confined != self.is_confined {
            flags.push(if self.is_confined { "--allow-to-add none" } else { "--allow-to-clear" }.to_owned());
        }
        flags.join(" ")
    }
}
