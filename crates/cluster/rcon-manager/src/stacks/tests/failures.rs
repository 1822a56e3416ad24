//! Automatic rollbacks.

use rcon_proto::{
    Message,
    v1::{self, TaskState, op::Op},
};

use super::{container, deploy, fail, images, job, planned, request, serve, served, service, spec, start, with_secrets};
use crate::{
    fixture::{Fixture, now},
    random,
    stacks::rollback,
    transaction::{op, transaction},
};

fn with_data(name: &str, image: &str) -> v1::ServiceSpec {
    let mut spec = spec(name, image);
    let source = Some(v1::mount::Source::Bind(v1::BindMount { source: "/data".to_owned(), ..Default::default() }));
    container(&mut spec).mounts.push(v1::Mount { target: "/data".to_owned(), source, ..Default::default() });
    spec
}

#[test]
fn a_failed_release_is_rolled_back_except_for_what_may_have_changed_data() {
    let version = |image: &str| {
        let mut files = request([
            spec("paused", image),
            with_data("db", image),
            with_data("idle", image),
            job("migrate", image),
            job("unrun", image),
            spec("web", image),
        ]);
        files.services[0].kept_on_failure = true;
        files
    };
    let mut fixture = served(version("1"));
    let mut second = version("2");
    second.services.extend(request([spec("new", "2")]).services);
    deploy(&mut fixture, second);
    for name in ["db", "migrate", "web"] {
        start(&mut fixture, name);
    }
    let notes = fail(&mut fixture);
    assert_eq!(images(&fixture), "db=2 idle=1 migrate=2 paused=2 unrun=1 web=1");
    assert!(["`db` was not", "`migrate` was not", "`paused` was not"].iter().all(|part| notes.contains(part)), "{notes}");
    let release = &fixture.state.stack("shop").unwrap().releases[0];
    assert_eq!((release.kind(), release.restored), (v1::ReleaseKind::AutomaticRollback, 1));
    assert_eq!(fail(&mut fixture), "", "a rollback is not rolled back");
}

#[test]
fn a_service_does_not_return_to_data_that_its_successor_writes() {
    for (has_started, expected) in [(true, "postgres=2 web=1"), (false, "db=1 web=1")] {
        let mut fixture = served(request([with_data("db", "1"), spec("web", "1")]));
        deploy(&mut fixture, request([with_data("postgres", "2"), spec("web", "2")]));
        if has_started {
            start(&mut fixture, "postgres");
        }
        let notes = fail(&mut fixture);
        assert_eq!(images(&fixture), expected);
        assert_eq!(notes.contains("`db` was not rolled back: service `postgres` stays, and now writes to `/data`"), has_started, "{notes}");
    }
}

#[test]
fn a_service_with_data_does_not_return_across_a_release_that_has_started() {
    for (has_started, expected) in [(true, "db=17"), (false, "db=15")] {
        let mut fixture = served(request([with_data("db", "15")]));
        let first = start(&mut fixture, "db");
        deploy(&mut fixture, request([with_data("db", "16")]));
        fixture.report_task(first, TaskState::Failed);
        if has_started {
            let second = start(&mut fixture, "db");
            fixture.report_task(second, TaskState::Failed);
        }
        deploy(&mut fixture, request([with_data("db", "17")]));
        fail(&mut fixture);
        assert_eq!(images(&fixture), expected);
    }
}

#[test]
fn a_job_that_starts_before_the_commit_is_not_ended() {
    let mut fixture = served(request([job("migrate", "1"), spec("web", "1")]));
    deploy(&mut fixture, request([job("migrate", "2"), spec("web", "2")]));
    let stack = fixture.state.stack("shop").unwrap();
    let (version, plan) = (stack.version, rollback::after_failure(&fixture.state, stack, 1).0.unwrap());
    start(&mut fixture, "migrate");
    let data = Some(v1::ReleaseData { bytes: plan.change.encode_to_vec().into() });
    let commit = Op::CommitRelease(v1::CommitRelease { stack: "shop".to_owned(), version, data, ..Default::default() });
    let (index, txn) = (fixture.state.revision().0 + 1, transaction(random::id().unwrap(), now(), vec![op(commit)]));
    assert_eq!(fixture.state.apply(index, &txn).unwrap().result.unwrap_err().message, "job `migrate` is still running");
    fail(&mut fixture);
    assert_eq!(images(&fixture), "migrate=2 web=1");
}

#[test]
fn an_external_secret_returns_to_the_version_that_has_served() {
    let web = |image| with_secrets(spec("web", image), &["key"]);
    let mut fixture = Fixture::new();
    let key = fixture.add_secret("key", "1");
    serve(&mut fixture, request([web("1")]));
    let (secret, data) = (fixture.state.secret(key).cloned(), Some(v1::SecretData { data: "2".into(), ..Default::default() }));
    let skipped_services = vec![service(&fixture, "web").id];
    fixture.apply(vec![Op::PutSecret(v1::PutSecret { secret, data, skipped_services, ..Default::default() })]);
    let version = |fixture: &Fixture| service(fixture, "web").spec.unwrap().secrets()[0].data_version;
    deploy(&mut fixture, request([web("2")]));
    assert_eq!(version(&fixture), 2);
    fail(&mut fixture);
    assert_eq!((version(&fixture), images(&fixture).as_str()), (1, "web=1"));
}

#[test]
fn deploying_the_restored_files_makes_one_release() {
    let files = |image| request([spec("web", image)]);
    let mut fixture = served(files("1"));
    deploy(&mut fixture, files("2"));
    fail(&mut fixture);
    let spec_version = service(&fixture, "web").spec_version;
    deploy(&mut fixture, files("1"));
    let current = &fixture.state.stack("shop").unwrap().releases[0];
    assert_eq!((current.number, current.kind()), (4, v1::ReleaseKind::Deploy));
    assert_eq!((service(&fixture, "web").spec_version, planned(&fixture, files("1")).change.release), (spec_version, None));
}
