//! The verdicts on two parties that share no network, or only one without DNS names. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, FindResponse, check::Outcome};

use super::{
    party::{Pair, Party},
    remedy,
};

/// The verdict on two parties whose nodes answer, and whose containers share no network.
#[must_use]
pub fn no_common_network(found: &[FindResponse], a: &Party<'_>, b: &Party<'_>) -> v1::ExaminedPair {
    let mut pair = v1::ExaminedPair { from: a.name.to_owned(), to: b.name.to_owned(), ..Default::default() };
    let detail = format!("networks of `{}`: {}; of `{}`: {}", a.name, networks(found, a), b.name, networks(found, b));
    if a.is_node && b.is_node {
        pair.checks.push(v1::Check { what: "policy".into(), outcome: Outcome::Skipped.into(), detail });
        pair.code = "ok".into();
        pair.verdict = format!("nodes {} and {} answer, but their containers share no network, so no overlay was probed", a.name, b.name);
        return pair;
    }
    pair.checks.push(v1::Check { what: "policy".into(), outcome: Outcome::Bad.into(), detail });
    pair.code = "no-common-network".into();
    pair.verdict = format!("`{}` and `{}` do not reach each other: they share no network", a.name, b.name);
    pair.hint = match (a.seats.first(), b.seats.first()) {
        (Some(a), Some(b)) => remedy::share_network(found, *a, *b),
        _ => "give a container or a service in place of the node".to_owned(),
    };
    pair
}

/// Adds to a good verdict that the pair's network has no DNS names. It stays good: addresses work, and so may `--link` and `--add-host`.
pub fn note_missing_dns(found: &[FindResponse], pair: Pair<'_>, examined: &mut v1::ExaminedPair) {
    if examined.code == "ok" {
        examined.verdict += &format!(" by address, but it has no DNS names: `{}` does not resolve", pair.to.0.container.name);
        examined.hint = remedy::share_network(found, pair.from.0, pair.to.0);
    }
}

/// The verdict on a client that shares only the default bridge with a task of `service`.
#[must_use]
pub fn service_without_dns(found: &[FindResponse], pair: Pair<'_>, service: &str) -> v1::ExaminedPair {
    let client = &pair.from.0.container.name;
    let detail = "they share only the default bridge, which has no DNS names".to_owned();
    v1::ExaminedPair {
        from: client.clone(),
        to: format!("service {service}"),
        code: "name".into(),
        verdict: format!("`{client}` cannot resolve service `{service}`: {detail}"),
        hint: remedy::share_network(found, pair.from.0, pair.to.0),
        checks: vec![v1::Check { what: "name".into(), outcome: Outcome::Bad.into(), detail }],
        ..Default::default()
    }
}

/// A party's networks. Local networks of two nodes may have one name, so each is listed with its node.
fn networks(found: &[FindResponse], party: &Party<'_>) -> String {
    let mut nodes: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for seat in &party.seats {
        for place in &seat.container.places {
            let Some(endpoint) = &place.endpoint else { continue };
            nodes.entry(&endpoint.network).or_default().extend((place.driver != "overlay").then_some(found[seat.node].hostname.as_str()));
        }
    }
    let describe = |(name, nodes): (&str, BTreeSet<&str>)| match (nodes.first(), nodes.len()) {
        (None, _) => name.to_owned(),
        (Some(node), 1) => format!("{name} (local to {node})"),
        _ => format!("{name} (local to each node)"),
    };
    if nodes.is_empty() { "none".to_owned() } else { nodes.into_iter().map(describe).collect::<Vec<_>>().join(", ") }
}

#[cfg(test)]
mod tests {
    use super::{
        super::party::{
            party,
            tests::{node, on, task},
        },
        *,
    };

    #[test]
    fn local_networks_of_one_name_are_listed_with_their_nodes() {
        let bridge = on("bridge", "bridge");
        let found = [
            node("h1", vec![task("app.1", &[bridge.clone(), on("front", "overlay")])]),
            node("h2", vec![task("api.1", std::slice::from_ref(&bridge))]),
            node("h3", vec![task("api.2", &[bridge])]),
        ];
        let pair = no_common_network(&found, &party("app.1", &found).unwrap(), &party("api", &found).unwrap());
        assert_eq!(pair.checks[0].detail, "networks of `app.1`: bridge (local to h1), front; of `api`: bridge (local to each node)");
        assert!(pair.hint.contains("`rconctl service update --network-add front api`"), "{}", pair.hint);
    }
}
