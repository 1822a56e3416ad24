//! What a release answers for.

use rcon_proto::Message;

use super::*;
use crate::verdicts::awaited::hint_after_rollback;

const ERRORS: Option<v1::RouteFaultKind> = Some(v1::RouteFaultKind::ServerErrors);

fn member(name: &str, routes: &[&str]) -> v1::ServiceSpec {
    let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
    v1::ServiceSpec { labels, routes: routes.iter().map(|text| parse(text).unwrap()).collect(), ..service_spec(name, &[], None) }
}

impl Site {
    fn commit(&mut self, change: &v1::ReleaseChange) {
        let (version, data) = (self.shop().version, Some(v1::ReleaseData { bytes: change.encode_to_vec().into() }));
        self.fixture.apply(vec![Op::CommitRelease(v1::CommitRelease { stack: "shop".to_owned(), version, data, ..Default::default() })]);
    }

    fn deploy_unchanged(&mut self) {
        self.commit(&v1::ReleaseChange { rejudged_services: vec![convert::id_bytes(self.web)], ..Default::default() });
    }

    fn shop(&self) -> &v1::Stack {
        self.fixture.state.stack("shop").unwrap()
    }

    fn store(&mut self, state: VerdictState) {
        let v1::Service { id: service_id, spec_version, .. } = self.service().clone();
        let verdict = Some(v1::Verdict { state: state.into(), ..Default::default() });
        self.fixture.apply(vec![Op::SetServiceVerdict(v1::SetServiceVerdict { service_id, spec_version, verdict })]);
    }

    /// Whether the failure of a service rolls back a deploy that follows these releases.
    fn rolls_back(&self, updated: &str, earlier: Vec<v1::Release>) -> bool {
        let current = v1::Release { kind: v1::ReleaseKind::Deploy.into(), updated: vec![updated.to_owned()], ..Default::default() };
        let stack = v1::Stack { name: "shop".to_owned(), ticket: 1, releases: [vec![current], earlier].concat(), ..Default::default() };
        let decision = release::judge(&self.fixture.state, &stack, &BTreeSet::new());
        let Some(Decision::Failed(failed)) = decision else { panic!("the release has not failed") };
        failed.rolls_back
    }
}

#[test]
fn a_new_service_is_compared_with_the_one_whose_route_it_takes() {
    for (before, expected) in [(None, VerdictState::Failed), (ERRORS, VerdictState::Serving)] {
        let mut site = Site::new(member("web", &["a.org:80"]));
        site.proxies_see(before);
        site.judge();
        // The proxies know the route by the name of its service.
        let (old, new, spec) = (site.web, ServiceId::from_bytes([7; 16]), Some(member("web", &["a.org:80"])));
        site.commit(&v1::ReleaseChange {
            release: Some(v1::Release::default()),
            removed_services: vec![convert::id_bytes(old)],
            services: vec![v1::ServiceWrite { service_id: convert::id_bytes(new), spec, ..Default::default() }],
            ..Default::default()
        });
        (site.web, site.task) = (new, site.fixture.run_task(new, 1, site.node));
        site.proxies_see(ERRORS);
        assert_eq!(site.judge().0, expected);
    }
}

#[test]
fn server_errors_from_before_a_deploy_do_not_fail_it() {
    let mut site = Site::new(member("web", &["a.org:80"]));
    site.proxies_see(ERRORS);
    assert_eq!(site.judge().0, VerdictState::Serving);
    site.deploy_unchanged();
    assert_eq!(site.judge().0, VerdictState::Serving);
}

#[test]
fn a_release_waits_for_a_service_that_has_ceased_to_serve_but_only_once_for_an_unchanged_one() {
    let faults: [fn(&mut Site); 2] = [|site| site.fixture.report_task(site.task, TaskState::Failed), |site| site.proxies_see(ERRORS)];
    for (fault, is_changed) in faults.into_iter().flat_map(|fault| [(fault, false), (fault, true)]) {
        let mut site = Site::new(member("web", &["a.org:80"]));
        site.proxies_see(None);
        site.judge();
        if !is_changed {
            site.commit(&v1::ReleaseChange { release: Some(v1::Release::default()), ..Default::default() });
        }
        site.deploy_unchanged();
        site.store(VerdictState::Serving);
        fault(&mut site);
        let now_ms = milliseconds(now()) + 60_000;
        let mut table = Table::new(&site.fixture.state, now_ms);
        let first = table.judge(&site.fixture.state, now_ms, &|_| u64::MAX).serving;
        let [Op::SetServiceVerdict(set)] = &first[..] else { panic!("{first:?}") };
        assert_eq!(set.verdict.as_ref().unwrap().state(), VerdictState::Progressing);

        table.refresh_all(&site.fixture.state, now_ms);
        let second = table.judge(&site.fixture.state, now_ms, &|_| u64::MAX).serving;
        assert!(if is_changed { second == first } else { matches!(&second[..], [Op::SetReleaseVerdict(_)]) }, "{second:?}");
    }
}

#[test]
fn the_hint_of_a_release_that_was_rolled_back_names_only_commands_that_still_help() {
    let site = Site::new(member("web", &[]));
    for (hint, kept) in [
        ("fix the cause and update again, or run `rconctl service rollback web`", ""),
        ("see `rconctl service logs removed`; fix the cause and deploy again", ""),
        ("see `rconctl service logs web`; `rconctl service update --force web` tries again", "see `rconctl service logs web`; "),
    ] {
        assert_eq!(hint_after_rollback(&site.fixture.state, hint), format!("{kept}fix the cause and deploy again"));
    }
}

#[test]
fn a_deploy_answers_for_the_changes_of_one_that_it_has_superseded() {
    let mut site = Site::new(member("web", &[]));
    site.store(VerdictState::Failed);
    for (state, expected) in [(VerdictState::Superseded, true), (VerdictState::Serving, false)] {
        let verdict = Some(v1::Verdict { state: state.into(), ..Default::default() });
        let earlier = v1::Release { verdict, updated: vec!["web".to_owned()], ..Default::default() };
        assert_eq!(site.rolls_back("worker", vec![earlier]), expected);
    }
}

#[test]
fn a_node_that_lacks_the_allow_lists_fails_a_deploy_without_a_rollback() {
    let mut site = Site::new(member("web", &[]));
    site.change(ServiceChange::Update, |spec| spec.policy = Some(Default::default()));
    let mut table = Table::new(&site.fixture.state, 0);
    let [_, late] = [60_000, 120_000].map(|after_ms| table.judge(&site.fixture.state, milliseconds(now()) + after_ms, &|_| 0));
    site.fixture.apply(late.failed_services.into_iter().map(|(op, _)| Op::SetServiceVerdict(op)).collect());
    assert!(!site.rolls_back("web", Vec::new()));
}

#[test]
fn a_slot_that_cannot_leave_a_paused_node_fails_a_deploy_without_a_rollback() {
    let mut fixture = Fixture::new();
    let (node, task) = (fixture.add_node(2, Role::Worker), TaskId::from_bytes([7; 16]));
    let mut spec = v1::ServiceSpec { mode: v1::ServiceMode::Global.into(), replicas: None, ..member("web", &[]) };
    spec.task.as_mut().unwrap().placement.get_or_insert_default().constraints.push("node.hostname==h2".to_owned());
    let web = fixture.create_service(spec);
    let (task_id, node_id) = (convert::id_bytes(task), convert::id_bytes(node));
    let create = v1::Task {
        id: task_id.clone(),
        service_id: convert::id_bytes(web),
        node_id: node_id.clone(),
        sequence: 1,
        spec_version: fixture.state.service(web).unwrap().spec_version,
        desired_state: TaskState::Running.into(),
        ..Default::default()
    };
    fixture.apply(vec![Op::CreateTask(create), Op::AssignTask(v1::AssignTask { task_id, node_id, ..Default::default() })]);
    fixture.report_task(task, TaskState::Running);
    let mut site = Site { fixture, node, web, task };
    site.change(ServiceChange::Update, force);
    site.store(VerdictState::Failed);
    assert!(site.rolls_back("web", Vec::new()));
    let paused = v1::Node { availability: v1::Availability::Pause.into(), ..site.fixture.state.node(node).unwrap().clone() };
    site.fixture.apply(vec![Op::UpdateNodeSpec(paused)]);
    assert!(!site.rolls_back("web", Vec::new()));
}
