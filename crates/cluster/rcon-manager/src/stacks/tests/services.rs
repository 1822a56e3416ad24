//! What a deploy does to services, and when it may.

use std::time::Duration;

use rcon_proto::{
    format::{CURRENT, PREVIOUS},
    v1::{self, ServiceField as Field, VerdictState, op::Op},
};
use rcon_state::ObjectKey;
use rcon_types::Role;

use super::{
    container, deploy, job, judge, options, planned, refusals, request, secret, serve, served, service, spec, start, steps, with_secrets,
};
use crate::{
    fixture::{Fixture, service_spec},
    limits::JOB_RUN_WAIT,
    random,
    secrets::put,
    services::spec::normalise,
    stacks::{jobs, release::check_ticket, rollback},
};

#[test]
fn an_unchanged_stack_makes_no_release_even_after_a_forced_update() {
    let mut fixture = served(request([spec("web", "1")]));
    let v1::Service { id: service_id, spec_version, spec: mut forced, .. } = service(&fixture, "web");
    forced.as_mut().unwrap().task.as_mut().unwrap().force_update = 3;
    let change = v1::ServiceChange::Update.into();
    fixture.apply(vec![Op::UpdateService(v1::UpdateService { service_id, spec_version, change, spec: forced, ..Default::default() })]);
    let change = planned(&fixture, request([spec("web", "1")])).change;
    assert_eq!((change.release, change.services.len(), change.rejudged_services.len()), (None, 0, 1));
}

#[test]
fn a_service_that_left_the_files_is_pruned_or_becomes_an_orphan() {
    let fixture = served(request([spec("db", "1"), spec("old", "1"), spec("web", "1")]));
    let next = request([spec("db", "1"), spec("new", "1"), spec("web", "2")]);
    assert_eq!(steps(&planned(&fixture, next.clone())), ["Remove old", "Create new", "Update web"]);
    let plan = planned(&fixture, v1::DeployRequest { prune: false, ..next });
    assert!(plan.warnings.concat().contains("service `old` is not in this deploy"));
    let release = plan.change.release.unwrap();
    assert_eq!([release.created, release.updated, release.orphans], [["new"], ["web"], ["old"]]);
}

#[test]
fn all_refused_services_are_reported_together() {
    let mut fixture = served(request([spec("web", "1")]));
    fixture.add_service("other", &[], Some(80));
    let ports = ["a", "b"].map(|name| service_spec(name, &[], Some(80)));
    let plan = planned(&fixture, request([spec("other", "1"), job("web", "1")].into_iter().chain(ports)));
    let taken = "--publish: port 80/tcp is in use by service `other`";
    let expected = ["service `other` exists, and is not part of this stack", "the mode of service `web` cannot be changed", taken, taken];
    assert_eq!(refusals(&plan), expected);
    assert!(plan.refusals[1].failure.as_ref().unwrap().hint().contains("rconctl service rm web"));
}

#[test]
fn ports_pass_between_services_but_two_cannot_have_one() {
    let on = |name, port| service_spec(name, &[], Some(port));
    let mut fixture = served(request([on("a", 81), on("b", 82)]));
    deploy(&mut fixture, request([on("a", 82), on("b", 81)]));
    let plan = planned(&fixture, request([on("new", 81), on("newer", 81)]));
    assert_eq!(refusals(&plan), ["--publish: port 81/tcp is in use by service `new`"]);
}

#[test]
fn an_allow_list_may_name_a_later_service_of_the_same_request() {
    let mut fixture = Fixture::new();
    let network = fixture.add_network("app", false);
    let mut db = service_spec("db", &[network], None);
    db.policy = Some(v1::NetworkPolicy { allow_from: Some(v1::AllowList { entries: vec!["web".to_owned()] }), ..Default::default() });
    let warnings = |specs: Vec<v1::ServiceSpec>| planned(&fixture, request(specs)).objects.remove(0).warnings;
    assert_eq!(warnings(vec![db.clone(), service_spec("web", &[network], None)]), [""; 0]);
    assert!(warnings(vec![db]).concat().contains("no service matches `web`"));
}

#[test]
fn an_image_that_no_node_could_parse_is_refused() {
    for (image, reason) in [("web:", "tag is empty"), ("Web", "lower-case"), ("/web", "its name"), ("web@sha256:1", "its digest")] {
        let refusal = normalise(&Fixture::new().state, spec("web", image)).unwrap_err();
        assert!(refusal.message.contains(reason), "{image}: {refusal:?}");
    }
}

#[test]
fn a_refusal_names_its_field() {
    type Damage = fn(&mut v1::ServiceSpec);
    fn task(spec: &mut v1::ServiceSpec) -> &mut v1::TaskSpec {
        spec.task.get_or_insert_default()
    }
    let cases: [(Field, Damage); 21] = [
        (Field::Hostname, |spec| container(spec).hostname.push_str("{{.Nothing}}")),
        (Field::Log, |spec| container(spec).log.get_or_insert_default().options.extend([("x".to_owned(), String::new())])),
        (Field::AllowTo, |spec| spec.policy.get_or_insert_default().allow_to.get_or_insert_default().entries.push("?".to_owned())),
        (Field::DependsOn, |spec| spec.depends_on.push(Default::default())),
        (Field::Unspecified, |spec| spec.mode = i32::MAX),
        (Field::Replicas, |spec| spec.replicas = Some(u64::MAX)),
        (Field::MaxConcurrent, |spec| spec.max_concurrent = Some(2)),
        (Field::Schedule, |spec| spec.schedule.push_str("@daily")),
        (Field::Update, |spec| spec.update.get_or_insert_default().delay_ms = u64::MAX),
        (Field::Rollback, |spec| spec.rollback.get_or_insert_default().delay_ms = u64::MAX),
        (Field::Restart, |spec| task(spec).restart.get_or_insert_default().window_ms = u64::MAX),
        (Field::Constraints, |spec| task(spec).placement.get_or_insert_default().constraints.push("node.id".to_owned())),
        (Field::Spread, |spec| task(spec).placement.get_or_insert_default().spread.push("rack".to_owned())),
        (Field::Networks, |spec| container(spec).networks.push(v1::NetworkAttachment { network: "absent".into(), ..Default::default() })),
        (Field::Ports, |spec| *spec = service_spec("web", &[], Some(80))),
        (Field::Routes, |spec| spec.routes.push(v1::Route::default())),
        (Field::Secrets, |spec| task(spec).secrets.push(v1::SecretReference { name: "absent".into(), ..Default::default() })),
        (Field::Image, |spec| container(spec).image.clear()),
        (Field::Hostname, |spec| container(spec).hostname.push_str("two words")),
        (Field::StopSignal, |spec| container(spec).stop_signal.push_str("SIGFLY")),
        (Field::CapAdd, |spec| container(spec).security.get_or_insert_default().cap_add.push("FLY".to_owned())),
    ];
    let mut fixture = Fixture::new();
    fixture.create_service(normalise(&fixture.state, service_spec("old", &[], Some(80))).unwrap());
    for (field, damage) in cases {
        let mut spec = service_spec("web", &[], None);
        damage(&mut spec);
        let refused = planned(&fixture, request([spec])).refusals.remove(0);
        assert_eq!(refused.refused_field(), field, "{:?}", refused.failure);
    }
}

#[test]
fn a_variable_that_is_not_set_blanks_no_value() {
    let with = |value: &str, set: &[&str], unset: &[&str]| {
        let mut web = spec("web", "1");
        container(&mut web).env = vec![format!("PASSWORD={value}")];
        let [set_variables, unset_variables] = [set, unset].map(|names| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        v1::DeployRequest { set_variables, unset_variables, ..request([web]) }
    };
    let is_refused = |before, after| !planned(&served(before), after).refusals.is_empty();
    assert!(is_refused(with("a", &["KEY"], &[]), with("a-", &[], &["KEY"])));
    assert!(is_refused(with("written in the file", &[], &[]), with("", &[], &["KEY"])));
    assert!(!is_refused(with("a", &["KEY"], &[]), with("", &[], &[])), "it is set to the empty text");
    assert!(!is_refused(with("a", &[], &["OPTIONAL"]), with("b", &[], &["OPTIONAL"])));

    // Docker's client records no variables.
    let mut fixture = Fixture::new();
    fixture.create_service(planned(&fixture, with("a", &[], &[])).objects.remove(0).spec.unwrap());
    assert_eq!(["a", "b"].map(|value| planned(&fixture, with(value, &[], &["KEY"])).refusals.len()), [0, 1]);
}

#[test]
fn a_ticket_commits_once_and_never_after_a_later_one() {
    let mut fixture = served(request([spec("web", "1")]));
    let ticket = deploy(&mut fixture, request([spec("web", "2")]));
    let check = |fixture: &Fixture, ticket| {
        check_ticket(&fixture.state, &v1::ReleaseOptions { ticket, ..options() }).map(|update| update.map(|update| update.release))
    };
    assert_eq!([check(&fixture, ticket), check(&fixture, ticket + 1)], [Ok(Some(2)), Ok(None)]);
    assert!(check(&fixture, u64::MAX).is_err());
    deploy(&mut fixture, request([spec("web", "2")]));
    assert!(check(&fixture, ticket).unwrap_err().message.contains("superseded"));

    let last = deploy(&mut fixture, request([spec("web", "3")]));
    fixture.apply(vec![Op::RemoveService(service(&fixture, "web").id)]);
    assert!(check(&fixture, last).unwrap_err().message.contains("was removed"));
}

#[test]
fn a_change_waits_for_a_migration_and_a_removal_for_a_scheduled_run() {
    let billing = |image| v1::ServiceSpec { schedule: "@daily".to_owned(), ..job("billing", image) };
    let mut fixture = served(request([job("migrate", "1"), billing("1"), spec("web", "1")]));
    let migration = start(&mut fixture, "migrate");
    start(&mut fixture, "billing");
    let blocking = |fixture: &Fixture, specs: &[v1::ServiceSpec]| {
        let jobs = jobs::blocking(&fixture.state, &planned(fixture, request(specs.to_vec())));
        jobs.into_iter().map(|job| format!("{} {}", job.label, job.is_ended)).collect::<Vec<_>>().join(", ")
    };
    assert_eq!(blocking(&fixture, &[job("migrate", "1"), billing("1"), spec("web", "1")]), "");
    assert_eq!(blocking(&fixture, &[job("migrate", "1"), billing("2"), spec("web", "2")]), "job `migrate` of release 1 false");
    assert_eq!(blocking(&fixture, &[job("migrate", "2"), billing("1")]), "job `migrate` of release 1 true");
    fixture.report_task(migration, v1::TaskState::Complete);
    assert_eq!(blocking(&fixture, &[job("migrate", "2")]), "job `billing` of release 1 true");
}

#[test]
fn each_wait_for_a_job_has_an_end() {
    let mut fixture = Fixture::new();
    deploy(&mut fixture, request([job("migrate", "1")]));
    start(&mut fixture, "migrate");
    for (verdict, max_wait) in
        [(VerdictState::Progressing, None), (VerdictState::Serving, Some(JOB_RUN_WAIT)), (VerdictState::Failed, Some(Duration::ZERO))]
    {
        judge(&mut fixture, "migrate", verdict);
        let running = jobs::blocking(&fixture.state, &planned(&fixture, request([job("migrate", "2")]))).remove(0);
        assert_eq!((running.max_wait, running.waiting().as_str()), (max_wait, "job `migrate` of release 1, which is still running"));
    }
}

#[test]
fn the_change_or_removal_of_a_scheduled_job_conflicts_with_the_start_of_a_run() {
    let billing = |image| v1::ServiceSpec { schedule: "@daily".to_owned(), ..job("billing", image) };
    let fixture = served(request([billing("1")]));
    let key = ObjectKey::Service(fixture.state.service_by_name("billing").unwrap());
    let relies = [billing("1"), billing("2"), spec("web", "1")].map(|next| planned(&fixture, request([next])).relies_on.contains(&key));
    assert_eq!(relies, [false, true, true]);
}

#[test]
fn repeating_a_deploy_repeats_a_failed_job() {
    let mut fixture = Fixture::new();
    deploy(&mut fixture, request([job("migrate", "1")]));
    assert!(planned(&fixture, request([job("migrate", "1")])).is_unchanged());
    judge(&mut fixture, "migrate", VerdictState::Failed);
    deploy(&mut fixture, request([job("migrate", "1")]));
    assert_eq!(service(&fixture, "migrate").status.unwrap().job.unwrap().iteration, 2);
}

#[test]
fn every_way_to_a_new_template_is_refused_until_the_node_is_upgraded() {
    let tied = |image| {
        let mut db = with_secrets(spec("db", image), &["key"]);
        db.task.as_mut().unwrap().placement.get_or_insert_default().constraints = vec!["node.hostname==h2".to_owned()];
        v1::DeployRequest { secrets: vec![secret("key", Some("old"))], ..request([db]) }
    };
    let mut fixture = Fixture::new();
    let node = fixture.add_node(2, Role::Worker);
    serve(&mut fixture, tied("db:1"));
    serve(&mut fixture, tied("db:2"));
    fixture.run_task(fixture.state.service_by_name("db").unwrap(), 1, node);
    let refused = |fixture: &Fixture| {
        let data = v1::PutSecretRequest { name: "key".to_owned(), data: Some("new".into()), ..Default::default() };
        [
            normalise(&fixture.state, tied("db:3").services.remove(0).spec.unwrap()).err().map(|failure| failure.message),
            refusals(&planned(fixture, tied("db:3"))).pop(),
            refusals(&rollback::plan(&fixture.state, &options(), 0, 1).unwrap()).pop(),
            put::decide(&fixture.state, &data, random::id().unwrap(), 1).err().map(|failure| failure.message),
        ]
    };
    fixture.set_format(node, PREVIOUS);
    for (way, refusal) in refused(&fixture).into_iter().enumerate() {
        assert!(refusal.as_ref().is_some_and(|message| message.contains("h2")), "{way}: {refusal:?}");
    }
    let scaled = v1::ServiceSpec { replicas: Some(0), ..service(&fixture, "db").spec.unwrap() };
    assert_eq!(normalise(&fixture.state, scaled.clone()), Ok(scaled));
    fixture.set_format(node, CURRENT);
    assert_eq!(refused(&fixture), [const { None }; 4]);
}
