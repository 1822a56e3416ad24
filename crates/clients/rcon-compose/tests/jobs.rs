//! The top-level `jobs`, and the jobs that the steps of `pre_start` become.

use rcon_proto::{
    policy,
    services::{CONCURRENCY_LABEL, PRE_START_LABEL},
    v1::{self, RestartCondition, ServiceMode},
};

use crate::files::{assert_has, compose, lines, web};

#[test]
fn a_job_is_scheduled_or_runs_at_a_deploy_only_if_a_service_needs_it() {
    let files = compose(
        "services: {web: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}}
jobs:
  migrate: {image: a, triggers: {manual: true}}
  dump: {extends: migrate}
  restore: {image: a, depends_on: [dump], triggers: {manual: true}}
  clean: {image: a, triggers: {schedule: [{cron: '0 3 * * *', timezone: UTC}]}}",
    );
    assert_eq!(lines(&files.diagnostics().warnings), [""; 0]);
    for (key, replicas, schedule) in [("migrate", None, ""), ("dump", Some(0), ""), ("restore", Some(0), ""), ("clean", None, "0 3 * * *")]
    {
        let spec = files.spec(key);
        assert_eq!(compose(files.yaml()).spec(key), spec, "`stack config` keeps the meaning");
        assert_eq!((spec.mode(), spec.replicas, spec.schedule.as_str()), (ServiceMode::ReplicatedJob, replicas, schedule), "{key}");
        assert_eq!(spec.task.unwrap().restart.unwrap().condition(), RestartCondition::None);
    }
}

#[test]
fn a_trigger_that_a_schedule_cannot_follow_is_refused() {
    for (keys, schedule, part) in [
        ("", "'0 3 * * *', '0 4 * * *'", "one schedule"),
        ("", "{cron: '0 3 * * *', missed_fires: skip}", "made up"),
        ("depends_on: [clean]", "'0 3 * * *'", "runs on its schedule"),
    ] {
        let files = web(keys).overridden(&format!("jobs: {{clean: {{image: a, triggers: {{schedule: [{schedule}]}}}}}}"));
        assert_has(&files.error(), &[part]);
    }
    assert_has(&compose("services: {a: {image: a}}\njobs: {a: {image: a}}").error(), &["a job has the same name"]);
    assert_has(&web("").overridden("jobs: {web: {image: a}}").error(), &["in different files"]);
}

#[test]
fn a_schedule_has_its_time_zone_and_forbids_concurrency_by_default() {
    for (keys, schedule, concurrency) in [
        ("", "@daily", "forbid"),
        ("concurrency: forbid", "@daily", "forbid"),
        ("concurrency: queue, timezone: Europe/Paris", "CRON_TZ=Europe/Paris @daily", "queue"),
    ] {
        let job = format!("jobs: {{clean: {{image: a, triggers: {{schedule: [{{cron: '@daily', {keys}}}]}}}}}}");
        let spec = web("").overridden(&job).spec("clean");
        assert_eq!((spec.schedule.as_str(), spec.labels[CONCURRENCY_LABEL].as_str()), (schedule, concurrency));
    }
}

#[test]
fn steps_run_in_order_with_the_services_settings_but_not_its_names() {
    let files = compose(
        "services:
  db: {image: a, deploy: {x-rcon: {allow_from: [web]}}}
  web:
    build: .
    command: serve
    container_name: shop
    environment: {A: 1, B: 2}
    ports: ['80:80']
    volumes: ['./data:/data']
    networks: {default: {aliases: [www], ipv4_address: 10.0.0.5}}
    healthcheck: {test: 'true'}
    depends_on: [db]
    deploy: {replicas: 3, x-rcon: {allow_to: none}}
    pre_start:
      - {command: migrate, environment: {B: 3}}
      - {image: busybox, user: root, per_replica: false}",
    );
    assert_eq!(lines(&files.diagnostics().warnings), [""; 0]);
    let awaited = |key: &str| files.spec(key).depends_on.iter().map(|other| other.service.as_str()).collect::<Vec<_>>().join(" ");
    assert_eq!(awaited("web-pre_start-2"), "shop_db shop_web-pre_start-1");
    assert_eq!(awaited("web"), "shop_db shop_web-pre_start-1 shop_web-pre_start-2");

    let step = files.spec("web-pre_start-1");
    assert_eq!((step.mode(), step.replicas, step.labels[PRE_START_LABEL].as_str()), (ServiceMode::ReplicatedJob, None, "shop_web"));
    assert!(step.endpoint.unwrap().ports.is_empty() && step.policy == files.spec("web").policy);
    let container = step.task.unwrap().container.unwrap();
    assert_eq!([vec![container.image], container.command, container.env].concat(), ["shop_web", "migrate", "A=1", "B=3"]);
    assert_eq!((container.mounts, container.health), (files.container().mounts, Some(v1::HealthCheck::default())));
    assert!(container.networks[0].aliases == ["web-pre_start-1"] && container.networks[0].ipv4.is_empty());
    let second = files.spec("web-pre_start-2").task.unwrap().container.unwrap();
    assert!(second.image == "busybox" && second.command.is_empty());

    let allowed = policy::read(&files.spec("db").policy.unwrap()).allow_from.unwrap();
    assert_eq!(allowed.len(), 3);
}

#[test]
fn a_step_that_a_job_cannot_stand_for_is_refused() {
    for (keys, part) in [
        ("pre_start: [{command: a, per_replica: true}], scale: 2", "once for its service"),
        ("pre_start: [{command: a}], deploy: {mode: global}", "not on each node"),
        ("pre_start: [{command: a}], volumes: [/data]", "each task has at /data"),
        ("pre_start: [{pre_start: [{command: a}]}]", "cannot have this key"),
    ] {
        assert_has(&web(keys).error(), &["pre_start[0]", part]);
    }
    assert_eq!(lines(&web("pre_start: [{command: a, per_replica: true}]").diagnostics().errors), [""; 0]);
}
