//! Which specification a rollback restores after several changes.

use rcon_planner::status_after;
use rcon_proto::{
    convert::id_bytes,
    format::PREVIOUS,
    secrets::SecretId,
    v1::{self, FailureAction, ServiceChange, UpdateState, op::Op},
};

use crate::harness::{Cluster, specs::*, upgrade::WITH_PINS};

const SECRET: SecretId = SecretId::from_bytes([5; 16]);

fn with_secret(spec: Spec) -> Spec {
    let secret = v1::SecretReference { name: "password".into(), secret_id: id_bytes(SECRET), data_version: 1, ..Default::default() };
    spec.task(|task| task.secrets.push(secret))
}

fn put_secret(cluster: &mut Cluster) {
    let state = &cluster.log.state;
    let secret =
        state.secret(SECRET).cloned().unwrap_or_else(|| v1::Secret { id: id_bytes(SECRET), name: "password".into(), ..Default::default() });
    let update = |(_, service): (_, &v1::Service)| {
        let spec = service.spec.as_ref().unwrap().with_secret_version(SECRET, secret.data_version + 1);
        let status = Some(status_after(Some(service), &spec, ServiceChange::Update, cluster.log.now_ms));
        v1::SetServiceStatus { service_id: service.id.clone(), spec_version: service.spec_version, status }
    };
    let updated_services = state.services_of_secret(SECRET).map(update).collect();
    let data = Some(v1::SecretData { data: "data".into(), ..Default::default() });
    cluster.log.apply(vec![Op::PutSecret(v1::PutSecret { secret: Some(secret), data, updated_services, skipped_services: Vec::new() })]);
}

/// Stores the leader's verdict that the service serves.
fn mark_serving(cluster: &mut Cluster) {
    let (service_id, spec_version) = (cluster.service().id.clone(), cluster.service().spec_version);
    let verdict = Some(v1::Verdict { state: v1::VerdictState::Serving.into(), ..Default::default() });
    cluster.log.apply(vec![Op::SetServiceVerdict(v1::SetServiceVerdict { service_id, spec_version, verdict })]);
}

fn serving(spec: Spec) -> Cluster {
    let mut cluster = Cluster::running(1, spec);
    mark_serving(&mut cluster);
    cluster
}

#[test]
fn a_new_secret_during_an_unfinished_update_keeps_the_rollback_target() {
    for (seconds, state) in [(1, UpdateState::Updating), (10, UpdateState::Paused)] {
        let mut cluster = Cluster::new(1);
        put_secret(&mut cluster);
        cluster.create(with_secret(web(3)));
        cluster.run(10);
        mark_serving(&mut cluster);
        cluster.update(with_secret(web(3)).image("crash"));
        cluster.run(seconds);
        assert_eq!(cluster.update_state(), state);
        put_secret(&mut cluster);
        cluster.run(20);
        cluster.roll_back();
        cluster.run(20);
        assert_eq!(cluster.service().spec, Some(with_secret(web(3)).0));
        assert!(cluster.view().converged);
    }
}

#[test]
fn a_failed_specification_is_no_rollback_target_except_in_the_log_of_an_old_format() {
    for (format, expected) in [(Some(WITH_PINS), web(2).image("missing")), (Some(PREVIOUS), web(2)), (None, web(2))] {
        let mut cluster = if format.is_some() { Cluster::running(1, web(2)) } else { serving(web(2)) };
        cluster.update(web(2).image("missing"));
        cluster.run(10);
        if let Some(format) = format {
            cluster.store_as(format);
        }
        cluster.update(web(2).image("v3"));
        assert_eq!(cluster.service().previous_spec, Some(expected.0), "format {format:?}");
    }
}

#[test]
fn a_bad_update_is_rolled_back_although_the_service_was_relabelled_during_it() {
    let bad = web(3).image("crash").on_failure(FailureAction::Rollback);
    let mut cluster = serving(web(3));
    cluster.update(bad.clone());
    cluster.run(1);
    cluster.update(bad.label());
    cluster.run(30);
    assert_eq!((cluster.update_state(), &cluster.service().spec), (UpdateState::RollbackCompleted, &Some(web(3).0)));
}

#[test]
fn a_paused_update_whose_tasks_have_run_for_long_becomes_the_rollback_target_in_the_log_of_the_previous_format() {
    let plain = web(1).image("v2");
    let (monitored, with_window) = (plain.clone().monitor(120_000), plain.clone().restart(|policy| policy.window_ms = 120_000));
    for (spec, seconds, target) in [
        (&plain, 30, "v1"),
        (&plain, 70, "v2"),
        (&monitored, 70, "v1"),
        (&monitored, 130, "v2"),
        (&with_window, 70, "v1"),
        (&with_window, 130, "v2"),
    ] {
        let mut cluster = Cluster::running(1, web(1));
        cluster.update(spec.clone());
        cluster.run(4);
        cluster.exit(1, 1);
        cluster.run(seconds);
        assert_eq!(cluster.update_state(), UpdateState::Paused);
        cluster.store_as(PREVIOUS);
        cluster.update(web(1).image("v3"));
        assert_eq!(cluster.service().previous_spec.clone().unwrap().task.unwrap().container.unwrap().image, target);
    }
}
