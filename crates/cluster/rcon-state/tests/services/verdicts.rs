//! Verdicts, and which specification a rollback of a service restores.

use rcon_proto::v1::{self, ServiceChange, VerdictState, op::Op};

use super::{
    create,
    releases::{member, with_route},
    world,
};
use crate::operations::{World, id};

/// At the time at which a world begins.
pub(super) fn verdict(state: VerdictState) -> Option<v1::Verdict> {
    Some(v1::Verdict { state: state.into(), time_ms: 1_000, ..Default::default() })
}

impl World {
    pub(super) fn judge(&self, number: u8, state: VerdictState) -> Op {
        let spec_version = self.service(number).spec_version;
        Op::SetServiceVerdict(v1::SetServiceVerdict { service_id: id(number), spec_version, verdict: verdict(state) })
    }

    fn judge_release(&self, state: VerdictState) -> Op {
        Op::SetReleaseVerdict(v1::SetReleaseVerdict { stack: "shop".into(), version: self.shop().version, verdict: verdict(state) })
    }

    /// Stores that all services and the current release serve.
    pub(super) fn serve(&mut self) {
        let services = self.state.services().map(|(_, service)| self.judge(service.id[0], VerdictState::Serving));
        let ops = Vec::from_iter(services.chain([self.judge_release(VerdictState::Serving)]));
        self.apply(ops).unwrap();
        assert!(self.current().has_served);
    }

    fn update_to(&mut self, spec: v1::ServiceSpec) {
        self.run([self.change(1, ServiceChange::Update, Some(spec))]);
    }

    /// The previous specification of service 1, and whether the current and the previous one have served.
    pub(super) fn target(&self) -> (Option<v1::ServiceSpec>, bool, bool) {
        let service = self.service(1);
        (service.previous_spec.clone(), service.has_served, service.previous_has_served)
    }
}

#[test]
fn the_rollback_target_is_the_last_specification_that_has_served_or_else_the_one_before() {
    let (mut world, of) = (world(), |image: &str| Some(member(1, image)));
    world.run([create(1, member(1, "v1"))]);
    world.update_to(member(1, "v2"));
    world.update_to(member(1, "v3"));
    assert_eq!(world.target(), (of("v2"), false, false));
    world.run([world.judge(1, VerdictState::Serving)]);
    world.run([world.judge(1, VerdictState::Failed)]);
    for image in ["v4", "v5"] {
        world.update_to(member(1, image));
        assert_eq!((world.target(), &world.service(1).verdict), ((of("v3"), false, true), &None));
    }
    world.run([world.change(1, ServiceChange::Rollback, None)]);
    assert_eq!(world.target(), (of("v5"), true, false));
    world.update_to(member(1, "v6"));
    assert_eq!(world.target(), (of("v3"), false, true));
}

#[test]
fn a_change_that_keeps_tasks_and_routes_inherits_having_served() {
    let old = with_route(member(1, "v1"), "a.test", 80);
    for (new, has_served) in [(v1::ServiceSpec { replicas: Some(3), ..old.clone() }, true), (with_route(old.clone(), "a.test", 81), false)]
    {
        let mut world = world();
        world.run([create(1, old.clone())]);
        world.serve();
        world.update_to(new);
        assert_eq!((world.target(), world.service(1).routes_unconfirmed_ms), ((Some(old.clone()), has_served, true), 0));
    }
}

#[test]
fn an_automatic_rollback_restores_the_specification_of_its_operation_if_it_has_one() {
    let protected = v1::ServiceSpec { policy: Some(Default::default()), ..member(1, "v1") };
    for spec in [None, Some(protected)] {
        let mut world = world();
        world.run([create(1, member(1, "v1"))]);
        world.serve();
        world.update_to(member(1, "v2"));
        world.run([world.change(1, ServiceChange::AutomaticRollback, spec.clone())]);
        assert_eq!((&world.service(1).spec, world.target()), (&spec.or(Some(member(1, "v1"))), (None, true, false)));
    }
}

#[test]
fn stale_verdicts_are_skipped_and_a_release_serves_only_with_its_services() {
    let mut world = world();
    world.run([world.commit(world.deploy([member(1, "v1"), member(2, "v1")]))]);
    let stale = [world.judge(1, VerdictState::Serving), world.judge_release(VerdictState::Failed)];
    let release = Some(v1::Release { orphans: vec!["s2".into()], ..Default::default() });
    world.run([world.commit(v1::ReleaseChange { release, ..world.deploy([member(1, "v2")]) })]);
    world.run(stale);
    world.run([world.judge_release(VerdictState::Serving)]);
    assert_eq!((&world.service(1).verdict, &world.current().verdict), (&None, &verdict(VerdictState::Progressing)));

    world.run([world.judge_release(VerdictState::Failed)]);
    assert_eq!((&world.current().verdict, world.current().has_served), (&verdict(VerdictState::Failed), false));
    world.run([world.judge(1, VerdictState::Serving), world.judge_release(VerdictState::Serving)]);
    assert!(world.current().has_served, "an orphan does not count");
}

#[test]
fn the_texts_of_a_verdict_are_cut() {
    let mut world = world();
    world.run([create(1, member(1, "v1"))]);
    let long = "€".repeat(1_000);
    let verdict = Some(v1::Verdict { reason: long.clone(), log: format!("{long}end"), notes: vec![long; 30], ..Default::default() });
    world.run([Op::SetServiceVerdict(v1::SetServiceVerdict { service_id: id(1), spec_version: world.service(1).spec_version, verdict })]);
    let stored = world.service(1).verdict.clone().unwrap();
    assert_eq!([stored.reason.len(), stored.log.len(), stored.notes.len(), stored.notes[0].len()], [1_023, 2_046, 20, 1_023]);
    assert!(stored.log.ends_with("end"));
}
