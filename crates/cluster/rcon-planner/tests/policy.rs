//! Tasks with allow lists, and nodes that cannot enforce them.

use rcon_proto::{
    convert::id_bytes,
    v1::{self, op::Op},
};
use rcon_types::NetworkId;

use crate::harness::{Cluster, specs::*};

/// `h1` enforces all lists. `h2` has not reported that it enforces any.
fn mixed_cluster() -> Cluster {
    let mut cluster = Cluster::new(2);
    set_support(&mut cluster, 1, true);
    cluster
}

fn set_support(cluster: &mut Cluster, node: u16, allow_from: bool) {
    let support = v1::PolicySupport { allow_from, allow_to: true, reason: "br_netfilter is missing".to_owned() };
    cluster.log.describe_node(node, |description| description.policy_support = Some(support));
}

fn guarded(spec: Spec) -> Spec {
    spec.with(|spec| spec.policy = Some(v1::NetworkPolicy { allow_from: Some(v1::AllowList::default()), ..Default::default() }))
}

#[test]
fn a_change_of_the_lists_replaces_no_task_and_runs_no_job_again() {
    for spec in [web(2), global(), job(2), global_job()] {
        let mut cluster = mixed_cluster();
        set_support(&mut cluster, 2, true);
        cluster.create(spec.clone());
        assert!(!cluster.run(20).is_empty());
        cluster.update(guarded(spec));
        assert_eq!(cluster.run(20), [""; 0]);
        cluster.roll_back();
        assert_eq!(cluster.run(20), [""; 0]);
        assert!(cluster.view().converged);
    }
}

#[test]
fn a_new_list_moves_only_the_tasks_of_nodes_that_cannot_enforce_it() {
    let mut cluster = mixed_cluster();
    cluster.create(web(2));
    cluster.run(10);
    assert_eq!(cluster.spread(), [1, 1]);
    cluster.update(guarded(web(2)));
    assert_eq!(cluster.run(20).len(), 2, "one task stops and one starts");
    assert_eq!(cluster.spread(), [2, 0]);
}

#[test]
fn a_global_service_says_why_a_node_has_no_task_until_it_can_enforce() {
    let mut cluster = mixed_cluster();
    cluster.create(global());
    cluster.run(10);
    cluster.update(guarded(global()));
    cluster.run(20);
    assert_eq!(cluster.placement(), "h1");
    let reason = |cluster: &Cluster| cluster.pending_reasons().concat();
    assert!(reason(&cluster).starts_with("no suitable node (network policy cannot be enforced on 1 node); upgrade rcond on node h2"));
    set_support(&mut cluster, 2, false);
    assert!(cluster.run(10).is_empty());
    assert!(reason(&cluster).contains("br_netfilter is missing"));
    set_support(&mut cluster, 2, true);
    cluster.run(10);
    assert_eq!(cluster.placement(), "h1 h2");
}

#[test]
fn a_network_that_denies_by_default_needs_such_nodes_too() {
    let mut cluster = mixed_cluster();
    let id = NetworkId::from_bytes([77; 16]);
    let options = [("policy".to_owned(), "deny".to_owned())].into();
    let spec = Some(v1::NetworkSpec { name: "proxy".into(), driver: "overlay".into(), options, ..Default::default() });
    cluster.log.apply(vec![Op::CreateNetwork(v1::Network { id: id_bytes(id), spec, ..Default::default() })]);
    cluster.create(
        web(2).container(|container| container.networks.push(v1::NetworkAttachment { network: id.to_string(), ..Default::default() })),
    );
    cluster.run(10);
    assert_eq!(cluster.spread(), [2, 0]);
}

#[test]
fn an_automatic_rollback_keeps_lists_and_a_denial_by_default_that_no_other_change_may_end() {
    let id = NetworkId::from_bytes([77; 16]);
    let attachment = v1::NetworkAttachment { network: id.to_string(), ..Default::default() };
    let closed = web(1).container(|container| container.networks.push(attachment));
    let audit = v1::NetworkPolicy { mode: v1::PolicyMode::Audit.into(), ..Default::default() };
    let audited = closed.clone().with(|spec| spec.policy = Some(audit));
    for (open, protected) in [(web(1), guarded(web(1))), (web(1), closed.clone()), (audited, closed)] {
        let mut cluster = mixed_cluster();
        set_support(&mut cluster, 2, true);
        let options = [("policy".to_owned(), "deny".to_owned())].into();
        let spec = Some(v1::NetworkSpec { name: "proxy".into(), driver: "overlay".into(), options, ..Default::default() });
        cluster.log.apply(vec![Op::CreateNetwork(v1::Network { id: id_bytes(id), spec, ..Default::default() })]);
        cluster.create(open.clone());
        cluster.run(10);
        cluster.update(protected.clone().image("crash").on_failure(v1::FailureAction::Rollback));
        cluster.run(30);
        assert_eq!((cluster.update_state(), &cluster.service().spec), (v1::UpdateState::RollbackCompleted, &Some(protected.0)));

        let before = cluster.log.state.clone();
        cluster.update(open);
        let is_allowed = |named: &str| rcon_planner::protection::check(&before, &cluster.log.state, &["web"], &[named.to_owned()]).is_ok();
        assert_eq!(["other", "web"].map(is_allowed), [false, true]);
    }
}

#[test]
fn a_service_on_an_internal_network_needs_such_nodes_only_with_a_published_port() {
    let port = v1::ServicePort { protocol: "tcp".into(), published: 8080, target: 80, ..Default::default() };
    for (ports, spread) in [(Vec::new(), [1, 1]), (vec![port], [2, 0])] {
        let mut cluster = mixed_cluster();
        let id = NetworkId::from_bytes([77; 16]);
        let spec = Some(v1::NetworkSpec { name: "inner".into(), driver: "overlay".into(), internal: true, ..Default::default() });
        cluster.log.apply(vec![Op::CreateNetwork(v1::Network { id: id_bytes(id), spec, ..Default::default() })]);
        let attachment = v1::NetworkAttachment { network: id.to_string(), ..Default::default() };
        let attached = web(2).container(|container| container.networks.push(attachment));
        cluster.create(attached.with(|spec| spec.endpoint = Some(v1::EndpointSpec { ports, ..Default::default() })));
        cluster.run(10);
        assert_eq!(cluster.spread(), spread);
    }
}
