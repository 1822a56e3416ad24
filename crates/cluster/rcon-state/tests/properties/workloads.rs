//! Random histories of services, tasks, secrets and volumes, at feature level 6 and across the upgrade to it.

use std::collections::BTreeSet;

use proptest::prelude::*;
use rcon_proto::v1::{self, op::Op};
use rcon_state::{ObjectKey, State};

use super::{
    bytes_of, check_invariants, cluster,
    commands::{CLAIMS_FORMAT, Command, VOLUMES, command, ready_node},
    objects_of,
};

/// The commands of each transaction.
fn history() -> impl Strategy<Value = Vec<Vec<Command>>> {
    proptest::collection::vec(proptest::collection::vec(command(), 1..3), 1..120)
}

fn initial(has_pins: bool) -> State {
    let init = Op::InitCluster(v1::Cluster { feature_level: CLAIMS_FORMAT - u32::from(has_pins), ..cluster() });
    let ops = [init].into_iter().chain((1..=3).map(|number| Op::CreateNode(ready_node(number))));
    let mut state = State::new();
    let txn = v1::Txn { id: vec![0xff; 16].into(), ops: ops.map(|op| v1::Op { op: Some(op) }).collect(), ..Default::default() };
    state.apply(2, &txn).unwrap().result.unwrap();
    state
}

/// The next entry, as a manager writes it: without what is newer than the cluster's level. All its operations are decided on one state.
fn transaction(state: &State, commands: &[Command]) -> v1::Txn {
    let index = state.revision().0 + 1;
    let new_id = |position: usize| (u128::from(index) << 8 | position as u128).to_be_bytes().to_vec().into();
    let ops = commands.iter().enumerate().filter_map(|(position, command)| command.operation(state, new_id(position)));
    let ops = ops.filter_map(|op| if state.feature_level() < CLAIMS_FORMAT { before_claims(op) } else { Some(op) });
    v1::Txn { id: new_id(0), time_ms: index * 10_000, preconditions: Vec::new(), ops: ops.map(|op| v1::Op { op: Some(op) }).collect() }
}

/// The operation without the fields that came with [`CLAIMS_FORMAT`]; `None` if the operation itself did.
fn before_claims(mut op: Op) -> Option<Op> {
    match &mut op {
        Op::UpdateVolumeInventory(_) | Op::EditVolumes(_) => return None,
        Op::CreateService(v1::Service { spec: Some(spec), .. }) | Op::UpdateService(v1::UpdateService { spec: Some(spec), .. }) => {
            spec.policy = None;
        }
        Op::AssignTask(assign) => assign.volumes = None,
        Op::ReportTask(v1::TaskReport { status: Some(status), .. }) => status.never_started = false,
        _ => {}
    }
    Some(op)
}

fn volumes_of(state: &State) -> v1::VolumesSnapshot {
    state.snapshot().volumes.unwrap_or_default()
}

fn check_workloads(state: &State) -> Result<(), TestCaseError> {
    for (_, task) in state.tasks() {
        prop_assert!(state.template_of(task).is_some(), "a task has its template");
        prop_assert!(!task.is_active() || task.node().is_some_and(|node| state.node(node).is_some()), "no task outlives its node");
    }
    for (_, service) in state.services() {
        for template in state.templates().filter(|template| template.service_id == service.id) {
            prop_assert_eq!(&template.policy, &service.spec.as_ref().unwrap().policy, "every template has the current allow lists");
        }
        for used in [&service.spec, &service.previous_spec].into_iter().flatten().flat_map(v1::ServiceSpec::secrets) {
            let (id, is_current) = (used.id().unwrap(), service.spec.as_ref().unwrap().secrets().contains(used));
            let may_be_gone = !is_current && state.secret(id).is_none_or(|secret| secret.created_ms >= service.updated_ms);
            prop_assert!(may_be_gone || state.secret_data(id, used.data_version).is_some(), "a version that is in use is kept");
        }
    }
    Ok(())
}

fn check_volumes(state: &State) -> Result<(), TestCaseError> {
    let volumes = volumes_of(state);
    prop_assert!(state.feature_level() >= CLAIMS_FORMAT || state.snapshot().volumes.is_none(), "older managers can read the snapshot");
    for claim in &volumes.claims {
        let is_bound = claim.node().is_none_or(|node| state.volume_copy(&claim.name, node).is_some_and(v1::VolumeCopy::is_current));
        prop_assert!(is_bound, "a claim with a node has a current copy: {:?}", claim);
        prop_assert!(state.claims_on(&claim.name, claim.node()).any(|found| found == claim));
        prop_assert!(state.claims_of_slot(&claim.service, claim.slot).any(|found| found == claim));
    }
    for copy in &volumes.copies {
        prop_assert!(state.volume_copies_on(copy.node().unwrap()).any(|found| found == copy));
    }
    let nodes: BTreeSet<_> = state.nodes().map(|(_, node)| &node.id).collect();
    prop_assert!(volumes.inventories.iter().all(|inventory| nodes.contains(&inventory.node_id)), "no inventory outlives its node");
    let reported: usize = VOLUMES.iter().map(|name| state.reported_volumes(name).count()).sum();
    prop_assert_eq!(reported, volumes.inventories.iter().map(|inventory| inventory.volumes.len()).sum::<usize>());
    Ok(())
}

/// What an applied transaction may do.
fn check_change(before: &State, after: &State, txn: &v1::Txn, dirty: &BTreeSet<ObjectKey>) -> Result<(), TestCaseError> {
    let (old, new) = (volumes_of(before), volumes_of(after));
    prop_assert!(old == new || dirty.contains(&ObjectKey::Volumes), "the leader hears of every change of volumes");
    let is_versioned = (&old.copies, &old.claims) == (&new.copies, &new.claims) || after.version(ObjectKey::Volumes) == after.revision().0;
    prop_assert!(is_versioned, "a precondition sees every change of copies and claims");
    for (id, task) in after.tasks() {
        let earlier = before.task(id);
        prop_assert!(earlier.is_none_or(|old| old.state() <= task.state() && old.desired_state() <= task.desired_state()));
        prop_assert!(earlier == Some(task) || dirty.contains(&ObjectKey::Task(id)));
    }
    let is_about_volumes = |op: &v1::Op| matches!(op.op, Some(Op::EditVolumes(_) | Op::UpdateVolumeInventory(_) | Op::RemoveNode(_)));
    if txn.ops.iter().any(is_about_volumes) {
        return Ok(());
    }
    for copy in old.copies.iter().filter(|copy| copy.is_current() && copy.used && !copy.external && !before.is_copy_missing(copy)) {
        let is_kept = after.volume_copy(&copy.name, copy.node().unwrap()).is_some_and(|copy| copy.is_current() && copy.used);
        prop_assert!(is_kept, "nothing that happens to services and tasks makes the cluster forget data: {:?}", copy);
    }
    for (id, task) in after.tasks().filter(|(id, task)| task.is_active() && before.task(*id).is_some_and(|old| !old.is_active())) {
        for volume in &task.volumes {
            let is_mountable = after.volume_copy(&volume.name, task.node().unwrap()).is_some_and(v1::VolumeCopy::is_mountable);
            prop_assert!(is_mountable || txn.ops.len() > 1, "task {} is assigned to a copy that it may mount", id);
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 48 } else { 16 }))]

    #[test]
    fn services_tasks_secrets_and_volumes_keep_their_invariants(history in history(), has_pins in proptest::bool::weighted(0.25)) {
        let mut state = initial(has_pins);
        for commands in &history {
            let (before, txn) = (state.clone(), transaction(&state, commands));
            let outcome = state.apply(before.revision().0 + 1, &txn).unwrap();
            if outcome.result.is_err() {
                prop_assert_eq!(objects_of(&before), objects_of(&state), "a rejection changes nothing");
                continue;
            }
            check_invariants(&state)?;
            check_workloads(&state)?;
            check_volumes(&state)?;
            check_change(&before, &state, &txn, &outcome.dirty.keys)?;
        }
    }

    #[test]
    fn a_snapshot_with_volumes_continues_as_the_original(history in history(), has_pins in proptest::bool::weighted(0.25), every in 1..40_usize) {
        let (mut one, mut two) = (initial(has_pins), initial(has_pins));
        for (position, commands) in history.iter().enumerate() {
            if position % every == 0 {
                two = State::decode_snapshot(&bytes_of(&two)).unwrap();
            }
            let (index, txn) = (one.revision().0 + 1, transaction(&one, commands));
            prop_assert_eq!(one.apply(index, &txn).unwrap(), two.apply(index, &txn).unwrap());
        }
        prop_assert_eq!(one.digest(), two.digest());
        prop_assert_eq!(bytes_of(&one), bytes_of(&two));
    }
}
