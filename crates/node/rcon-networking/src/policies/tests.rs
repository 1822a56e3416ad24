use proptest::prelude::*;
use rcon_netplan::EncryptedBackend;
use rcon_proto::services::INGRESS_NETWORK;
use rcon_types::TaskId;

use super::*;
use crate::{
    attachments::Attached,
    desired::desired,
    names::snapshot,
    stored_policy::StoredPolicy,
    test_worlds::{self, World, any_changes, attached, locals, on},
};

const NETWORK: NetworkId = NetworkId::from_bytes([0; 16]);
const TASK: TaskId = TaskId::from_bytes([7; 16]);
const REMOTE: EndpointId = EndpointId::from_bytes([2; 16]);

fn supporting(allow_from: bool) -> PolicyCache {
    PolicyCache::new(v1::PolicySupport { allow_from, allow_to: true, reason: "no br_netfilter".to_owned() })
}

fn resolvers() -> Resolvers {
    Resolvers::parse("nameserver 127.0.0.53\nnameserver 192.0.2.53\n", |_| None)
}

fn lists(from: Option<&str>, to: Option<&str>) -> Option<v1::NetworkPolicy> {
    let list = |entry: &str| v1::AllowList { entries: vec![entry.to_owned()] };
    Some(v1::NetworkPolicy { allow_from: from.map(list), allow_to: to.map(list), ..Default::default() })
}

/// A task of this node with a policy, and a remote task of the service `shop_web`, on one overlay.
fn host(policy: Option<v1::NetworkPolicy>) -> (v1::Assignments, Arc<Table>) {
    let mut set = test_worlds::set(&World::new());
    let endpoint = |number: u8| v1::Endpoint {
        id: vec![number; 16].into(),
        node_id: vec![number - 1; 16].into(),
        ipv4: vec![10, 0, 0, number].into(),
        mac: vec![2, 0, 0, 0, 0, number].into(),
        task_id: vec![number; 16].into(),
        service_id: vec![number].into(),
        ..Default::default()
    };
    set.networks[0].endpoints = vec![endpoint(1), endpoint(2)];
    let (service_id, network_id) = (vec![2].into(), NETWORK.to_bytes().to_vec().into());
    set.service_addresses =
        vec![v1::ServiceAddress { service_id, network_id, name: "shop_web".into(), stack: "shop".into(), ..Default::default() }];
    set.tasks = vec![v1::Task { id: TASK.to_bytes().to_vec().into(), template_id: vec![5].into(), ..Default::default() }];
    set.templates = vec![v1::Template { id: vec![5].into(), version: 1, policy, ..Default::default() }];
    (set, Arc::new(Table::from([(ContainerId::of_task(TASK), on("db", attached(0, None)).into())])))
}

fn compute(cache: &mut PolicyCache, set: &v1::Assignments, table: &Arc<Table>) -> Enforced {
    cache.compute(set, table, &locals(), resolvers)
}

fn deny_by_default(set: &mut v1::Assignments) {
    set.networks[0].network.as_mut().unwrap().spec.as_mut().unwrap().options.insert("policy".into(), "deny".into());
}

fn interfaces(set: &v1::Assignments, table: &Table) -> usize {
    desired(set, table, &locals(), EncryptedBackend::Userspace).network.networks[&NETWORK].local.len()
}

#[test]
fn a_task_has_the_lists_of_its_template_its_dns_servers_and_the_names_of_its_clients() {
    let wire = lists(Some("stack:shop"), Some("internet"));
    let (set, table) = host(wire.clone());
    let policies = compute(&mut supporting(true), &set, &table).policies;
    let own = &policies.containers[&ContainerId::of_task(TASK)];
    assert_eq!(policy::write(own.lists.policy()), wire);
    assert_eq!(own.dns_servers.iter().map(ToString::to_string).collect::<Vec<_>>(), ["192.0.2.53"]);
    let identity = ServiceIdentity { service: "shop_web".into(), stack: Some("shop".into()) };
    assert_eq!(policies.clients, BTreeMap::from([(REMOTE, Arc::new(identity))]));
}

#[test]
fn the_task_of_a_removed_service_is_a_client_until_it_has_stopped() {
    let ((mut set, table), mut cache) = (host(lists(Some("stack:shop"), None)), supporting(true));
    let before = compute(&mut cache, &set, &table).policies;
    set.service_addresses.clear();
    assert_eq!(compute(&mut cache, &set, &table).policies, before);
    set.networks[0].endpoints.pop();
    assert!(compute(&mut cache, &set, &table).policies.clients.is_empty());
}

#[test]
fn a_host_without_lists_has_no_policy_also_while_a_removed_task_stops() {
    let (mut set, table) = host(None);
    assert_eq!(compute(&mut supporting(true), &set, &table).policies, Policies::default());
    (set.tasks, set.templates, set.networks[0].endpoints) = Default::default();
    assert_eq!(compute(&mut supporting(true), &set, &table).policies, Policies::default());
}

#[test]
fn an_endpoint_whose_template_is_missing_is_closed() {
    let (mut set, table) = host(lists(Some("*"), None));
    set.templates.clear();
    assert_eq!(compute(&mut supporting(true), &set, &table).policies.containers[&ContainerId::of_task(TASK)].lists, closed());
}

#[test]
fn a_container_whose_policy_cannot_be_enforced_gets_no_interface() {
    let mut denying = host(None);
    deny_by_default(&mut denying.0);
    assert_eq!(compute(&mut supporting(true), &denying.0, &denying.1).policies.deny_by_default, BTreeSet::from([NETWORK]));
    for (set, table) in [host(lists(Some("web"), None)), denying] {
        let enforced = compute(&mut supporting(false), &set, &table);
        assert_eq!((interfaces(&set, &table), interfaces(&set, &enforced.table)), (1, 0));
        assert_eq!((enforced.policies, enforced.refusals.len()), (Policies::default(), 1));
    }
    let (set, table) = host(lists(None, Some("internet")));
    assert_eq!(interfaces(&set, &compute(&mut supporting(false), &set, &table).table), 1);
}

#[test]
fn a_task_with_the_ingress_network_beside_its_own_is_internal_and_needs_a_host_that_enforces_that() {
    let (set, mut table) = host(None);
    let task = Arc::make_mut(Arc::make_mut(&mut table).values_mut().next().unwrap());
    task.attached.push(Attached { network_id: INGRESS_NETWORK, endpoint_id: REMOTE, ..attached(1, None) });
    assert_eq!(compute(&mut supporting(false), &set, &table).policies.internal, BTreeSet::from([ContainerId::of_task(TASK)]));
    assert_eq!(interfaces(&set, &compute(&mut PolicyCache::new(v1::PolicySupport::default()), &set, &table).table), 0);
}

#[test]
fn lists_are_parsed_once_for_each_version_of_a_template_in_an_epoch() {
    let ((set, table), mut cache) = (host(lists(Some("web"), None)), supporting(true));
    let mut of = |set: &v1::Assignments| compute(&mut cache, set, &table).policies.containers[&ContainerId::of_task(TASK)].lists.clone();
    let (first, second) = (of(&set), of(&set));
    assert!(std::ptr::eq(first.policy(), second.policy()));
    let mut changed = host(lists(Some("api"), None)).0;
    changed.templates[0].version = 2;
    assert_ne!(of(&changed), first);
    assert!(have_same_lists(&set, &set) && !have_same_lists(&set, &changed));
    let mut restored = v1::Assignments { epoch: 1, ..set };
    restored.templates[0].version = 2;
    assert_eq!(of(&restored), first);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 256 } else { 64 }))]

    #[test]
    fn the_cached_policy_is_the_full_one_and_covers_every_interface(rounds in any_changes(), choices in any::<[u8; 8]>()) {
        let (mut cache, mut world) = (supporting(true), World::new());
        let choose = |choice: u8| [None, lists(Some("s0"), None), lists(None, Some("internet")), lists(Some("s1:80"), Some("10.0.0.0/8"))]
            [usize::from(choice % 4)].clone();
        for (round, toggled) in rounds.into_iter().enumerate() {
            world = &world ^ &toggled;
            // The template changes in every other round. The first container is its task.
            let (version, wire) = (round / 2, choose(choices[round / 2 % 8]));
            let mut set = test_worlds::set(&world);
            let of_task = host(wire.clone()).0;
            (set.tasks, set.templates) = (of_task.tasks, of_task.templates);
            set.templates[0].version = version as u64;
            let (mut table, mut expected) = (Table::new(), BTreeMap::new());
            for (number, held) in (0_u8..).zip(test_worlds::table(&world).into_values()) {
                let standalone = ContainerId::from_bytes(std::array::from_fn(|position| if position == 0 { number } else { 0 }));
                let (id, wire) = match number {
                    0 => (ContainerId::of_task(TASK), wire.clone()),
                    _ => (standalone, choose(choices[usize::from(number)])),
                };
                let mut held = ContainerNetworks::clone(&held);
                held.attached.retain(|attached| attached.lease.is_none());
                held.policy = StoredPolicy::requested(wire.clone().filter(|_| number != 0)).unwrap();
                table.insert(id, Arc::new(held));
                expected.insert(id, wire);
            }
            let table = Arc::new(table);
            // The clients of removed services are known only from the last policy.
            let mut fresh = PolicyCache { clients: cache.clients.clone(), ..supporting(true) };
            let enforced = compute(&mut cache, &set, &table);
            prop_assert_eq!(&enforced, &compute(&mut fresh, &set, &table));
            let network = desired(&set, &enforced.table, &locals(), EncryptedBackend::Userspace).network;
            let dns = snapshot(&set, &table, &locals(), &resolvers(), |_| Default::default());
            for endpoint in network.networks.values().flat_map(|overlay| overlay.local.values()) {
                let own = enforced.policies.containers.get(&endpoint.container);
                prop_assert_eq!(&own.and_then(|own| policy::write(own.lists.policy())), &expected[&endpoint.container]);
                if let Some((own, served)) = own.filter(|own| own.lists.policy().allow_to.is_some()).zip(dns.containers.get(&endpoint.container)) {
                    prop_assert_eq!(&own.dns_servers, &served.inside.iter().map(SocketAddr::ip).collect::<BTreeSet<_>>());
                }
            }
        }
    }
}
