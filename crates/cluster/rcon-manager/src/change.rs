//! What changed of a node's assignments between two states. Pure.
//!
//! The part that a node shares with no other is found here from the objects that changed, and `crate::fanout` adds the rest. The comparison
//! of the whole sets is the fallback, and the oracle of tests.

use std::collections::BTreeSet;

use rcon_proto::{
    assignments::{delta, difference, ingress_difference},
    convert, v1,
};
use rcon_state::{ObjectKey, State};
use rcon_types::{NetworkId, NodeId};

use crate::{
    assignments::{Underlay, assignments, cluster_view, managers, templates},
    ingress,
};

/// The change that leads from the set of node `id` in one state to that in a later one of the same epoch; empty if either lacks the node.
/// It compares the whole sets, so the keys of the changed objects are not needed.
#[must_use]
pub fn change(id: NodeId, before: &State, after: &State, _keys: &BTreeSet<ObjectKey>) -> v1::AssignmentsDelta {
    compare(id, before, after).unwrap_or_default()
}

/// The difference of the node's whole sets; `None` if a state lacks the node.
pub(crate) fn compare(id: NodeId, before: &State, after: &State) -> Option<v1::AssignmentsDelta> {
    Some(delta(&assignments(before, id)?, &assignments(after, id)?))
}

/// The delta of node `id` without revisions, endpoints, peers, service addresses and the routing mesh. `keys` has its own objects and all
/// networks that changed in between.
pub(crate) fn unshared(id: NodeId, before: &State, after: &State, keys: &BTreeSet<ObjectKey>) -> v1::AssignmentsDelta {
    let [had, has] = [before, after].map(|state| state.networks_of_node(id).collect());
    let between = Between { id, before, after, had, has };
    let mut out = v1::AssignmentsDelta::default();
    if before.node(id) != after.node(id) {
        out.node = after.node(id).cloned();
    }
    if keys.contains(&ObjectKey::Cluster) {
        let (old, new) = (before.cluster().map(cluster_view), after.cluster().map(cluster_view));
        out.cluster = new.filter(|new| old.as_ref() != Some(new));
    }
    if keys.iter().any(|key| matches!(key, ObjectKey::Node(_))) {
        let (old, new) = (managers(before), managers(after));
        out.managers = if old == new { Vec::new() } else { new };
    }
    if keys.iter().any(|key| matches!(key, ObjectKey::Node(_) | ObjectKey::Cluster)) {
        let (old, new) = (before.relays_known_to(id), after.relays_known_to(id));
        out.relays = (old != new).then(|| new.unwrap_or_default());
    }
    if keys.iter().any(|key| !matches!(key, ObjectKey::Endpoint(_) | ObjectKey::Task(_) | ObjectKey::Template(_))) {
        (out.ingress, out.removed_ingress) = ingress_difference(ingress::assignment(before, id).as_ref(), ingress::assignment(after, id));
    }
    between.networks(keys, &mut out);
    between.tasks(keys, &mut out);
    out
}

/// Two states as a node sees them.
struct Between<'a> {
    id: NodeId,
    before: &'a State,
    after: &'a State,
    /// The networks that the node was on, and is on.
    had: BTreeSet<NetworkId>,
    has: BTreeSet<NetworkId>,
}

impl Between<'_> {
    /// The networks that the node came to, those that changed, and all of them if the underlay did.
    fn networks(&self, keys: &BTreeSet<ObjectKey>, out: &mut v1::AssignmentsDelta) {
        let (old, new) = (Underlay::of(self.before), Underlay::of(self.after));
        let may_differ = |id: &&NetworkId| old != new || !self.had.contains(*id) || keys.contains(&ObjectKey::Network(**id));
        for (id, network) in self.has.iter().filter(may_differ).filter_map(|id| Some((id, self.after.network(*id)?))) {
            let known = self.before.network(*id).filter(|_| self.had.contains(id));
            if known.is_none_or(|known| known.version != network.version) {
                out.networks.push(network.clone());
            }
            let mtu = |underlay: Underlay, network: &v1::Network| network.spec.as_ref().map_or(0, |spec| underlay.mtu_of(spec).0);
            let now = mtu(new, network);
            if known.map_or(0, |known| mtu(old, known)) != now {
                out.mtus.push(v1::NetworkMtu { network_id: convert::id_bytes(*id), mtu: now });
            }
        }
        out.removed_networks = self.had.difference(&self.has).map(|id| convert::id_bytes(*id)).collect();
    }

    /// Templates are compared whole, but only when they may have changed.
    fn tasks(&self, keys: &BTreeSet<ObjectKey>, out: &mut v1::AssignmentsDelta) {
        let Self { id, before, after, .. } = *self;
        let changed = keys.iter().filter_map(|key| if let ObjectKey::Task(task) = key { Some(*task) } else { None });
        let is_own = |task: &&v1::Task| task.assigned_ms > 0 && task.node() == Some(id);
        let [old, new]: [Vec<&v1::Task>; 2] =
            [before, after].map(|state| changed.clone().filter_map(|task| state.task(task)).filter(is_own).collect());
        let has_other_tasks = !old.iter().map(|task| &task.id).eq(new.iter().map(|task| &task.id));
        (out.tasks, out.removed_tasks) = difference(old, new);
        if has_other_tasks || keys.iter().any(|key| matches!(key, ObjectKey::Template(_))) {
            (out.templates, out.removed_templates) = difference(templates(before, id), templates(after, id));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::{collection, prelude::*};
    use rcon_proto::v1::op::Op;
    use rcon_types::Role;

    use super::*;
    use crate::{certificates::tests::upload, fanout::tests::Harness, fixture::Fixture};

    const NODES: std::ops::Range<u8> = 2..7;
    const NETWORKS: usize = 4;

    /// Something that happens to a cluster of a manager, five other nodes and four networks.
    #[derive(Debug, Clone, Copy)]
    enum Event {
        Attach {
            node: u8,
            network: usize,
        },
        Detach {
            nth: usize,
        },
        /// Another container comes to a network that all others of the node leave.
        Return {
            node: u8,
            network: usize,
            meanwhile: usize,
        },
        Beat {
            node: u8,
            ready: bool,
        },
        Describe {
            node: u8,
            mtu: u32,
            ipv6: bool,
        },
        /// The node reports whether it is behind NAT, and whether it needs relays for another reason.
        NeedRelay {
            node: u8,
            behind_nat: bool,
            blocked: bool,
        },
        ChooseRelay {
            node: u8,
            relay: bool,
        },
        Promote {
            node: u8,
        },
        Demote {
            node: u8,
        },
        Remove {
            node: u8,
        },
        Come {
            node: u8,
        },
        Rotate,
        /// Uploads a certificate for the route of a service.
        Certify {
            service: u8,
        },
        /// Chooses whether only managers are ingress nodes.
        Constrain {
            to_managers: bool,
        },
        Encrypt {
            network: usize,
        },
        Replace {
            network: usize,
        },
        /// Creates, updates or removes one of three services.
        Service {
            number: u8,
            network: Option<usize>,
            published: bool,
            routed: bool,
            remove: bool,
        },
        /// Changes only the stack and the allow lists of a service.
        Restrict {
            service: u8,
            stack: u8,
            sources: u8,
        },
        Assign {
            service: u8,
            node: u8,
        },
        /// The next step of a task: it runs, is withdrawn, is released, or ends.
        Advance {
            nth: usize,
        },
    }

    fn event() -> impl Strategy<Value = Event> {
        let (node, network) = (NODES, 0..NETWORKS);
        prop_oneof![
            6 => (node.clone(), network.clone()).prop_map(|(node, network)| Event::Attach { node, network }),
            1 => network.clone().prop_map(|network| Event::Encrypt { network }),
            4 => (0_usize..8).prop_map(|nth| Event::Detach { nth }),
            3 => (node.clone(), network.clone(), 0_usize..8).prop_map(|(node, network, meanwhile)| Event::Return { node, network, meanwhile }),
            1 => (node.clone(), any::<bool>()).prop_map(|(node, ready)| Event::Beat { node, ready }),
            1 => (node.clone(), 1_498_u32..1_501, any::<bool>()).prop_map(|(node, mtu, ipv6)| Event::Describe { node, mtu, ipv6 }),
            2 => (node.clone(), any::<[bool; 2]>()).prop_map(|(node, [behind_nat, blocked])| Event::NeedRelay { node, behind_nat, blocked }),
            1 => (node.clone(), any::<bool>()).prop_map(|(node, relay)| Event::ChooseRelay { node, relay }),
            1 => node.clone().prop_map(|node| Event::Promote { node }),
            1 => node.clone().prop_map(|node| Event::Demote { node }),
            1 => node.clone().prop_map(|node| Event::Remove { node }),
            3 => (0_u8..3, proptest::option::of(network.clone()), any::<[bool; 2]>(), proptest::bool::weighted(0.2))
                .prop_map(|(number, network, [published, routed], remove)| Event::Service { number, network, published, routed, remove }),
            3 => (0_u8..3, 0_u8..2, 0_u8..3).prop_map(|(service, stack, sources)| Event::Restrict { service, stack, sources }),
            5 => (0_u8..3, node.clone()).prop_map(|(service, node)| Event::Assign { service, node }),
            6 => (0_usize..4).prop_map(|nth| Event::Advance { nth }),
            1 => node.prop_map(|node| Event::Come { node }),
            1 => Just(Event::Rotate),
            1 => (0_u8..3).prop_map(|service| Event::Certify { service }),
            1 => any::<bool>().prop_map(|to_managers| Event::Constrain { to_managers }),
            1 => network.prop_map(|network| Event::Replace { network }),
        ]
    }

    struct Cluster {
        fixture: Fixture,
        /// The node that has each host's number now, where one has: a host that was removed comes back as another node.
        nodes: BTreeMap<u8, NodeId>,
        networks: Vec<NetworkId>,
        count: u8,
    }

    impl Cluster {
        fn new() -> Self {
            let mut fixture = Fixture::new();
            let networks = (0..NETWORKS).map(|n| fixture.add_network(&format!("n{n}"), n % 2 == 0)).collect();
            let mut cluster = Self { fixture, nodes: BTreeMap::new(), networks, count: 10 };
            NODES.for_each(|node| cluster.happen(Event::Come { node }));
            cluster
        }

        /// What is not possible now does not happen.
        fn happen(&mut self, event: Event) {
            let ops = self.operations(event).unwrap_or_default();
            if !ops.is_empty() {
                self.fixture.apply(ops);
            }
        }

        fn operations(&mut self, event: Event) -> Option<Vec<Op>> {
            let state = &self.fixture.state;
            let node = |number: u8| self.nodes.get(&number).copied();
            match event {
                Event::Attach { node: number, network } => {
                    let name = format!("c{}", state.revision());
                    self.fixture.add_endpoint(node(number)?, self.networks[network], &name);
                    None
                }
                Event::Return { node: number, network, meanwhile } => {
                    let id = node(number)?;
                    let own =
                        state.endpoints_of_node(id).filter(|(_, endpoint)| endpoint.network_id == self.networks[network].to_bytes()[..]);
                    let own: Vec<Op> = own
                        .filter(|(_, endpoint)| endpoint.task_id.is_empty())
                        .map(|(id, _)| Op::RemoveEndpoint(convert::id_bytes(id)))
                        .collect();
                    if !own.is_empty() {
                        self.fixture.apply(own);
                    }
                    self.happen(Event::Detach { nth: meanwhile });
                    self.happen(Event::Attach { node: number, network });
                    None
                }
                Event::Detach { nth } => {
                    Some(vec![Op::RemoveEndpoint(convert::id_bytes(state.endpoints().filter(|(_, e)| e.task_id.is_empty()).nth(nth)?.0))])
                }
                Event::Service { number, network, published, routed, remove } => {
                    let (name, port) = (format!("s{number}"), published.then_some(8080 + u32::from(number)));
                    let networks = Vec::from_iter(network.map(|network| self.networks[network]));
                    let mut spec = crate::fixture::service_spec(&name, &networks, port);
                    spec.routes.extend(routed.then(|| rcon_proto::routes::parse(&format!("{name}.test:80")).unwrap()));
                    let Ok((_, known)) = state.service_by_reference(&name) else {
                        self.fixture.create_service(spec);
                        return None;
                    };
                    spec.labels.insert("revision".to_owned(), state.revision().to_string());
                    let (service_id, spec_version, change) = (known.id.clone(), known.spec_version, v1::ServiceChange::Update.into());
                    let update =
                        v1::UpdateService { service_id, spec_version, change, spec: Some(spec), status: None, keep_previous_spec: false };
                    Some(vec![if remove { Op::RemoveService(known.id.clone()) } else { Op::UpdateService(update) }])
                }
                Event::Restrict { service, stack, sources } => {
                    let (_, known) = state.service_by_reference(&format!("s{service}")).ok()?;
                    let mut spec = known.spec.clone()?;
                    spec.labels.insert(rcon_proto::services::STACK_LABEL.to_owned(), format!("stack{stack}"));
                    let allow_from = Some(v1::AllowList { entries: (0..sources).map(|number| format!("s{number}")).collect() });
                    spec.policy = Some(v1::NetworkPolicy { allow_from, ..Default::default() });
                    let (service_id, spec_version, change) = (known.id.clone(), known.spec_version, v1::ServiceChange::Update.into());
                    Some(vec![Op::UpdateService(v1::UpdateService {
                        service_id,
                        spec_version,
                        change,
                        spec: Some(spec),
                        ..Default::default()
                    })])
                }
                Event::Assign { service, node: number } => {
                    self.fixture.assign_task(state.service_by_name(&format!("s{service}"))?, u64::from(number), node(number)?);
                    None
                }
                Event::Advance { nth } => {
                    let (id, task) = state.tasks().filter(|(_, task)| task.is_active()).nth(nth)?;
                    match task.state() {
                        _ if task.withdrawn_revision != 0 && nth % 2 == 0 => return Some(vec![Op::ReleaseTask(task.id.clone())]),
                        _ if task.is_meant_to_stop() => self.fixture.report_task(id, v1::TaskState::Shutdown),
                        v1::TaskState::Running => self.fixture.stop_task(id),
                        _ => self.fixture.report_task(id, v1::TaskState::Running),
                    }
                    None
                }
                Event::Beat { node: number, ready } => {
                    let id = node(number)?;
                    self.fixture.set_state(id, if ready { v1::NodeState::Ready } else { v1::NodeState::Down });
                    None
                }
                Event::Describe { node: number, mtu, ipv6 } => {
                    let id = node(number)?;
                    let known = state.node(id)?.description.clone()?;
                    let data_address = if ipv6 { vec![0xfd; 16].into() } else { vec![10, 1, 1, number].into() };
                    let description = v1::NodeDescription { underlay_mtu: mtu, data_address, ..known };
                    Some(vec![Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(id), description: Some(description) })])
                }
                Event::NeedRelay { node: number, behind_nat, blocked } => {
                    let id = node(number)?;
                    let known = state.node(id)?.description.clone()?;
                    let description = v1::NodeDescription { behind_nat, needs_relay: behind_nat || blocked, ..known };
                    Some(vec![Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(id), description: Some(description) })])
                }
                Event::ChooseRelay { node: number, relay } => {
                    Some(vec![Op::UpdateNodeSpec(v1::Node { relay, ..state.node(node(number)?)?.clone() })])
                }
                Event::Promote { node: number } => {
                    let id = node(number)?;
                    self.fixture.set_role(id, Role::Manager);
                    let address = format!("192.168.0.{number}:2377");
                    Some(vec![Op::ReserveRaftId(v1::ReserveRaftId { node_id: convert::id_bytes(id), address })])
                }
                Event::Demote { node: number } => {
                    let id = node(number)?;
                    self.fixture.set_role(id, Role::Worker);
                    Some(vec![Op::ClearManager(convert::id_bytes(id))])
                }
                Event::Remove { node: number } => {
                    let id = node(number).filter(|id| state.node(*id).is_some_and(|node| node.manager.is_none()))?;
                    self.nodes.remove(&number);
                    Some(vec![Op::RemoveNode(convert::id_bytes(id))])
                }
                Event::Come { node: number } => {
                    if node(number).is_some() || self.count == u8::MAX {
                        return None;
                    }
                    self.count += 1;
                    let id = self.fixture.add_node(self.count, Role::Worker);
                    self.nodes.insert(number, id);
                    None
                }
                Event::Certify { service } => {
                    upload(&mut self.fixture, "own", &[&format!("s{service}.test")], 400);
                    None
                }
                Event::Constrain { to_managers } => {
                    let constraints = Vec::from_iter(to_managers.then(|| "node.role==manager".to_owned()));
                    let ingress = Some(v1::IngressSettings { constraints, ..Default::default() });
                    Some(vec![Op::PutCluster(v1::Cluster { ingress, ..state.cluster()?.clone() })])
                }
                Event::Encrypt { network } => {
                    let network_id = convert::id_bytes(self.networks[network]);
                    let confirmed_node_ids = state.nodes().map(|(id, _)| convert::id_bytes(id)).collect();
                    Some(vec![Op::EncryptNetwork(v1::EncryptNetwork { network_id, confirmed_node_ids, ..Default::default() })])
                }
                Event::Rotate => {
                    let cluster = state.cluster()?.clone();
                    Some(vec![Op::PutCluster(v1::Cluster { key_generation: cluster.key_generation + 1, ..cluster })])
                }
                Event::Replace { network } => {
                    let id = self.networks[network];
                    if state.services_of_network(id).next().is_some() || state.endpoints_of_network(id).any(|(_, e)| !e.task_id.is_empty())
                    {
                        return None;
                    }
                    let old = state.network(id)?.clone();
                    let endpoints = state.endpoints_of_network(id).map(|(id, _)| Op::RemoveEndpoint(convert::id_bytes(id)));
                    let remove = endpoints.chain([Op::RemoveNetwork(convert::id_bytes(id))]);
                    let again = v1::Network { id: old.id, spec: old.spec, ..v1::Network::default() };
                    Some(remove.chain([Op::CreateNetwork(again)]).collect())
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 128 } else { 32 }))]

        #[test]
        fn shared_parts_lead_to_the_whole_sets(events in collection::vec((event(), any::<bool>(), any::<u8>()), 1..80)) {
            let mut cluster = Cluster::new();
            let harness = Harness::new(&cluster.fixture);
            let mut followers = BTreeMap::new();
            for (event, ends_step, flushing) in events {
                cluster.happen(event);
                for (id, _) in cluster.fixture.state.nodes() {
                    followers.entry(id).or_insert_with(|| harness.follow(&cluster.fixture, id));
                }
                if ends_step {
                    harness.step(&cluster.fixture);
                    let some = followers.values_mut().enumerate().filter(|(index, _)| flushing & (1 << (index % 8)) != 0);
                    some.for_each(|(_, follower)| follower.check(&cluster.fixture.state));
                }
            }
        }

        #[test]
        fn what_changed_objects_say_is_what_differs_between_the_sets(flushes in collection::vec(collection::vec(event(), 1..8), 1..16)) {
            let mut cluster = Cluster::new();
            for flush in flushes {
                let harness = Harness::new(&cluster.fixture);
                let followers: Vec<_> = cluster.fixture.state.nodes().map(|(id, _)| harness.follow(&cluster.fixture, id)).collect();
                let (earlier, transactions) = (cluster.fixture.state.clone(), cluster.fixture.told.len());
                flush.into_iter().for_each(|event| cluster.happen(event));
                let other = Harness::new(&cluster.fixture);
                cluster.fixture.state.nodes().for_each(|(id, _)| other.check_resumed(&cluster.fixture, id, &earlier, transactions));
                harness.step(&cluster.fixture);
                followers.into_iter().for_each(|mut follower| follower.check(&cluster.fixture.state));
            }
        }
    }
}
