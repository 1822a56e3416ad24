//! `depends_on`.

use rcon_proto::v1::{self, DependencyCondition};

use crate::harness::{Cluster, specs::*};

fn after(service: &str, condition: DependencyCondition, spec: Spec) -> Spec {
    let dependency = v1::ServiceDependency { service: service.into(), condition: condition.into(), optional: false };
    spec.with(|spec| spec.depends_on.push(dependency))
}

fn database(image: &str) -> Spec {
    web(1).named("db").image(image).container(|container| container.health = Some(v1::HealthCheck::default()))
}

#[test]
fn a_service_waits_visibly_until_its_dependency_exists_and_is_healthy() {
    let mut cluster = Cluster::new(1);
    cluster.create(after("db", DependencyCondition::Healthy, web(1)));
    assert!(cluster.run(10).is_empty());
    assert_eq!(cluster.pending_reasons(), ["waiting for service db to be created"]);
    cluster.create(database("unhealthy"));
    assert!(cluster.run(10).is_empty());
    assert_eq!(cluster.pending_reasons(), ["waiting for service db to be healthy"]);
    cluster.log.change_leader();
    cluster.update(database("postgres"));
    let events = cluster.run(20);
    assert!(matches!(&events[..], [.., db, web] if db.ends_with("up 1 postgres") && web.ends_with("up 1 v1")), "{events:?}");
}

#[test]
fn started_needs_a_task_on_a_node_but_no_health() {
    let mut cluster = Cluster::new(1);
    cluster.create(database("unhealthy").constraint("node.labels.disk==ssd"));
    cluster.create(after("db", DependencyCondition::Started, web(1)));
    assert!(cluster.run(10).is_empty());
    cluster.label(1, "disk", "ssd");
    assert_eq!(cluster.run(10), ["1 up 1 v1"]);
}

#[test]
fn completion_needs_exit_code_0_unless_the_dependency_is_optional() {
    for (image, optional, starts) in [("batch", false, true), ("crash", false, false), ("crash", true, true)] {
        let mut cluster = Cluster::new(1);
        cluster.create(job(1).named("migrate").image(image));
        cluster.create(
            after("migrate", DependencyCondition::CompletedSuccessfully, web(1)).with(|spec| spec.depends_on[0].optional = optional),
        );
        let start = cluster.run(20).into_iter().find(|event| event.ends_with("v1"));
        assert_eq!(start.as_deref(), starts.then_some("4 up 1 v1"), "{image} {optional}");
    }
}

#[test]
fn an_update_waits_but_restarts_and_further_replicas_do_not() {
    let spec = |replicas| after("db", DependencyCondition::Healthy, web(replicas));
    let mut cluster = Cluster::new(1);
    cluster.create(database("postgres"));
    cluster.create(spec(1));
    cluster.run(10);
    cluster.update(database("unhealthy"));
    cluster.run(10);
    cluster.exit(1, 1);
    cluster.update(spec(2));
    cluster.run(20);
    assert_eq!(cluster.view().running_tasks, 2);
    cluster.update(spec(2).image("v2"));
    assert!(cluster.run(20).is_empty());
    assert_eq!(cluster.pending_reasons(), ["waiting for service db to be healthy"]);
}

#[test]
fn a_service_cannot_depend_on_itself_or_on_what_is_no_name() {
    for name in ["web", "a b", ""] {
        assert!(rcon_planner::validate(&after(name, DependencyCondition::Started, web(1)).0).is_err(), "{name}");
    }
}
