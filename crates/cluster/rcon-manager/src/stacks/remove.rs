//! Removes stacks: their services, secrets and configs in one transaction, and their networks when the tasks have stopped.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{
    Message,
    services::STACK_LABEL,
    v1::{self, ObjectAction, ObjectKind, op::Op},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, TaskId};
use tokio::time::sleep;

use super::{
    call::Call,
    plan::{neighbours, object, refusal},
    secrets::object_kind,
};
use crate::{
    certificates::changes::require_ordinary,
    limits::{REMOVAL_POLL, REMOVED_STACKS},
    replica::Change,
    services::{Preview, rules, tasks},
};

#[derive(Debug, Default)]
pub(super) struct Removal {
    pub change: Change,
    /// A secret that others use has a `failure`. It stays, and does not keep the rest.
    pub objects: Vec<v1::PlannedObject>,
    pub networks: Vec<v1::Network>,
    /// The stacks of which nothing exists.
    pub missing: Vec<String>,
}

pub(super) async fn run(call: Call, request: v1::RemoveStacksRequest) -> Result<(), Failure> {
    if request.stacks.len() > REMOVED_STACKS {
        let message = format!("at most {REMOVED_STACKS} stacks can be removed together");
        return Err(Failure::new(FailureKind::InvalidArgument, message).hint("use several commands"));
    }
    let (replica, mut removal) = (&call.shared.replica, Removal::default());
    let decide = |state: &State| {
        call.require_client()?;
        removal = plan(state, &request)?;
        Ok((!removal.change.ops.is_empty()).then(|| removal.change.clone()))
    };
    if replica.change(decide).await?.applied.is_some() {
        tracing::info!(stacks = ?request.stacks, "stacks were removed");
    }
    let mut kept = removal.objects.iter().filter(|planned| planned.failure.is_some()).count();
    call.send(v1::DeployUpdate { objects: removal.objects, ..Default::default() }).await?;
    if !request.detach || !removal.networks.is_empty() {
        let warnings = wait_for_tasks(&call, &request.stacks).await;
        call.send(v1::DeployUpdate { warnings, ..Default::default() }).await?;
    }
    for network in removal.networks {
        let name = network.spec.map(|spec| spec.name).unwrap_or_default();
        let planned = match replica.propose(Change::new(vec![Op::RemoveNetwork(network.id)]), &replica.state()).await {
            Err(failure) if failure.kind == FailureKind::FailedPrecondition => {
                kept += 1;
                let hint = "run the command again when those are gone; for a node that stays down, after `rconctl node rm NODE`";
                refusal(ObjectKind::Network, &name, failure.hint(hint))
            }
            Err(failure) if failure.kind != FailureKind::NotFound => return Err(failure),
            _ => object(ObjectKind::Network, &name, ObjectAction::Remove),
        };
        call.send(v1::DeployUpdate { objects: vec![planned], ..Default::default() }).await?;
    }
    if !removal.missing.is_empty() {
        let failure = Failure::new(FailureKind::NotFound, format!("nothing found in stack: {}", removal.missing.join(", ")));
        return Err(failure.hint("`rconctl stack ls` lists the stacks"));
    }
    if kept == 0 { Ok(()) } else { Err(Failure::new(FailureKind::FailedPrecondition, "objects that are in use were not removed")) }
}

/// All services go first, since one stack may use the secret of another. Pure.
pub(super) fn plan(state: &State, request: &v1::RemoveStacksRequest) -> Result<Removal, Failure> {
    let stacks: BTreeSet<&String> = request.stacks.iter().collect();
    let owner = |labels: &BTreeMap<String, String>| labels.get(STACK_LABEL).filter(|stack| stacks.contains(stack)).cloned();
    let (mut removal, mut preview) = (Removal::default(), Preview::of(state));
    let mut found = BTreeSet::new();
    for stack in stacks.iter().filter(|stack| state.stack(stack).is_some()) {
        let mut change = v1::ReleaseChange::default();
        for (name, (_, service)) in state.services_of_stack(stack) {
            change.removed_services.push(service.id.clone());
            removal.objects.push(object(ObjectKind::Service, name, ObjectAction::Remove));
        }
        let op = commit(state, (*stack).clone(), change);
        preview.apply(op.clone())?;
        removal.change.ops.push(op);
        found.insert((*stack).clone());
    }
    let names: Vec<&str> = removal.objects.iter().map(|planned| planned.name.as_str()).collect();
    rules::check(state, &preview.state, &names, &request.unprotect).map_err(|(_, failure)| failure)?;
    removal.change.relies_on = neighbours(state, &preview.state, &names);

    let mut secrets: Vec<_> = state.secrets().filter_map(|(id, secret)| Some((owner(&secret.labels)?, id, secret))).collect();
    secrets.sort_by_key(|&(_, _, secret)| (secret.kind, &secret.name));
    let mut changes: BTreeMap<String, v1::ReleaseChange> = BTreeMap::new();
    for (stack, id, secret) in secrets {
        found.insert(stack.clone());
        let kind = object_kind(secret.kind());
        match require_ordinary(state, id).and_then(|()| preview.apply(Op::RemoveSecret(secret.id.clone()))) {
            Ok(()) => {
                changes.entry(stack).or_default().removed_secrets.push(secret.id.clone());
                removal.objects.push(object(kind, &secret.name, ObjectAction::Remove));
            }
            Err(failure) => removal.objects.push(refusal(kind, &secret.name, failure)),
        }
    }
    removal.change.ops.extend(changes.into_iter().map(|(stack, change)| commit(&preview.state, stack, change)));
    for (_, network) in state.networks() {
        let Some(stack) = network.spec.as_ref().and_then(|spec| owner(&spec.labels)) else { continue };
        found.insert(stack);
        removal.networks.push(network.clone());
    }
    removal.networks.sort_by_cached_key(|network| network.spec.as_ref().map(|spec| spec.name.clone()));
    removal.missing = stacks.iter().filter(|stack| !found.contains(stack.as_str())).map(|stack| (*stack).clone()).collect();
    Ok(removal)
}

fn commit(state: &State, stack: String, change: v1::ReleaseChange) -> Op {
    let version = state.stack(&stack).map_or(0, |stack| stack.version);
    let bytes = v1::ReleaseChange { removes_stack: true, ignores_jobs: true, ..change }.encode_to_vec().into();
    Op::CommitRelease(v1::CommitRelease { stack, version, data: Some(v1::ReleaseData { bytes }), ..Default::default() })
}

/// Also waits for the tasks of an earlier, interrupted removal. Returns a warning for each task on a node that is down.
async fn wait_for_tasks(call: &Call, stacks: &[String]) -> Vec<String> {
    let mut stopping: Vec<TaskId> = {
        let state = call.shared.replica.state();
        let is_own = |template: &v1::Template| template.service_labels.get(STACK_LABEL).is_some_and(|stack| stacks.contains(stack));
        let removed = state.tasks().filter(|(_, task)| task.desired_state() == v1::TaskState::Remove);
        removed.filter(|(_, task)| state.template_of(task).is_some_and(is_own)).map(|(id, _)| id).collect()
    };
    loop {
        let state = call.shared.replica.state();
        stopping.retain(|id| state.task(*id).is_some_and(v1::Task::is_active));
        let views = || stopping.iter().filter_map(|id| Some(tasks::view(&state, *id, state.task(*id)?)));
        if views().all(|view| view.node_state() == v1::NodeState::Down) {
            return views().map(|view| format!("task {} stops when node {} is back", view.name, view.node_hostname)).collect();
        }
        sleep(REMOVAL_POLL).await;
    }
}
