//! Compares a stack's networks, secrets and configs with those that exist. A deploy never takes over an object of somebody else.

use std::collections::BTreeMap;

use ipnet::IpNet;
use rcon_proto::{convert, policy::denies_by_default, v1};

use super::{Cluster, Encryption};
use crate::{Diagnostics, Network, Position, Problem, STACK_LABEL, Stack};

/// The existing networks of the stack whose encryption differs from what the files say, or else from the cluster's default.
pub fn encryptions(stack: &Stack, cluster: &Cluster) -> Vec<(String, Encryption)> {
    let step = |network: &v1::Network| {
        let current = network.spec.as_ref()?;
        let wanted = &stack.networks.iter().find(|defined| !defined.is_external && defined.spec.name == current.name)?.spec;
        let (step, is_due) = match (wanted.chooses_encryption(), wanted.encrypted) {
            (_, true) => (Encryption::Requested, !current.encrypted || network.pending_encryption.is_some()),
            (true, false) => (Encryption::Declined, !current.encrypted && network.awaits_encryption(cluster.encrypts_overlays)),
            (false, false) => (Encryption::ByDefault, network.awaits_encryption(cluster.encrypts_overlays)),
        };
        is_due.then(|| (current.name.clone(), step))
    };
    cluster.networks.iter().filter_map(step).collect()
}

/// The networks to create.
pub fn missing_networks(stack: &Stack, cluster: &Cluster, diagnostics: &mut Diagnostics) -> Vec<v1::NetworkSpec> {
    let existing: Vec<(&v1::NetworkSpec, &[v1::Subnet])> =
        cluster.networks.iter().filter_map(|network| Some((network.spec.as_ref()?, network.subnets.as_slice()))).collect();
    let mut taken: Vec<(&str, IpNet)> =
        existing.iter().flat_map(|(spec, subnets)| prefixes(subnets).map(|net| (spec.name.as_str(), net))).collect();
    let mut missing = Vec::new();
    for network @ Network { position, spec, .. } in &stack.networks {
        let name = spec.name.as_str();
        match (existing.iter().find(|(other, _)| other.name == name), network.is_external) {
            (Some(_), true) => {}
            (None, true) => {
                let hint = format!("create it with `rconctl network create --driver overlay {name}`, or remove `external`");
                diagnostics.errors.insert(position.problem(format!("the cluster has no overlay network `{name}`"), hint));
            }
            (Some((current, _)), false) => {
                diagnostics.errors.extend(foreign(stack, "network", name, &current.labels, position));
                compare_network(network, current, diagnostics);
            }
            (None, false) => {
                for net in prefixes(&spec.subnets) {
                    if let Some((other, _)) = taken.iter().find(|(_, other)| other.contains(&net) || net.contains(other)) {
                        let hint = "choose another subnet, or leave it out to have one allocated";
                        diagnostics.errors.insert(position.problem(format!("subnet {net} overlaps one of network `{other}`"), hint));
                    }
                    taken.push((name, net));
                }
                missing.push(spec.clone());
            }
        }
    }
    // A subnet that is allocated could otherwise be one that a later network asks for.
    missing.sort_by_key(|spec| spec.subnets.is_empty());
    missing
}

pub fn check_secrets(stack: &Stack, cluster: &Cluster, diagnostics: &mut Diagnostics) {
    for secret in &stack.secrets {
        let (noun, name) = (secret.kind.noun(), &secret.name);
        match (cluster.secrets.iter().find(|other| other.kind() == secret.kind && other.name == *name), secret.is_external()) {
            (None, true) => {
                let hint = format!("create it with `rconctl {noun} create {name} FILE`, or remove `external`");
                diagnostics.errors.insert(secret.position.problem(format!("the cluster has no {noun} `{name}`"), hint));
            }
            (Some(current), false) => diagnostics.errors.extend(foreign(stack, noun, name, &current.labels, &secret.position)),
            _ => {}
        }
    }
}

fn foreign(stack: &Stack, noun: &str, name: &str, labels: &BTreeMap<String, String>, position: &Position) -> Option<Problem> {
    let message = format!("{noun} `{name}` exists, and is not part of this stack");
    (labels.get(STACK_LABEL) != Some(&stack.name)).then(|| position.problem(message, "to use it, set `external: true`; or rename this one"))
}

/// A network must not stay open while the file says `policy: deny`: that is an error. A plain one is encrypted in place.
fn compare_network(network: &Network, current: &v1::NetworkSpec, diagnostics: &mut Diagnostics) {
    let wanted = &network.spec;
    let differences = [
        ("encrypted", wanted.chooses_encryption() && !wanted.encrypted && current.encrypted),
        ("policy", denies_by_default(wanted) != denies_by_default(current)),
        ("internal", wanted.internal != current.internal),
        ("attachable", wanted.attachable != current.attachable),
        ("enable_ipv6", wanted.ipv6 && !current.ipv6),
        // The cluster may have lowered the field; the option stays as it was asked for.
        ("its MTU", wanted.mtu != current.mtu && current.options.get("com.docker.network.driver.mtu") != Some(&wanted.mtu.to_string())),
        ("ipam", prefixes(&wanted.subnets).any(|net| !prefixes(&current.subnets).any(|other| other == net))),
        ("labels", wanted.labels != current.labels),
    ];
    let differing: Vec<&str> = differences.iter().filter(|(_, differs)| *differs).map(|(key, _)| *key).collect();
    if !differing.is_empty() {
        let message = format!("network `{}` exists and cannot be changed; it differs in {}", wanted.name, differing.join(", "));
        let is_weaker = denies_by_default(wanted) && !denies_by_default(current);
        let problems = if is_weaker { &mut diagnostics.errors } else { &mut diagnostics.warnings };
        problems.insert(network.position.problem(message, "rename the network, or remove the stack and deploy it again"));
    }
}

fn prefixes(subnets: &[v1::Subnet]) -> impl Iterator<Item = IpNet> {
    subnets.iter().filter_map(|subnet| convert::prefix("subnet", subnet.prefix.as_ref()?).ok())
}
