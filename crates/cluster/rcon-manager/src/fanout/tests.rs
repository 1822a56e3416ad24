//! Sessions without streams, which compare what they are sent with the whole sets.

use std::collections::BTreeMap;

use rcon_proto::{
    assignments::{Keyed, apply_delta, parts::expand},
    convert,
    v1::{op::Op, session_down::Down},
};
use rcon_types::{Role, ServiceId};

use super::*;
use crate::{
    assignments::assignments,
    fixture::{Fixture, service_spec},
    limits::{ROUND_DELAY, ROUND_INTERVAL, ROUND_PAUSE, SMALL_HISTORY_STEPS},
    session_service::flush::Outbox,
};

/// A schedule that follows a fixture.
pub struct Harness {
    schedule: Mutex<Schedule>,
    /// The last view, and the number of transactions before it.
    seen: Mutex<(View, usize)>,
    now: Instant,
}

/// Both ends of a session.
pub struct Follower<'a> {
    subscription: Subscription<'a>,
    outbox: Outbox,
    set: v1::Assignments,
}

impl Harness {
    pub fn new(fixture: &Fixture) -> Self {
        Self::large_from(FANOUT_NODES, fixture)
    }

    fn large_from(nodes: usize, fixture: &Fixture) -> Self {
        let view = View::from(fixture.state.clone());
        Self { schedule: Mutex::new(Schedule::new(view.clone(), nodes)), seen: Mutex::new((view, fixture.told.len())), now: Instant::now() }
    }

    pub fn subscribe(&self, fixture: &Fixture, node: NodeId) -> Subscription<'_> {
        Subscription::new(&self.schedule, node, || fixture.state.clone())
    }

    pub fn follow(&self, fixture: &Fixture, node: NodeId) -> Follower<'_> {
        let subscription = self.subscribe(fixture, node);
        let outbox = Outbox::new(node);
        let mut follower = Follower { subscription, outbox, set: v1::Assignments::default() };
        follower.flush();
        follower
    }

    /// Asserts that a session which resumes from `earlier`, the state after so many transactions, gets the node's set from shared parts.
    pub fn check_resumed(&self, fixture: &Fixture, node: NodeId, earlier: &State, transactions: usize) {
        let Some(set) = assignments(earlier, node).filter(|_| earlier.revision() < fixture.state.revision()) else { return };
        let subscription = self.subscribe(fixture, node);
        let mut batch = subscription.take().unwrap();
        let keys = fixture.told[transactions..].iter().flat_map(|dirty| &dirty.keys).copied();
        batch.resume_from(node, earlier.clone(), || Some(keys.collect()));
        let delta = expand(subscription.delta(batch.before.as_ref().unwrap(), &batch).unwrap()).unwrap();
        assert!(!delta.confirm_with_heartbeat);
        let delta = v1::AssignmentsDelta { epoch: set.epoch, from_revision: set.revision, revision: fixture.state.revision().0, ..delta };
        assert_eq!(apply_delta(set, delta).ok(), assignments(&fixture.state, node));
    }

    /// Takes the new transactions as one step. Returns the number of sessions that are woken at once.
    pub fn step(&self, fixture: &Fixture) -> usize {
        let mut seen = self.seen.locked();
        if seen.1 == fixture.told.len() {
            return 0;
        }
        let keys = fixture.told[seen.1..].iter().flat_map(|dirty| &dirty.keys).copied().collect();
        let step = Step::new(&seen.0, Changes { before: State::clone(&seen.0), state: fixture.state.clone(), keys, everything: false });
        *seen = (step.after.clone(), fixture.told.len());
        self.schedule.locked().advance(step, self.now).len()
    }

    fn round(&self) -> usize {
        self.schedule.locked().begin_round(self.now).len()
    }

    /// Whether a round would pause after large deltas.
    fn pauses(&self) -> bool {
        let mut schedule = self.schedule.locked();
        schedule.busy = ROUND_PAUSE;
        !schedule.take_pause().is_zero()
    }

    fn next_round(&self) -> Option<Instant> {
        self.schedule.locked().next_round()
    }
}

impl Follower<'_> {
    /// Sends and applies what is due. Returns it if it is a delta.
    fn flush(&mut self) -> Option<v1::AssignmentsDelta> {
        let batch = self.subscription.take().filter(|batch| batch.after.node(self.subscription.node).is_some())?;
        let message = self.outbox.next(&batch, &self.subscription, 0);
        self.subscription.quiet().iter().for_each(|view| self.outbox.release(view));
        match message?.down? {
            Down::Full(set) if self.set.node.is_none() => self.set = set,
            Down::Delta(delta) => {
                let (old, plain) = (self.set.clone(), expand(delta.clone()).unwrap());
                self.set = apply_delta(old.clone(), plain.clone()).unwrap();
                assert_eq!(canonical(plain), canonical(rcon_proto::assignments::delta(&old, &self.set)), "nothing needless is sent");
                return Some(delta);
            }
            other => panic!("unexpected {other:?}"),
        }
        None
    }

    /// Asserts that what is due leads to the node's set in this state.
    pub fn check(&mut self, state: &State) {
        let Some(whole) = assignments(state, self.subscription.node) else {
            return assert!(self.subscription.quiet().is_none(), "the session of a removed node is woken");
        };
        self.flush();
        assert_eq!(self.set, v1::Assignments { revision: self.set.revision, ..whole });
    }
}

/// Sorts the lists that are put together from several parts.
fn canonical(mut delta: v1::AssignmentsDelta) -> v1::AssignmentsDelta {
    delta.endpoints.sort_by_key(|endpoint| endpoint.id.clone());
    delta.service_addresses.sort_by_key(Keyed::key);
    delta.mesh_peers.sort_by_key(Keyed::key);
    for ids in [&mut delta.removed_endpoints, &mut delta.removed_peers, &mut delta.removed_service_addresses] {
        ids.sort();
    }
    v1::AssignmentsDelta { confirm_with_heartbeat: false, ..delta }
}

/// The nodes whose sessions a change wakes at once, in order of their ids.
pub fn woken(fixture: &mut Fixture, change: impl FnOnce(&mut Fixture)) -> Vec<NodeId> {
    let harness = Harness::new(fixture);
    let feeds: Vec<_> = fixture.state.nodes().map(|(id, _)| harness.subscribe(fixture, id)).collect();
    assert!(feeds.iter().all(|feed| feed.take().is_some()));
    change(fixture);
    harness.step(fixture);
    feeds.iter().filter(|feed| feed.take().is_some()).map(|feed| feed.node).collect()
}

fn cluster(last: u8) -> (Fixture, Vec<NodeId>) {
    let mut fixture = Fixture::new();
    let nodes = (2..=last).map(|number| fixture.add_node(number, Role::Worker)).collect();
    (fixture, nodes)
}

#[test]
fn wide_changes_share_a_round_and_only_awaited_ones_are_confirmed_at_once() {
    let (mut fixture, nodes) = cluster(71);
    let network = fixture.add_network("wide", true);
    let service = fixture.add_service("web", &[network], None);
    let tasks: Vec<_> = (1..).zip(&nodes).map(|(slot, node)| fixture.run_task(service, slot, *node)).collect();
    let harness = Harness::large_from(0, &fixture);
    let mut followers: Vec<_> = nodes.iter().map(|node| harness.follow(&fixture, *node)).collect();
    for owner in [0, 1] {
        fixture.run_task(service, 100 + owner as u64, nodes[owner]);
        assert_eq!(harness.step(&fixture), 1, "only the owner goes ahead");
        followers[owner].check(&fixture.state);
    }
    assert!(followers[2].flush().is_none() && followers[2].subscription.quiet().is_none());
    assert_eq!((harness.next_round(), harness.round()), (Some(harness.now + ROUND_DELAY), nodes.len() - 1));
    let [one, other] = [2, 4].map(|index| followers[index].flush().unwrap());
    assert!(one.confirm_with_heartbeat && harness.pauses());
    assert_eq!(one.parts[0].as_ptr(), other.parts[0].as_ptr(), "encoded once");

    fixture.stop_task(tasks[0]);
    harness.step(&fixture);
    assert_eq!(harness.next_round(), Some(harness.now + ROUND_INTERVAL.0));
    harness.round();
    assert!(!followers[2].flush().unwrap().confirm_with_heartbeat && !harness.pauses());

    fixture.apply(vec![Op::RemoveNode(convert::id_bytes(nodes[9]))]);
    harness.step(&fixture);
    assert_eq!(harness.next_round(), Some(harness.now), "a revoked key waits for no round");
    harness.round();
    followers.iter_mut().for_each(|follower| follower.check(&fixture.state));
}

#[test]
fn attachments_and_allow_lists_do_not_wait_for_the_interval_between_rounds() {
    let (mut fixture, nodes) = cluster(71);
    let network = fixture.add_network("wide", true);
    let service = fixture.add_service("web", &[network], None);
    for (slot, node) in (1..).zip(&nodes) {
        fixture.run_task(service, slot, *node);
    }
    let harness = Harness::large_from(0, &fixture);
    let mut followers: Vec<_> = nodes.iter().map(|node| harness.follow(&fixture, *node)).collect();
    harness.round();
    fixture.add_endpoint(nodes[0], network, "client");
    harness.step(&fixture);
    assert_eq!(harness.next_round(), Some(harness.now + ROUND_DELAY));

    let update = |fixture: &mut Fixture| {
        let known = fixture.state.service(service).unwrap().clone();
        let policy = Some(v1::NetworkPolicy { allow_from: Some(v1::AllowList::default()), ..Default::default() });
        let (spec, change) = (Some(v1::ServiceSpec { policy, ..known.spec.unwrap() }), v1::ServiceChange::Update.into());
        let update = v1::UpdateService { service_id: known.id, spec_version: known.spec_version, change, spec, ..Default::default() };
        fixture.apply(vec![Op::UpdateService(update)]);
        harness.step(fixture)
    };
    update(&mut fixture);
    assert_eq!(harness.next_round(), Some(harness.now));
    harness.round();
    followers.iter_mut().for_each(|follower| follower.check(&fixture.state));
    assert_eq!(update(&mut fixture), nodes.len(), "the same lists are confirmed again");
}

#[test]
fn an_awaited_change_asks_for_an_outstanding_confirmation_even_if_the_set_is_the_same() {
    let (mut fixture, nodes) = cluster(2);
    let network = fixture.add_network("backend", true);
    let harness = Harness::large_from(0, &fixture);
    let mut follower = harness.follow(&fixture, nodes[0]);
    fixture.add_endpoint(nodes[0], network, "client");
    harness.step(&fixture);
    assert!(follower.flush().unwrap().confirm_with_heartbeat);
    for expected in [Some(false), None] {
        fixture.apply(vec![Op::PutCluster(fixture.state.cluster().unwrap().clone())]);
        harness.step(&fixture);
        assert_eq!(follower.flush().map(|delta| delta.confirm_with_heartbeat), expected);
    }
}

#[test]
fn a_change_of_an_entry_wakes_only_itself_and_its_backends() {
    let (mut fixture, nodes) = cluster(20);
    let service = fixture.add_service("web", &[], Some(8080));
    fixture.run_task(service, 1, nodes[0]);
    let harness = Harness::large_from(0, &fixture);
    let mut followers: Vec<_> = nodes.iter().map(|node| harness.follow(&fixture, *node)).collect();
    fixture.set_state(nodes[5], v1::NodeState::Down);
    assert_eq!((harness.step(&fixture), harness.next_round()), (2, None));
    followers.iter_mut().for_each(|follower| follower.check(&fixture.state));
}

/// The property test in `crate::change` has too few nodes for any to be filtered by its hash.
#[test]
fn with_many_backends_shared_tables_lead_to_the_whole_meshes() {
    let (mut fixture, nodes) = cluster(200);
    let [web, api] = [("web", 80), ("api", 81)].map(|(name, port)| fixture.add_service(name, &[], Some(port)));
    let tasks: BTreeMap<u64, _> = (1..).zip(&nodes[..128]).map(|(slot, node)| (slot, fixture.run_task(web, slot, *node))).collect();
    for (slot, node) in (1..).zip(&nodes[100..]) {
        fixture.run_task(api, slot, *node);
    }
    let harness = Harness::new(&fixture);
    let mut followers: Vec<_> = nodes.iter().step_by(5).map(|node| harness.follow(&fixture, *node)).collect();
    let mut check = |change: &dyn Fn(&mut Fixture)| {
        change(&mut fixture);
        harness.step(&fixture);
        followers.iter_mut().for_each(|follower| follower.check(&fixture.state));
    };
    // The 129th backend moves the cutoffs.
    check(&|fixture| _ = fixture.assign_task(web, 129, nodes[145]));
    check(&|fixture| _ = fixture.run_task(web, 130, nodes[150]));
    check(&|fixture| _ = fixture.run_task(web, 131, nodes[155]));
    check(&|fixture| fixture.stop_task(tasks[&71]));
    check(&|fixture| fixture.report_task(tasks[&71], v1::TaskState::Shutdown));
    check(&|fixture| fixture.set_state(nodes[100], v1::NodeState::Down));
    check(&|fixture| fixture.set_state(nodes[100], v1::NodeState::Ready));
    check(&|fixture| _ = fixture.add_node(201, Role::Worker));
    check(&|fixture| _ = fixture.apply(vec![Op::RemoveNode(convert::id_bytes(nodes[171]))]));
    check(&|fixture| _ = fixture.apply(vec![Op::RemoveService(convert::id_bytes(api))]));
}

#[test]
fn with_many_backends_the_changes_are_the_difference_of_the_whole_meshes() {
    let (mut fixture, nodes) = cluster(200);
    // Fixed ids give the same hashes in every run.
    let [web, api] = [("web", 80), ("api", 81)].map(|(name, port)| {
        let (id, spec) = (ServiceId::from_bytes([port; 16]), Some(service_spec(name, &[], Some(port.into()))));
        fixture.apply(vec![Op::CreateService(v1::Service { id: convert::id_bytes(id), spec, ..Default::default() })]);
        id
    });
    let tasks: Vec<_> = (1..).zip(&nodes[..128]).map(|(slot, node)| fixture.run_task(web, slot, *node)).collect();
    for (slot, node) in (1..).zip(&nodes[60..]) {
        fixture.run_task(api, slot, *node);
    }
    let harness = Harness::new(&fixture);
    let mut followers: Vec<_> = nodes.iter().step_by(5).map(|node| harness.follow(&fixture, *node)).collect();
    // Returns the number of followers whose mesh has changed.
    let mut check = |change: &dyn Fn(&mut Fixture)| {
        change(&mut fixture);
        harness.step(&fixture);
        let is_changed = |follower: &mut Follower<'_>| {
            let old = follower.set.clone();
            follower.check(&fixture.state);
            usize::from(old.mesh_services != follower.set.mesh_services || old.mesh_peers != follower.set.mesh_peers)
        };
        followers.iter_mut().map(is_changed).sum::<usize>()
    };
    // The 129th backend moves the cutoff.
    assert!(check(&|fixture| _ = fixture.run_task(web, 129, nodes[150])) > 20);
    assert!((1..20).contains(&check(&|fixture| {
        let told = woken(fixture, |fixture| _ = fixture.run_task(web, 130, nodes[155])).len();
        assert!((nodes.len() / 4..nodes.len() / 2).contains(&told), "{told} nodes heard that one more backend serves");
    })));
    check(&|fixture| fixture.stop_task(tasks[70]));
    check(&|fixture| fixture.report_task(tasks[70], v1::TaskState::Shutdown));
    for state in [v1::NodeState::Down, v1::NodeState::Ready] {
        assert!(check(&|fixture| fixture.set_state(nodes[100], state)) > 0);
    }
    assert!(check(&|fixture| _ = fixture.add_node(201, Role::Worker)) > 0);
    assert!(check(&|fixture| _ = fixture.apply(vec![Op::RemoveNode(convert::id_bytes(nodes[71]))])) > 0);
}

#[test]
fn a_small_cluster_has_no_rounds_and_no_deferred_confirmations() {
    let (mut fixture, nodes) = cluster(71);
    let network = fixture.add_network("wide", true);
    nodes.iter().for_each(|node| _ = fixture.add_endpoint(*node, network, &format!("c{node}")));
    let harness = Harness::new(&fixture);
    let mut followers: Vec<_> = nodes.iter().map(|node| harness.follow(&fixture, *node)).collect();
    fixture.add_endpoint(nodes[0], network, "client");
    assert_eq!((harness.step(&fixture), harness.next_round()), (nodes.len(), None));
    assert!(!followers[1].flush().unwrap().confirm_with_heartbeat);
}

#[test]
fn a_session_is_woken_for_what_concerns_its_node_and_nothing_else() {
    let (mut fixture, nodes) = cluster(4);
    let (network, service) = (fixture.add_network("backend", false), fixture.add_service("web", &[], None));
    fixture.add_endpoint(nodes[0], network, "first");
    assert_eq!(woken(&mut fixture, |fixture| _ = fixture.add_network("quiet", false)), []);
    assert_eq!(woken(&mut fixture, |fixture| _ = fixture.add_secret("key", "text")), []);
    assert_eq!(woken(&mut fixture, |fixture| _ = fixture.add_endpoint(nodes[1], network, "second")), nodes[..2]);
    assert_eq!(woken(&mut fixture, |fixture| _ = fixture.run_task(service, 1, nodes[1])), [nodes[1]]);
    assert_eq!(woken(&mut fixture, |fixture| fixture.set_role(nodes[1], Role::Manager)), [nodes[1]]);
    assert_eq!(woken(&mut fixture, |fixture| fixture.set_state(nodes[2], v1::NodeState::Down)), [nodes[2]]);
}

#[test]
fn a_change_for_everyone_comes_with_what_interests_some() {
    let (mut fixture, nodes) = cluster(3);
    let service = fixture.add_service("web", &[], None);
    let harness = Harness::new(&fixture);
    let followers = [0, 1].map(|index| harness.follow(&fixture, nodes[index]));
    fixture.run_task(service, 1, nodes[0]);
    fixture.add_manager(9);
    harness.step(&fixture);
    let deltas = followers.map(|mut follower| follower.flush().unwrap());
    assert_eq!(deltas.map(|delta| (delta.managers.len(), delta.tasks.len())), [(2, 1), (2, 0)]);
}

#[test]
fn an_entry_confirms_a_withdrawal_at_once_even_if_its_backends_stay_the_same() {
    let (mut fixture, nodes) = cluster(3);
    let service = fixture.add_service("web", &[], Some(8080));
    let old = fixture.run_task(service, 1, nodes[0]);
    let harness = Harness::new(&fixture);
    let mut entry = harness.follow(&fixture, nodes[1]);
    fixture.run_task(service, 2, nodes[0]);
    fixture.stop_task(old);
    harness.step(&fixture);
    assert_eq!(entry.flush(), None);
    assert_eq!([entry.outbox.follows(entry.set.revision), entry.outbox.awaited()], [fixture.state.revision().0; 2]);
}

#[test]
fn the_whole_sets_are_compared_for_a_slow_session_and_after_a_snapshot() {
    let (mut fixture, nodes) = cluster(2);
    let network = fixture.add_network("backend", false);
    let harness = Harness::new(&fixture);
    let mut follower = harness.follow(&fixture, nodes[0]);
    for number in 0..=SMALL_HISTORY_STEPS {
        fixture.add_endpoint(nodes[0], network, &format!("c{number}"));
        harness.step(&fixture);
    }
    assert_eq!(follower.flush().unwrap().endpoints.len(), SMALL_HISTORY_STEPS + 1);

    let before = fixture.state.clone();
    fixture.add_endpoint(nodes[0], network, "last");
    let step = Step::new(&before.clone().into(), Changes { before, state: fixture.state.clone(), keys: BTreeSet::new(), everything: true });
    assert_eq!(harness.schedule.locked().advance(step, harness.now).len(), 1);
    follower.check(&fixture.state);
}
