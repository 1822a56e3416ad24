//! The network policy of this host, from its assignments and its containers. Pure, but for [`Support`].
//!
//! A task's endpoint and its template are in the same assignments, and a standalone container's endpoints and lists in the same entry of the
//! table. So every desired state that has an interface has its rules too, also after a restart without a manager.

pub mod support;
#[cfg(test)]
mod tests;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use rcon_netplan::{ContainerPolicy, Lists, Policies, ServiceIdentity};
use rcon_proto::{Bytes, policy, policy_support::PolicyNeeds, v1};
use rcon_types::{ContainerId, EndpointId, Failure, FailureKind, NetworkId, policy::Policy};

pub use self::support::{Support, support};
use crate::{
    attachments::{ContainerNetworks, Table},
    changes::overlay_id,
    local::LocalTable,
    name_settings::Resolvers,
    names::{allows_nothing_outside, upstreams_inside},
};

/// Whether the templates that two assignments of one epoch share have the same lists in both.
pub(super) fn have_same_lists(old: &v1::Assignments, new: &v1::Assignments) -> bool {
    let before: BTreeMap<&Bytes, &v1::Template> = old.templates.iter().map(|template| (&template.id, template)).collect();
    new.templates.iter().all(|now| before.get(&now.id).is_none_or(|then| then.version == now.version || then.policy == now.policy))
}

/// What the kernel is to enforce, and the containers for which it cannot.
#[derive(Debug, PartialEq)]
pub(super) struct Enforced {
    pub policies: Policies,
    /// The containers to compute the host's network from. Those whose lists cannot be enforced are on no overlay here.
    pub table: Arc<Table>,
    /// Why, for each overlay of such a container.
    pub refusals: Vec<(NetworkId, Failure)>,
}

/// Computes the host's policy. It parses the lists of a template only when the template changes.
pub struct PolicyCache {
    pub(super) support: Support,
    /// The versions of templates belong to this epoch.
    epoch: u64,
    /// By the id and the version of their template.
    lists: BTreeMap<(Bytes, u64), Lists>,
    /// The clients of the last policy.
    clients: Clients,
}

type Clients = BTreeMap<EndpointId, Arc<ServiceIdentity>>;

impl PolicyCache {
    /// An empty cache for a host that can enforce these lists.
    #[must_use]
    pub fn new(support: impl Into<Support>) -> Self {
        Self { support: support.into(), epoch: 0, lists: BTreeMap::new(), clients: BTreeMap::new() }
    }

    /// `resolvers` reads those of the host; it is called only if a container has `allow_to`.
    pub(super) fn compute(
        &mut self,
        set: &v1::Assignments,
        table: &Arc<Table>,
        locals: &LocalTable,
        resolvers: impl FnOnce() -> Resolvers,
    ) -> Enforced {
        let (tasks, resolvers) = (self.lists_of_tasks(set), LazyCell::new(resolvers));
        let overlays = LazyCell::new(|| {
            set.networks.iter().filter_map(|assignment| Some((overlay_id(assignment)?, assignment))).collect::<BTreeMap<_, _>>()
        });
        let any_denies = set.networks.iter().any(denies_by_default);
        let mut out = Enforced { policies: Policies::default(), table: Arc::clone(table), refusals: Vec::new() };
        let mut filtered: BTreeSet<NetworkId> = BTreeSet::new();
        for (id, held) in table.iter() {
            let networks = || held.attached.iter().map(|attached| attached.network_id).filter(|network| overlays.contains_key(network));
            let lists = match id.task().map(|task| tasks.get(&task.to_bytes()[..])) {
                None => held.policy.as_ref().map(|policy| policy.lists().clone()),
                Some(Some(lists)) => lists.clone(),
                // No manager sends an endpoint without its task and template. Its lists are unknown, so it gets nothing.
                Some(None) => has_endpoint(held, &overlays).then(closed),
            };
            let is_internal = held.is_internal_with_ingress();
            if lists.is_none() && !any_denies && !is_internal {
                continue;
            }
            let has_from = lists.as_ref().is_some_and(|lists| lists.policy().allow_from.is_some());
            let allow_to = lists.as_ref().is_some_and(|lists| lists.policy().allow_to.is_some());
            let denying: Vec<NetworkId> = networks().filter(|network| denies_by_default(overlays[network])).collect();
            let needs = PolicyNeeds { allow_from: has_from || !denying.is_empty(), allow_to: allow_to || is_internal };
            if needs == PolicyNeeds::default() || networks().next().is_none() {
                continue;
            }
            if !needs.are_met_by(Some(&self.support.current())) {
                out.refusals.extend(networks().map(|network| (network, self.refusal(held))));
                detach_from_overlays(&mut out.table, *id);
                continue;
            }
            out.policies.deny_by_default.extend(denying);
            out.policies.internal.extend(is_internal.then_some(*id));
            filtered.extend(networks().filter(|_| has_from));
            if let Some(lists) = lists {
                let has_way_out = allow_to && !allows_nothing_outside(lists.policy(), held, set);
                let upstreams = if has_way_out { upstreams_inside(held, set, locals, &resolvers) } else { Vec::new() };
                out.policies.containers.insert(*id, ContainerPolicy { lists, dns_servers: upstreams.iter().map(SocketAddr::ip).collect() });
            }
        }
        self.clients = clients(set, filtered.iter().map(|network| overlays[network]), &self.clients);
        out.policies.clients = self.clients.clone();
        out
    }

    /// The lists of each task whose template is known, by the task's id.
    fn lists_of_tasks<'set>(&mut self, set: &'set v1::Assignments) -> BTreeMap<&'set [u8], Option<Lists>> {
        let mut earlier = std::mem::take(&mut self.lists);
        if std::mem::replace(&mut self.epoch, set.epoch) != set.epoch {
            earlier.clear();
        }
        let mut templates = BTreeMap::new();
        for template in &set.templates {
            let key = (template.id.clone(), template.version);
            let lists = template.policy.as_ref().map(|wire| earlier.remove(&key).unwrap_or_else(|| Lists::new(policy::read(wire))));
            self.lists.extend(lists.clone().map(|lists| (key, lists)));
            templates.insert(&template.id, lists);
        }
        set.tasks.iter().filter_map(|task| Some((&task.id[..], templates.get(&task.template_id)?.clone()))).collect()
    }

    fn refusal(&self, held: &ContainerNetworks) -> Failure {
        Failure::new(FailureKind::FailedPrecondition, self.support.current().reason)
            .during(format!("container `{}` gets no interface, because its network policy cannot be enforced", held.name))
            .hint("run it on another node, or give the kernel what it lacks and restart rcond")
    }
}

/// The service of each task's endpoint on these overlays. The tasks of a removed service keep their `earlier` one, so that they
/// can finish their work while they stop.
fn clients<'set>(set: &'set v1::Assignments, overlays: impl Iterator<Item = &'set v1::NetworkAssignment>, earlier: &Clients) -> Clients {
    let services = LazyCell::new(|| {
        let identity = |address: &v1::ServiceAddress| ServiceIdentity {
            service: address.name.clone(),
            stack: Some(address.stack.clone()).filter(|stack| !stack.is_empty()),
        };
        set.service_addresses.iter().map(|address| (&address.service_id, Arc::new(identity(address)))).collect::<BTreeMap<_, _>>()
    });
    let endpoints = overlays.flat_map(|overlay| &overlay.endpoints).filter(|endpoint| !endpoint.task_id.is_empty());
    let identify = |endpoint: &v1::Endpoint| {
        let id = EndpointId::from_slice(&endpoint.id).ok()?;
        Some((id, Arc::clone(services.get(&endpoint.service_id).or_else(|| earlier.get(&id))?)))
    };
    endpoints.filter_map(identify).collect()
}

fn denies_by_default(overlay: &v1::NetworkAssignment) -> bool {
    overlay.network.as_ref().and_then(|network| network.spec.as_ref()).is_some_and(policy::denies_by_default)
}

fn has_endpoint(held: &ContainerNetworks, overlays: &BTreeMap<NetworkId, &v1::NetworkAssignment>) -> bool {
    held.attached.iter().any(|attached| {
        let id = attached.endpoint_id.to_bytes();
        overlays.get(&attached.network_id).is_some_and(|overlay| overlay.endpoints.iter().any(|endpoint| endpoint.id[..] == id))
    })
}

fn closed() -> Lists {
    Lists::new(Policy { allow_from: Some(BTreeSet::new()), allow_to: Some(BTreeSet::new()), ..Policy::default() })
}

/// Only endpoints on this host's own networks have a lease.
fn detach_from_overlays(table: &mut Arc<Table>, container: ContainerId) {
    if let Some(held) = Arc::make_mut(table).get_mut(&container) {
        Arc::make_mut(held).attached.retain(|attached| attached.lease.is_some());
    }
}
