//! How people name things: by id, by name, by the start of an id.

use rcon_proto::{secrets::SecretId, v1};
use rcon_types::{Failure, FailureKind, NetworkId, NodeId, ServiceId, TaskId, lookup::is_half_of_stack_name};

use crate::State;

/// The shortest start of an id that names a secret or config.
const SHORTEST_SECRET_PREFIX: usize = 6;
/// The most names that a hint lists.
const HINTED_NAMES: usize = 3;

impl State {
    /// The node of an id, a hostname or an unambiguous start of an id, in this order.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn node_by_reference(&self, reference: &str) -> Result<(NodeId, &v1::Node), Failure> {
        let found = |id: NodeId| self.node(id).map(|node| (id, node));
        if let Some(node) = reference.parse().ok().and_then(found) {
            return Ok(node);
        }
        let from = (reference.to_owned(), NodeId::from_bytes([0; 16]));
        let named: Vec<NodeId> = self.index.hostnames.range(from..).take_while(|(name, _)| name == reference).map(|(_, id)| *id).collect();
        let id = match named.as_slice() {
            [] => one_by_prefix("node", reference, self.nodes.keys().copied())?,
            [only] => *only,
            several => return Err(ambiguous("node", reference, several.iter().map(|id| id.short()))),
        };
        found(id).ok_or_else(|| unknown("node", reference))
    }

    /// The network of an id, a name or an unambiguous start of an id, in this order.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn network_by_reference(&self, reference: &str) -> Result<(NetworkId, &v1::Network), Failure> {
        let found = |id: NetworkId| self.network(id).map(|network| (id, network));
        let exact = reference.parse().ok().and_then(found).or_else(|| self.network_by_name(reference).and_then(found));
        match exact {
            Some(network) => Ok(network),
            None => {
                let names = self.networks.values().filter_map(|network| Some(&network.spec.as_ref()?.name));
                let id = one_by_prefix_unless_in_stack("network", reference, self.networks.keys().copied(), names)?;
                found(id).ok_or_else(|| unknown("network", reference))
            }
        }
    }

    /// The service of an id, a name or an unambiguous start of an id, in this order.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn service_by_reference(&self, reference: &str) -> Result<(ServiceId, &v1::Service), Failure> {
        let found = |id: ServiceId| self.service(id).map(|service| (id, service));
        match reference.parse().ok().and_then(found).or_else(|| self.service_by_name(reference).and_then(found)) {
            Some(service) => Ok(service),
            None => {
                let id = one_by_prefix_unless_in_stack("service", reference, self.services().map(|(id, _)| id), self.names_of_services())?;
                found(id).ok_or_else(|| unknown("service", reference))
            }
        }
    }

    fn names_of_services(&self) -> impl Iterator<Item = &String> {
        self.services().filter_map(|(_, service)| Some(&service.spec.as_ref()?.name))
    }

    /// The secret or config of an id, a name or an unambiguous start of an id, in this order.
    ///
    /// # Errors
    /// When there is none of that kind, or more than one.
    pub fn secret_by_reference(&self, kind: v1::SecretKind, reference: &str) -> Result<(SecretId, &v1::Secret), Failure> {
        let found = |id: SecretId| self.secret(id).filter(|secret| secret.kind() == kind).map(|secret| (id, secret));
        if let Some(secret) = reference.parse().ok().and_then(found).or_else(|| self.secret_by_name(kind, reference)) {
            return Ok(secret);
        }
        // A short name such as `db` must not select another secret whose id happens to begin with it.
        let ids = self.secrets().filter(|(_, secret)| secret.kind() == kind && reference.len() >= SHORTEST_SECRET_PREFIX).map(|(id, _)| id);
        found(one_by_prefix(kind.noun(), reference, ids)?).ok_or_else(|| unknown(kind.noun(), reference))
    }

    /// The task of an id or an unambiguous start of one.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn task_by_reference(&self, reference: &str) -> Result<(TaskId, &v1::Task), Failure> {
        let ids = self.tasks().map(|(id, _)| id);
        let id = reference.parse().or_else(|_| one_by_prefix_unless_in_stack("task", reference, ids, self.names_of_services()));
        let found = id.and_then(|id| self.task(id).map(|task| (id, task)).ok_or_else(|| unknown("task", reference)));
        found.map_err(|failure| failure.hint("`rconctl service ps SERVICE` lists the tasks of a service"))
    }
}

/// As [`one_by_prefix`], unless the prefix is one half of one of `names`: `db`, typed for `shop_db`, must not select something else whose id
/// happens to begin with it.
fn one_by_prefix_unless_in_stack<'a, T: Copy + ToString>(
    what: &str,
    prefix: &str,
    ids: impl Iterator<Item = T>,
    names: impl Iterator<Item = &'a String>,
) -> Result<T, Failure> {
    let mut meant: Vec<&String> = names.filter(|name| is_half_of_stack_name(prefix, name)).collect();
    if meant.is_empty() {
        return one_by_prefix(what, prefix, ids);
    }
    meant.sort();
    let shown: Vec<String> = meant.iter().take(HINTED_NAMES).map(|name| format!("`{name}`")).collect();
    let more = if meant.len() > shown.len() { format!(", or another that `rconctl {what} ls` lists") } else { String::new() };
    let hint = format!("the {what}s of a stack are named STACK_{}: use {}{more}", what.to_uppercase(), shown.join(" or "));
    Err(unknown(what, prefix).hint(hint))
}

/// The only id whose text starts with `prefix`.
fn one_by_prefix<T: Copy + ToString>(what: &str, prefix: &str, ids: impl Iterator<Item = T>) -> Result<T, Failure> {
    if prefix.is_empty() {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("no {what} was given")));
    }
    let mut matching = ids.filter(|id| id.to_string().starts_with(prefix));
    let first = matching.next().ok_or_else(|| unknown(what, prefix))?;
    match matching.next() {
        None => Ok(first),
        Some(second) => Err(ambiguous(what, prefix, [first, second].into_iter().map(|id| id.to_string()))),
    }
}

fn unknown(what: &str, reference: &str) -> Failure {
    Failure::new(FailureKind::NotFound, format!("there is no {what} `{reference}`")).hint(format!("`rconctl {what} ls` lists them"))
}

fn ambiguous(what: &str, reference: &str, ids: impl Iterator<Item = String>) -> Failure {
    let ids: Vec<String> = ids.collect();
    let message = format!("`{reference}` is ambiguous: it matches more than one {what}: {}", ids.join(", "));
    Failure::new(FailureKind::InvalidArgument, message).hint("use its id")
}
