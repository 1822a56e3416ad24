//! Why two nodes have no path, in the words that managers, nodes and clients share. Pure.

use std::{collections::BTreeMap, net::IpAddr};

use crate::v1::{self, missing_path::Cause, peer_path::Kind};

/// The most missing paths in one answer.
pub const MAX_MISSING: usize = 256;
/// The pairs that one message names.
const NAMED_PAIRS: usize = 4;

/// Whether neither of two nodes can call the other. Each argument is the public address of a node that is behind NAT.
#[must_use]
pub fn are_behind_different_nats(a: Option<IpAddr>, b: Option<IpAddr>) -> bool {
    a.zip(b).is_some_and(|(a, b)| a != b)
}

impl v1::PeerPath {
    /// `direct`, `relay h1 (udp)`, `idle` or `none`; `-` if it is not known.
    #[must_use]
    pub fn label(&self) -> String {
        match self.kind() {
            Kind::Direct => "direct".to_owned(),
            Kind::Relay => format!("relay {} ({})", self.relay, self.transport),
            Kind::Idle => "idle".to_owned(),
            Kind::None => "none".to_owned(),
            Kind::Unspecified => "-".to_owned(),
        }
    }
}

impl v1::MissingPath {
    /// A cause without its pair; [`Self::between`] adds that.
    pub fn new(cause: Cause, reason: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { cause: cause.into(), reason: reason.into(), hint: hint.into(), ..Self::default() }
    }

    /// The same for two nodes.
    #[must_use]
    pub fn between(self, from: &str, to: &str) -> Self {
        Self { from: from.to_owned(), to: to.to_owned(), ..self }
    }

    /// For a plain overlay that spans two nodes with NAT or a relay between them.
    #[must_use]
    pub fn on_plain_overlay(network: &str) -> Self {
        let reason = format!("network `{network}` is not encrypted, and plain overlays cannot cross NAT and are never relayed");
        let hint = format!("`rconctl network encrypt {network}` encrypts it while its containers run");
        Self { networks: vec![network.to_owned()], ..Self::new(Cause::PlainOverlay, reason, hint) }
    }

    /// The two hostnames, sorted.
    #[must_use]
    pub fn pair(&self) -> [&str; 2] {
        let (from, to) = (self.from.as_str(), self.to.as_str());
        [from.min(to), from.max(to)]
    }
}

/// One entry for each pair's tunnel, with the most exact cause, and one for each plain overlay of a pair. At most [`MAX_MISSING`].
#[must_use]
pub fn merge(mut missing: Vec<v1::MissingPath>) -> Vec<v1::MissingPath> {
    let key = |path: &v1::MissingPath| {
        let plain = (path.cause() == Cause::PlainOverlay).then(|| path.networks.clone());
        (path.pair().map(str::to_owned), plain)
    };
    missing.sort_by_cached_key(|path| (key(path), path.cause));
    missing.dedup_by_key(|path| key(path));
    missing.truncate(MAX_MISSING);
    missing
}

/// One message for each reason, with the pairs that it applies to.
#[must_use]
pub fn summarize(missing: &[v1::MissingPath]) -> Vec<v1::Trouble> {
    let mut by_reason: BTreeMap<(i32, &str, &str), Vec<String>> = BTreeMap::new();
    for path in missing {
        by_reason.entry((path.cause, &path.reason, &path.hint)).or_default().push(path.pair().join(" and "));
    }
    let message = |((_, reason, hint), pairs): ((i32, &str, &str), Vec<String>)| {
        let named = pairs[..pairs.len().min(NAMED_PAIRS)].join(", ");
        let more = if pairs.len() > NAMED_PAIRS { format!(" (and {} more)", pairs.len() - NAMED_PAIRS) } else { String::new() };
        v1::Trouble { text: format!("no path between nodes {named}{more}: {reason}"), hint: hint.to_owned() }
    };
    by_reason.into_iter().map(message).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_reported_once_with_the_more_exact_of_two_causes() {
        let missing = merge(vec![
            v1::MissingPath::new(Cause::PeerSilent, "silent", "").between("h2", "h3"),
            v1::MissingPath::on_plain_overlay("a").between("h2", "h3"),
            v1::MissingPath::new(Cause::RelayUnreachable, "closed", "").between("h3", "h2"),
            v1::MissingPath::on_plain_overlay("a").between("h3", "h2"),
            v1::MissingPath::on_plain_overlay("b").between("h3", "h2"),
        ]);
        let causes: Vec<Cause> = missing.iter().map(v1::MissingPath::cause).collect();
        assert_eq!(causes, [Cause::RelayUnreachable, Cause::PlainOverlay, Cause::PlainOverlay]);
    }

    #[test]
    fn pairs_with_one_reason_share_a_message_of_bounded_length() {
        let pair = |number| v1::MissingPath::new(Cause::NoRelay, "why", "fix").between(&format!("h{number}"), "h1");
        let texts = |missing: Vec<_>| summarize(&missing).into_iter().map(|trouble| trouble.text).collect::<Vec<_>>();
        assert_eq!(texts(vec![pair(2)]), ["no path between nodes h1 and h2: why"]);
        assert_eq!(
            texts((2..8).map(pair).collect()),
            ["no path between nodes h1 and h2, h1 and h3, h1 and h4, h1 and h5 (and 2 more): why"]
        );
    }
}
