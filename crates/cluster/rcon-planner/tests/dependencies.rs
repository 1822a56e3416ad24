//! `depends_on`.

use rcon_proto::v1::{self, Availability, DependencyCondition, FailureAction, RestartCondition, UpdateState};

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
    assert_eq!(
        cluster.pending_reasons(),
        ["waiting for service db to be created; deploy it, or run `rconctl service create --name db IMAGE`"]
    );
    cluster.create(database("unhealthy"));
    assert!(cluster.run(10).is_empty());
    assert_eq!(cluster.pending_reasons(), ["waiting for service db to be healthy; `rconctl service ps --no-trunc db` shows its tasks"]);
    cluster.log.change_leader();
    cluster.update(database("postgres"));
    let events = cluster.run(20);
    assert!(matches!(&events[..], [.., db, web] if db.ends_with("up 1 postgres") && web.ends_with("up 1 v1")), "{events:?}");
}

#[test]
fn a_dependency_that_has_become_unhealthy_and_still_runs_is_not_healthy() {
    let mut cluster = Cluster::new(1);
    cluster.create(database("hangs"));
    cluster.run(10);
    cluster.create(after("db", DependencyCondition::Healthy, web(1)));
    assert!(cluster.run(10).is_empty());
    assert_eq!(cluster.pending_reasons(), ["waiting for service db to be healthy; `rconctl service ps --no-trunc db` shows its tasks"]);
    cluster.update(database("postgres"));
    let events = cluster.run(20);
    assert!(matches!(&events[..], [.., db, web] if db.ends_with("up 1 postgres") && web.ends_with("up 1 v1")), "{events:?}");
}

#[test]
fn a_withdrawn_task_of_a_global_service_holds_nothing_back_once_its_node_is_down() {
    let mut cluster = Cluster::new(1);
    cluster.create(global().named("db").image("hangs"));
    cluster.run(10);
    cluster.disconnect(1);
    cluster.add_node(2);
    cluster.create(after("db", DependencyCondition::Healthy, web(1)));
    let events = cluster.run(5);
    assert!(events.iter().any(|event| event.ends_with("up 1 v1")), "{events:?}");
}

#[test]
fn services_that_wait_for_each_other_stay_pending_and_say_so() {
    let mut cluster = Cluster::new(1);
    cluster.create(after("db", DependencyCondition::Healthy, web(1)));
    cluster.create(after("web", DependencyCondition::Healthy, database("postgres")));
    assert!(cluster.run(10).is_empty());
    assert!(cluster.pending_reasons().iter().any(|reason| reason.contains(" to be healthy; ")), "{:?}", cluster.pending_reasons());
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
    assert_eq!(cluster.pending_reasons(), ["waiting for service db to be healthy; `rconctl service ps --no-trunc db` shows its tasks"]);
}

#[test]
fn a_service_cannot_depend_on_itself_or_on_what_is_no_name() {
    for name in ["web", "a b", ""] {
        assert!(rcon_planner::validate(&after(name, DependencyCondition::Started, web(1)).0).is_err(), "{name}");
    }
}

/// Runs the service on `h1` and `h2`, and updates it to `v2` while its database on `h3` does not become healthy.
fn held_update(spec: Spec) -> Cluster {
    let spec = after("db", DependencyCondition::Healthy, spec.constraint("node.hostname!=h3"));
    let mut cluster = Cluster::new(3);
    cluster.create(database("postgres").constraint("node.hostname==h3"));
    cluster.create(spec.clone());
    cluster.run(10);
    cluster.update(database("unhealthy").constraint("node.hostname==h3"));
    cluster.update(spec.image("v2"));
    cluster.run(10);
    cluster
}

#[test]
fn slots_go_on_with_their_own_version_while_an_update_is_held() {
    let crash: fn(&mut Cluster, u16) = |cluster, slot| cluster.exit(slot.into(), 1);
    let drain: fn(&mut Cluster, u16) = |cluster, node| cluster.set_availability(node, Availability::Drain);
    let power_off: fn(&mut Cluster, u16) = |cluster, node| cluster.disconnect(node);
    for (name, fault) in [("crash", crash), ("drain", drain), ("power off", power_off)] {
        // The held task is in slot 1, whose old task is on h1.
        for (spec, number) in [(web(2), 1), (web(2), 2), (web(2).start_first(), 1), (web(2).start_first(), 2)] {
            let mut cluster = held_update(spec);
            fault(&mut cluster, number);
            let starts: Vec<String> = cluster.run(30).into_iter().filter(|event| event.contains(" up ")).collect();
            assert!(matches!(&starts[..], [only] if only.ends_with(&format!("up {number} v1"))), "{name} {number}: {starts:?}");
            assert_eq!((cluster.view().running_tasks, cluster.pending_reasons().len()), (2, 1), "{name} {number}");

            cluster.update(database("postgres").constraint("node.hostname==h3"));
            cluster.run(30);
            assert!(cluster.view().converged, "{name} {number}");
        }
    }
}

#[test]
fn a_held_update_restarts_nothing_that_the_restart_policy_would_not() {
    let mut cluster = held_update(web(2).restart(|policy| policy.set_condition(RestartCondition::OnFailure)));
    cluster.exit(1, 0);
    cluster.exit(2, 0);
    assert!(cluster.run(30).is_empty());
}

#[test]
fn a_held_update_fails_at_its_deadline_whatever_the_earlier_version_does() {
    let actions = [
        (FailureAction::Pause, UpdateState::Paused),
        (FailureAction::Rollback, UpdateState::RollbackCompleted),
        (FailureAction::Continue, UpdateState::Completed),
    ];
    for (action, outcome) in actions {
        for (image, replicas) in [("v1", 2), ("crash", 1), ("crash", 2), ("unhealthy", 1)] {
            let spec = web(replicas).image(image).on_failure(action).update(|update| update.deadline_ms = Some(60_000));
            let mut cluster = held_update(spec);
            cluster.run(49);
            assert_eq!(cluster.update_state(), UpdateState::Updating, "{image} {replicas} {action:?}");
            cluster.run(2);
            let status = cluster.update_status();
            assert_eq!(status.state(), outcome, "{image} {replicas} {action:?}");
            assert!(status.message.contains("within the deadline of 60 s: waiting for service db to be healthy"), "{status:?}");
        }
    }
}

#[test]
fn the_deadline_of_an_update_begins_when_the_job_that_holds_it_has_ended() {
    let migration = || job(1).named("migrate");
    let api = after("migrate", DependencyCondition::CompletedSuccessfully, web(1).named("api"));
    for (dependency, condition) in [("migrate", DependencyCondition::CompletedSuccessfully), ("api", DependencyCondition::Healthy)] {
        let spec = after(dependency, condition, web(1)).update(|update| update.deadline_ms = Some(60_000));
        let mut cluster = Cluster::new(1);
        [migration(), api.clone(), spec.clone()].into_iter().for_each(|spec| cluster.create(spec));
        cluster.run(20);
        [migration().image("endless"), api.clone().image("v2"), spec.image("v2")].into_iter().for_each(|spec| cluster.update(spec));
        cluster.run(200);
        assert_eq!(cluster.update_state(), UpdateState::Updating, "{dependency}");
        cluster.update(migration().forced());
        cluster.run(30);
        assert_eq!((cluster.update_state(), cluster.view().converged), (UpdateState::Completed, true), "{dependency}");
    }
}

#[test]
fn a_held_update_that_was_paused_replaces_nothing_when_its_dependency_recovers() {
    let mut cluster = held_update(web(2).update(|update| update.deadline_ms = Some(60_000)));
    cluster.exit(1, 1);
    cluster.run(51);
    cluster.update(database("postgres").constraint("node.hostname==h3"));
    let events = cluster.run(30);
    assert!(events.iter().all(|event| event.ends_with("postgres") || event.ends_with("unhealthy")), "{events:?}");
    assert_eq!((cluster.update_state(), cluster.view().running_tasks), (UpdateState::Paused, 2));
}

#[test]
fn a_migration_that_has_finished_satisfies_its_dependents_after_its_placement_has_changed() {
    let migration = web(1).named("migrate").image("batch").restart(|policy| policy.set_condition(RestartCondition::None));
    let mut cluster = Cluster::new(2);
    cluster.create(migration.clone().constraint("node.hostname==h1"));
    cluster.run(10);
    cluster.update(migration.constraint("node.hostname==h2"));
    cluster.create(after("migrate", DependencyCondition::CompletedSuccessfully, web(1)));
    assert_eq!(cluster.run(10), ["1 up 1 v1"]);
}

#[test]
fn a_pending_task_has_a_typed_reason() {
    let reasons = |cluster: &Cluster| -> Vec<v1::PendingReason> {
        let ids: Vec<_> = cluster.log.state.pending_tasks().map(|(id, _)| id).collect();
        rcon_planner::explain_pending(&cluster.log.state, &ids).into_values().map(|(reason, _)| reason).collect()
    };
    let mut cluster = Cluster::running(1, after("db", DependencyCondition::Healthy, web(1).constraint("node.hostname==h9")));
    assert_eq!(reasons(&cluster), [v1::PendingReason::Dependency]);
    cluster.create(database("postgres"));
    cluster.run(10);
    assert_eq!(reasons(&cluster), [v1::PendingReason::NoNode]);
}
