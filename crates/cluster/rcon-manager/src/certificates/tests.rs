use rcon_acme::{Bundle, limits::DAY_MS, schedule};
use rcon_proto::{
    Message,
    routes::DEFAULT_ACME_DIRECTORY,
    v1::{self, CertificateProblemKind as Kind, CertificateState, op::Op},
};
use rcon_state::{State, limits::MAX_CERTIFICATES};
use rcon_types::{FailureKind, Role, ServiceId};

use super::{
    changes,
    from_job::{self, Grant},
    settings,
    views::Views,
};
use crate::{
    fanout::tests::woken,
    fixture::{Fixture, service_spec},
    random,
};

pub const NOW_MS: u64 = 1_800_000_000_000;

pub fn add_routes(fixture: &mut Fixture, hosts: &[&str]) -> ServiceId {
    let route = |host: &&str| v1::Route { host: (*host).to_owned(), path: "/".to_owned(), port: 80, ..Default::default() };
    fixture.create_service(v1::ServiceSpec { routes: hosts.iter().map(route).collect(), ..service_spec("web", &[], None) })
}

pub fn set_acme(fixture: &mut Fixture, directory: &str) {
    let ingress =
        v1::IngressSettings { acme_email: "ops@example.org".to_owned(), acme_directory: directory.to_owned(), ..Default::default() };
    fixture.apply(vec![Op::PutCluster(v1::Cluster { ingress: Some(ingress), ..fixture.state.cluster().unwrap().clone() })]);
}

/// Nothing here reads the text, so it only has to differ.
fn bundle(state: &State, hosts: &[&str], days: u64) -> Bundle {
    let issued = v1::IssuedCertificate {
        hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
        not_before_ms: NOW_MS,
        not_after_ms: NOW_MS + days * DAY_MS,
        renewal_id: "a.b".to_owned(),
        ..Default::default()
    };
    Bundle { pem: format!("5ecret {}", state.revision().0), issued, warnings: Vec::new() }
}

pub fn upload(fixture: &mut Fixture, name: &str, hosts: &[&str], days: u64) {
    let request = v1::CreateCertificateRequest { name: name.to_owned(), replace: true, ..Default::default() };
    let change = changes::create(&fixture.state, &request, &bundle(&fixture.state, hosts, days), random::id().unwrap(), NOW_MS);
    fixture.apply(change.unwrap().unwrap().ops);
}

pub fn issue(fixture: &mut Fixture, host: &str, directory: &str) {
    let mut certificate = v1::Certificate { name: host.to_owned(), ..fixture.state.certificate(host).cloned().unwrap_or_default() };
    let Bundle { pem, issued, .. } = bundle(&fixture.state, &[host], 90);
    schedule::record_issue(&mut certificate, issued, directory, NOW_MS);
    fixture.apply(changes::store(&fixture.state, certificate, &pem, random::id().unwrap(), NOW_MS).unwrap().ops);
}

fn status(fixture: &Fixture, host: &str, days: u64) -> (String, CertificateState, Option<Kind>) {
    let status = Views::of(&fixture.state, NOW_MS + days * DAY_MS).status_of_host(host);
    (status.name.clone(), status.state(), status.problem.map(|problem| problem.kind()))
}

#[test]
fn a_host_gets_a_users_certificate_before_the_cas_and_shows_what_is_wrong() {
    let mut fixture = Fixture::new();
    add_routes(&mut fixture, &["a.test", "deep.a.test", "taken.example"]);
    assert_eq!(status(&fixture, "a.test", 0), ("a.test".to_owned(), CertificateState::Failed, Some(Kind::NoEmail)));
    set_acme(&mut fixture, "https://ca.test");
    assert_eq!(status(&fixture, "a.test", 0), ("a.test".to_owned(), CertificateState::Pending, None));
    issue(&mut fixture, "a.test", "https://ca.test");
    assert_eq!(status(&fixture, "a.test", 0), ("a.test".to_owned(), CertificateState::Valid, None));
    upload(&mut fixture, "short", &["a.test"], 10);
    upload(&mut fixture, "taken.example", &["*.test"], 60);
    let states = [
        (45, CertificateState::Valid, None),
        (47, CertificateState::Valid, Some(Kind::Expiry)),
        (60, CertificateState::Expired, Some(Kind::Expiry)),
    ];
    for (days, state, problem) in states {
        assert_eq!(status(&fixture, "a.test", days), ("taken.example".to_owned(), state, problem));
    }
    assert_eq!(status(&fixture, "taken.example", 0).1, CertificateState::Failed);
    let views = Views::of(&fixture.state, NOW_MS);
    assert_eq!(Vec::from_iter(views.acme_hosts()), ["deep.a.test"]);
    assert_eq!(views.list().len(), 4);
    assert!(!format!("{:?}", views.inspect("a.test").unwrap()).contains("5ecret"));
    let assigned = fixture.state.assigned_certificates().certificates;
    assert_eq!(assigned.iter().map(|certificate| certificate.hosts.join(",")).collect::<Vec<_>>(), ["a.test"]);
    let restored = State::from_snapshot(v1::StateSnapshot::decode(&fixture.state.snapshot().encode_to_vec()[..]).unwrap()).unwrap();
    assert_eq!((restored.digest(), restored.assigned_certificates().certificates), (fixture.state.digest(), assigned));
}

#[test]
fn a_renewal_updates_the_services_that_mount_it_and_nodes_hear_only_of_new_chains() {
    let mut fixture = Fixture::new();
    let long = format!("{0}.{0}.test", "x".repeat(60));
    fixture.add_secret("b.test.pem", "the user's");
    for host in ["a.test", "b.test", &long] {
        issue(&mut fixture, host, "https://ca.test");
    }
    let names: Vec<String> = Views::of(&fixture.state, NOW_MS).list().into_iter().map(|view| view.secret_name).collect();
    assert!(names[0] == "a.test.pem" && names[1].starts_with("b.test-") && names[2].len() <= 64, "{names:?}");
    let stored = fixture.state.certificate("a.test").unwrap().clone();
    let (id, mut spec) = (changes::secret_id(&stored).unwrap(), service_spec("mail", &[], None));
    spec.task.as_mut().unwrap().secrets =
        vec![v1::SecretReference { secret_id: id.to_bytes().to_vec().into(), data_version: 1, ..Default::default() }];
    let service = fixture.create_service(spec);
    let routed = add_routes(&mut fixture, &["a.test"]);
    let failed = Op::PutCertificate(v1::Certificate { failures: 1, ..stored });
    assert_eq!(woken(&mut fixture, |fixture| _ = fixture.apply(vec![failed])), []);
    assert_eq!(woken(&mut fixture, |fixture| issue(fixture, "a.test", "https://ca.test")), [fixture.founded.node_id]);
    fixture.apply(vec![Op::RemoveService(routed.to_bytes().to_vec().into())]);
    assert_eq!(fixture.state.service(service).unwrap().spec.as_ref().unwrap().secrets()[0].data_version, 2);
    assert!(changes::remove(&fixture.state, "a.test", NOW_MS).unwrap_err().message.contains("service `mail`"));
    assert_eq!(changes::require_ordinary(&fixture.state, id).unwrap_err().kind, FailureKind::FailedPrecondition);
}

#[test]
fn neither_renew_nor_rm_gets_around_the_budget_of_duplicates() {
    let mut fixture = Fixture::new();
    set_acme(&mut fixture, "");
    let service = add_routes(&mut fixture, &["a.test"]);
    issue(&mut fixture, "a.test", DEFAULT_ACME_DIRECTORY);
    for _ in 0..3 {
        fixture.apply(changes::renew(&fixture.state, "a.test", NOW_MS).unwrap().unwrap().ops);
        assert_eq!(changes::renew(&fixture.state, "a.test", NOW_MS).unwrap(), None);
        issue(&mut fixture, "a.test", DEFAULT_ACME_DIRECTORY);
    }
    assert!(changes::renew(&fixture.state, "a.test", NOW_MS).unwrap_err().message.contains("rate limit"));
    assert!(changes::remove(&fixture.state, "a.test", NOW_MS).unwrap_err().message.contains("a route"));
    fixture.apply(vec![Op::RemoveService(service.to_bytes().to_vec().into())]);
    fixture.apply(changes::remove(&fixture.state, "a.test", NOW_MS).unwrap().ops);
    assert_eq!((Views::of(&fixture.state, NOW_MS).list().len(), fixture.state.secrets().count()), (0, 0));
    add_routes(&mut fixture, &["a.test"]);
    assert_eq!([6, 7].map(|days| status(&fixture, "a.test", days).2), [Some(Kind::RateLimited), None]);
}

#[test]
fn a_renewal_does_not_continue_a_paused_update_and_a_service_with_an_earlier_chain_is_shown() {
    let mut fixture = Fixture::new();
    set_acme(&mut fixture, "https://ca.test");
    add_routes(&mut fixture, &["a.test"]);
    issue(&mut fixture, "a.test", "https://ca.test");
    let (id, mut spec) = (changes::secret_id(fixture.state.certificate("a.test").unwrap()).unwrap(), service_spec("mail", &[], None));
    spec.task.as_mut().unwrap().secrets =
        vec![v1::SecretReference { secret_id: id.to_bytes().to_vec().into(), data_version: 1, ..Default::default() }];
    let (node, service) = (fixture.add_node(2, Role::Worker), fixture.create_service(spec.clone()));
    let task = fixture.run_task(service, 1, node);
    let update = |fixture: &mut Fixture, change: v1::ServiceChange, spec: Option<v1::ServiceSpec>, state: v1::UpdateState| {
        let (service_id, spec_version) = (service.to_bytes().to_vec().into(), fixture.state.service(service).unwrap().spec_version);
        let status = Some(v1::ServiceStatus { update: Some(v1::UpdateStatus { state: state.into(), ..Default::default() }), job: None });
        let update = v1::UpdateService { service_id, spec_version, change: change.into(), spec, status, ..Default::default() };
        fixture.apply(vec![Op::UpdateService(update)]);
    };
    let seen = |fixture: &Fixture| {
        let mounted = fixture.state.service(service).unwrap().spec.as_ref().unwrap().secrets()[0].data_version;
        (mounted, status(fixture, "a.test", 0).2)
    };
    spec.task.as_mut().unwrap().container.as_mut().unwrap().image = "broken".to_owned();
    update(&mut fixture, v1::ServiceChange::Update, Some(spec), v1::UpdateState::Paused);
    assert_eq!(seen(&fixture), (1, None));
    issue(&mut fixture, "a.test", "https://ca.test");
    assert_eq!(seen(&fixture), (1, Some(Kind::Expiry)));

    // `certificate renew` takes any problem for the failure of its order. Without an older task, there is nothing to lose.
    fixture.apply(changes::renew(&fixture.state, "a.test", NOW_MS).unwrap().unwrap().ops);
    assert_eq!(seen(&fixture), (1, None));
    fixture.stop_task(task);
    issue(&mut fixture, "a.test", "https://ca.test");
    assert_eq!(seen(&fixture), (3, None));
    update(&mut fixture, v1::ServiceChange::Rollback, None, v1::UpdateState::RollbackStarted);
    assert_eq!(seen(&fixture), (1, Some(Kind::Expiry)));
}

#[test]
fn a_renewal_is_stored_without_the_service_that_is_tied_to_an_outdated_node() {
    let mut fixture = Fixture::new();
    issue(&mut fixture, "a.test", "https://ca.test");
    let (id, mut spec) = (changes::secret_id(fixture.state.certificate("a.test").unwrap()).unwrap(), service_spec("mail", &[], None));
    let task = spec.task.as_mut().unwrap();
    task.secrets = vec![v1::SecretReference { secret_id: id.to_bytes().to_vec().into(), data_version: 1, ..Default::default() }];
    task.placement.get_or_insert_default().constraints = vec!["node.hostname==h2".to_owned()];
    let (node, service) = (fixture.add_node(2, Role::Worker), fixture.create_service(spec));
    fixture.run_task(service, 1, node);
    fixture.set_format(node, rcon_proto::format::PREVIOUS);
    issue(&mut fixture, "a.test", "https://ca.test");
    let mounted = fixture.state.service(service).unwrap().spec.as_ref().unwrap().secrets()[0].data_version;
    assert_eq!((fixture.state.secret(id).unwrap().data_version, mounted), (2, 1));
}

#[test]
fn a_route_says_when_there_is_no_room_for_its_certificate() {
    let mut fixture = Fixture::new();
    set_acme(&mut fixture, "https://ca.test");
    add_routes(&mut fixture, &["a.test", "n0.test"]);
    let put = |number: usize| Op::PutCertificate(v1::Certificate { name: format!("n{number}.test"), ..Default::default() });
    for ops in (0..MAX_CERTIFICATES).map(put).collect::<Vec<_>>().chunks(500) {
        assert_eq!(status(&fixture, "a.test", 0).2, None);
        fixture.apply(ops.to_vec());
    }
    assert_eq!(["a.test", "n0.test"].map(|host| status(&fixture, host, 0).2), [Some(Kind::Other), None]);
}

#[test]
fn a_wildcard_is_never_ordered_and_an_expired_upload_gives_way_to_the_ca() {
    let mut fixture = Fixture::new();
    set_acme(&mut fixture, "https://ca.test");
    add_routes(&mut fixture, &["*.own.test", "a.own.test"]);
    let ordered = |fixture: &Fixture| Vec::from_iter(Views::of(&fixture.state, NOW_MS).acme_hosts()).join(",");
    let served = |fixture: &Fixture| ["*.own.test", "a.own.test"].map(|host| status(fixture, host, 0).0);
    assert_eq!((ordered(&fixture).as_str(), status(&fixture, "*.own.test", 0).1), ("a.own.test", CertificateState::Failed));
    upload(&mut fixture, "own", &["*.own.test"], 10);
    assert_eq!(ordered(&fixture), "");
    fixture.apply(vec![Op::PutCertificate(v1::Certificate { expired: true, ..fixture.state.certificate("own").unwrap().clone() })]);
    assert_eq!(ordered(&fixture), "a.own.test");
    issue(&mut fixture, "a.own.test", "https://ca.test");
    assert_eq!(served(&fixture), ["own", "a.own.test"]);
    upload(&mut fixture, "own", &["*.own.test"], 20);
    assert_eq!(served(&fixture), ["own", "own"]);
}

#[test]
fn settings_name_a_usable_secret_and_an_issued_default_certificate_which_then_stays() {
    let mut fixture = Fixture::new();
    fixture.add_secret("key", "a2V5/+8=\n");
    fixture.add_secret("text", "not a key!");
    upload(&mut fixture, "own", &["a.test"], 10);
    let of = |id: &str, secret: &str, default: &str| v1::IngressSettings {
        acme_eab_id: id.to_owned(),
        acme_eab_secret: secret.to_owned(),
        default_certificate: default.to_owned(),
        ..Default::default()
    };
    assert_eq!(settings::check(&fixture.state, None, &of("id", "key", "own")), Ok(Vec::new()));
    for (new, why) in [
        (of("id", "", ""), "together"),
        (of("id", "none", ""), "no secret"),
        (of("id", "text", ""), "base64url"),
        (of("", "", "none"), "no certificate"),
    ] {
        assert!(settings::check(&fixture.state, None, &new).unwrap_err().message.contains(why), "{why}");
    }
    fixture.apply(vec![Op::PutCluster(v1::Cluster { ingress: Some(of("", "", "own")), ..fixture.state.cluster().unwrap().clone() })]);
    assert!(fixture.state.assigned_certificates().certificates[0].is_default);
    assert!(changes::remove(&fixture.state, "own", NOW_MS).unwrap_err().message.contains("default"));
}

fn job(labels: &[(&str, &str)]) -> v1::ServiceSpec {
    let mut spec = v1::ServiceSpec { mode: v1::ServiceMode::ReplicatedJob.into(), ..service_spec("job", &[], None) };
    let all = [("name", "own"), ("hosts", "Own.test, *.own.test"), ("file", "/out.pem")].into_iter().chain(labels.iter().copied());
    let container = spec.task.as_mut().unwrap().container.as_mut().unwrap();
    container.labels.extend(all.map(|(key, value)| (format!("rcon.certificate.{key}"), value.to_owned())));
    spec
}

#[test]
fn labels_that_would_renew_nothing_are_refused() {
    let mut fixture = Fixture::new();
    issue(&mut fixture, "a.test", "https://ca.test");
    add_routes(&mut fixture, &["a.own.test", "shop.test"]);
    upload(&mut fixture, "own", &["a.own.test", "unused.test"], 10);
    upload(&mut fixture, "both", &["own.test", "shop.test"], 10);
    upload(&mut fixture, "mail", &["mail.test"], 10);
    assert_eq!(from_job::check_spec(&fixture.state, &job(&[])), Ok(()));
    for (spec, why) in [
        (job(&[("host", "a.test")]), "exactly"),
        (job(&[("hosts", "a.test b.test")]), "must list"),
        (job(&[("file", "out.pem")]), "absolute"),
        (job(&[("name", "a.test")]), "itself"),
        (job(&[("name", "both")]), "serves shop.test"),
        (job(&[("name", "mail")]), "other names"),
        (v1::ServiceSpec { mode: v1::ServiceMode::Replicated.into(), ..job(&[]) }, "only a job"),
        (v1::ServiceSpec { labels: [("rcon.certificate.name".to_owned(), "own".to_owned())].into(), ..job(&[]) }, "containers"),
    ] {
        assert!(from_job::check_spec(&fixture.state, &spec).unwrap_err().message.contains(why), "{why}");
    }
}

#[test]
fn only_the_node_of_an_unfinished_task_stores_a_certificate_and_only_the_granted_one() {
    let mut fixture = Fixture::new();
    let [own, other] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
    // The fixture makes the tasks of replicated services.
    let granted = fixture.create_service(v1::ServiceSpec { mode: v1::ServiceMode::Replicated.into(), ..job(&[]) });
    let plain = fixture.create_service(service_spec("web", &[], None));
    let (task, unrelated) = (fixture.assign_task(granted, 1, own), fixture.assign_task(plain, 1, own));
    for (node, task) in [(other, task), (own, unrelated)] {
        assert_eq!(Grant::of_task(&fixture.state, node, &task.to_bytes()).unwrap_err().kind, FailureKind::PermissionDenied);
    }
    let grant = Grant::of_task(&fixture.state, own, &task.to_bytes()).unwrap();
    let store = |fixture: &Fixture, bundle: &Bundle| grant.store(&fixture.state, bundle, random::id().unwrap(), NOW_MS);
    let [good, mut wider, mut older, mut staging] = [(); 4].map(|()| bundle(&fixture.state, &["*.own.test", "own.test"], 90));
    let change = store(&fixture, &good).unwrap().unwrap();
    fixture.apply(change.ops);
    assert_eq!((store(&fixture, &good).unwrap(), fixture.state.certificate_for_host("a.own.test").unwrap().name.as_str()), (None, "own"));
    wider.issued.hosts.push("shop.test".to_owned());
    older.issued.not_before_ms -= 1;
    staging.issued.issuer = "CN=(STAGING) R1".to_owned();
    for (bundle, why) in [(wider, "shop.test"), (older, "older"), (staging, "staging")] {
        assert!(store(&fixture, &bundle).unwrap_err().message.contains(why), "{why}");
    }
    fixture.report_task(task, v1::TaskState::Failed);
    assert!(Grant::of_task(&fixture.state, own, &task.to_bytes()).is_err());
}
