//! Carries out a deploy or a rollback: takes a ticket, plans, waits for jobs, prepares images and networks, and commits.

use std::{collections::BTreeSet, mem::take, sync::Arc};

use rcon_proto::{
    Bytes, Message, batches,
    v1::{self, ObjectAction, op::Op},
};
use rcon_rpc::{limits::BATCH_TIMEOUT, status_to_failure, tonic::Streaming, v1::doctor_client::DoctorClient};
use rcon_state::{State, limits::MAX_RELEASE_BYTES};
use rcon_types::{Failure, FailureKind};
use tokio::time::{Instant, sleep, timeout};

use super::{
    call::Call,
    deploy::{self, Desired},
    directory_volumes, files,
    jobs::{self, RunningJob},
    networks::Encryption,
    plan::Plan,
    rollback,
};
use crate::{
    images,
    limits::{BYTES_PER_TXN, FOLLOWED, FOLLOWED_LOOK, RELEASE_RETRIES, STALE_PLAN},
    random::{self, RandomError},
    replica::Change,
    services::views::off_runtime,
    shared::Shared,
};

type Planner = Arc<dyn Fn(&State) -> Result<Plan, Failure> + Send + Sync>;

pub(super) async fn take_ticket(shared: &Shared) -> Result<u64, Failure> {
    Ok(shared.replica.propose(Change::new(vec![Op::BeginRelease(v1::BeginRelease {})]), &shared.replica.state()).await?.index)
}

pub(super) async fn deploy(call: Call, mut stream: Streaming<v1::DeployRequest>) -> Result<(), Failure> {
    let mut request = next_batch(&mut stream).await?;
    // Before the rest arrives, so that a slow upload does not make this the later deploy.
    let options = begin(&call, request.options.take()).await?;
    let mut bytes = request.encoded_len();
    while !request.is_complete {
        let batch = next_batch(&mut stream).await?;
        bytes += batch.encoded_len();
        if bytes > MAX_RELEASE_BYTES {
            let message = format!("a stack has at most {} MiB", MAX_RELEASE_BYTES >> 20);
            return Err(Failure::new(FailureKind::InvalidArgument, message).hint("split the stack"));
        }
        batches::append(&mut request, &batch).map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
    }
    deploy::accept(&mut request, &options.stack)?;
    let state = call.shared.replica.read().await?;
    let images = rcon_spawn::boxed(images::pin(&call.shared, &state, &mut request.services, &request.logins)).await;
    let local: BTreeSet<String> = images.iter().flatten().filter_map(|pinned| pinned.local_digest.clone()).collect();
    rcon_spawn::boxed(files::reuse_seeds(&call.shared, &state, &options.stack, &mut request)).await;
    let nodes = directory_volumes::nodes_to_ask(&state, &options.stack, &request);
    let silent_nodes = rcon_spawn::boxed(files::refresh_reports(&call.shared, &state, nodes)).await;
    let client_node = request.is_on_node.then(|| call.shared.identity.node_id());
    let desired = Desired { options: options.clone(), request, images, client_node, silent_nodes };
    let planner: Planner = Arc::new(move |state: &State| deploy::plan(state, &desired, rcon_clock::now_ms()));
    rcon_spawn::boxed(run(&call, &options, planner, &local, "deployed")).await
}

pub(super) async fn roll_back(call: Call, request: v1::RollbackRequest) -> Result<(), Failure> {
    let (to, options) = (request.to, begin(&call, request.options).await?);
    let state = call.shared.replica.read().await?;
    let nodes = directory_volumes::nodes_with_unchanged(&state, &options.stack);
    rcon_spawn::boxed(files::refresh_reports(&call.shared, &state, nodes)).await;
    let planned = options.clone();
    let planner: Planner = Arc::new(move |state: &State| rollback::plan(state, &planned, to, rcon_clock::now_ms()));
    rcon_spawn::boxed(run(&call, &options, planner, &BTreeSet::new(), "rolled back")).await
}

/// Stores the failure of the current release, together with its automatic rollback if there is one. Does nothing if the stack no longer
/// has `version`.
///
/// # Errors
/// When nothing could be written; the caller judges the release again.
pub(crate) async fn fail(shared: &Shared, stack: &str, version: u64, mut verdict: v1::Verdict) -> Result<(), Failure> {
    let state = shared.replica.state();
    let (read, name) = (state.clone(), stack.to_owned());
    let plan = move || {
        let stack = read.stack(&name).filter(|stack| stack.version == version)?;
        Some(rollback::after_failure(&read, stack, rcon_clock::now_ms()))
    };
    let Some((plan, notes)) = off_runtime(plan).await? else { return Ok(()) };
    verdict.notes.extend(notes);
    let change = match plan {
        Some(Plan { change, relies_on, .. }) => {
            tracing::warn!(stack, reason = verdict.reason, "a release has failed; rolling back");
            let change = v1::ReleaseChange { replaced_verdict: Some(verdict), ..change };
            Change { ops: vec![Op::CommitRelease(stage(shared, &state, stack, &change).await?)], relies_on }
        }
        None => {
            Change::new(vec![Op::SetReleaseVerdict(v1::SetReleaseVerdict { stack: stack.to_owned(), version, verdict: Some(verdict) })])
        }
    };
    shared.replica.propose(change, &state).await.map(drop)
}

async fn next_batch(stream: &mut Streaming<v1::DeployRequest>) -> Result<v1::DeployRequest, Failure> {
    let batch = timeout(BATCH_TIMEOUT, stream.message()).await.unwrap_or(Ok(None)).map_err(status_to_failure)?;
    batch.ok_or_else(|| {
        Failure::new(FailureKind::Unavailable, "the request of the deploy is incomplete").hint("nothing was changed; try again")
    })
}

/// The options, with a ticket unless it is a dry run.
async fn begin(call: &Call, options: Option<v1::ReleaseOptions>) -> Result<v1::ReleaseOptions, Failure> {
    let options = options.filter(|options| !options.stack.is_empty());
    let mut options = options.ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "the request names no stack"))?;
    if !options.dry_run {
        if options.ticket == 0 {
            options.ticket = take_ticket(&call.shared).await?;
        }
        call.send(v1::DeployUpdate { ticket: options.ticket, ..Default::default() }).await?;
    }
    Ok(options)
}

/// `local` are the digests of the images that only nodes have. `verb` completes "the stack was not".
async fn run(call: &Call, options: &v1::ReleaseOptions, planner: Planner, local: &BTreeSet<String>, verb: &str) -> Result<(), Failure> {
    let (shared, started) = (&*call.shared, Instant::now());
    let (mut conflicts, mut is_prepared, mut is_encrypted) = (0, false, false);
    loop {
        let state = shared.replica.read().await?;
        if let Some(update) = check_ticket(&state, options)? {
            return call.send(update).await;
        }
        let (read, planner) = (state.clone(), Arc::clone(&planner));
        let mut plan = off_runtime(move || planner(&read)).await??;
        if !plan.refusals.is_empty() {
            call.send(v1::DeployUpdate { objects: plan.refusals, ..Default::default() }).await?;
            return Err(Failure::new(FailureKind::FailedPrecondition, format!("stack `{}` was not {verb}", options.stack)));
        }
        let jobs = jobs::blocking(&state, &plan);
        if options.dry_run {
            return call.send(dry_run(plan, &jobs, options.force)).await;
        }
        if !options.force && !jobs.is_empty() {
            wait(call, &jobs, started).await?;
            is_prepared = false;
            continue;
        }
        if !take(&mut is_prepared) {
            let (since, encryptions) = (Instant::now(), if is_encrypted { &[][..] } else { &plan.encryptions[..] });
            rcon_spawn::boxed(prepare(call, &state, &plan, local, encryptions)).await?;
            is_prepared = !encryptions.is_empty() || since.elapsed() > STALE_PLAN;
            is_encrypted = true;
            if is_prepared {
                continue;
            }
        }
        plan.change.ignores_jobs = options.force;
        let commit = v1::CommitRelease { ticket: options.ticket, ..stage(shared, &state, &options.stack, &plan.change).await? };
        call.require_client()?;
        let change = Change { ops: vec![Op::CommitRelease(commit)], relies_on: take(&mut plan.relies_on) };
        match shared.replica.propose(change, &state).await {
            Ok(_) => return call.send(committed(&state, plan, &jobs)).await,
            Err(failure) if is_outdated(&failure) && conflicts < RELEASE_RETRIES => conflicts += 1,
            Err(failure) => return Err(failure),
        }
    }
}

/// Whether the state machine has refused a plan because something came in between.
fn is_outdated(failure: &Failure) -> bool {
    matches!(failure.kind, FailureKind::Conflict | FailureKind::NotFound | FailureKind::AlreadyExists)
}

/// Refuses a ticket that is superseded, and returns the last update for one that is committed.
pub(super) fn check_ticket(state: &State, options: &v1::ReleaseOptions) -> Result<Option<v1::DeployUpdate>, Failure> {
    // It would shut out all later deploys.
    if options.ticket > state.revision().0 {
        return Err(Failure::new(FailureKind::InvalidArgument, "this cluster has not given out that ticket").hint("deploy again"));
    }
    if state.is_removed_since(&options.stack, options.ticket) {
        let message = format!("superseded: stack `{}` was removed after this command began", options.stack);
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("deploy it again to bring it back"));
    }
    let Some(stack) = state.stack(&options.stack).filter(|stack| options.ticket != 0 && stack.ticket >= options.ticket) else {
        return Ok(None);
    };
    if stack.ticket > options.ticket {
        let message = format!("superseded: stack `{}` has release {} of a command that began later", stack.name, stack.ticket_release);
        let hint = format!("`rconctl stack history {}` shows it; run the command again to replace it", stack.name);
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
    }
    let restored = stack.releases.iter().find(|release| release.number == stack.ticket_release).map_or(0, |release| release.restored);
    Ok((!options.dry_run).then(|| v1::DeployUpdate { release: stack.ticket_release, restored, ..Default::default() }))
}

/// Returns when it is time to plan again.
async fn wait(call: &Call, jobs: &[RunningJob], started: Instant) -> Result<(), Failure> {
    if let Some(job) = jobs.iter().find(|job| job.max_wait.is_some_and(|limit| started.elapsed() >= limit)) {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("{} has not ended in time, and is still running", job.label));
        return Err(failure.hint("nothing was changed; try again when it has ended, or add --force, which ends it if it changes"));
    }
    let Some(job) = jobs.first() else { return Ok(()) };
    call.send(v1::DeployUpdate { waiting: job.waiting(), ..Default::default() }).await?;
    let deadline = Instant::now() + FOLLOWED;
    while call.shared.replica.state().running_job(job.id).is_some() && Instant::now() < deadline {
        sleep(FOLLOWED_LOOK).await;
    }
    Ok(())
}

/// The steps before the commit. They replace no task.
async fn prepare(call: &Call, state: &State, plan: &Plan, local: &BTreeSet<String>, encryptions: &[Encryption]) -> Result<(), Failure> {
    let specs: Vec<&v1::ServiceSpec> = plan.objects.iter().filter_map(|planned| planned.spec.as_ref()).collect();
    let mut warnings = images::secure(&call.shared, state, &specs, local).await?;
    for Encryption { network, is_requested } in encryptions {
        call.send(v1::DeployUpdate { objects: vec![network.clone()], ..Default::default() }).await?;
        let request = v1::EncryptNetworkRequest { network: network.name.clone(), keep_plain: network.action() == ObjectAction::KeepPlain };
        let progress = DoctorClient::new(call.shared.daemon()?).encrypt_network(request).await.map_err(status_to_failure)?;
        let Err(failure) = progress.get_ref().require_confirmed() else { continue };
        let hint = failure.hint.clone().unwrap_or_default();
        if *is_requested {
            return Err(
                failure.hint(format!("{hint}. To deploy meanwhile, omit `encrypted` from the file, which leaves the network as it is"))
            );
        }
        warnings.push(format!("{}\n  hint: {hint}", failure.message));
    }
    if warnings.is_empty() { Ok(()) } else { call.send(v1::DeployUpdate { warnings, ..Default::default() }).await }
}

/// Writes what exceeds one transaction, and returns the operation that commits the change.
async fn stage(shared: &Shared, state: &State, stack: &str, change: &v1::ReleaseChange) -> Result<v1::CommitRelease, Failure> {
    let mut rest = Bytes::from(change.encode_to_vec());
    let version = state.stack(stack).map_or(0, |stack| stack.version);
    let mut commit = v1::CommitRelease { stack: stack.to_owned(), version, ..Default::default() };
    if rest.len() > BYTES_PER_TXN {
        commit.upload_id = random::bytes::<16>().map_err(RandomError::failure)?.to_vec().into();
    }
    while rest.len() > BYTES_PER_TXN {
        let data = Some(v1::ReleaseData { bytes: rest.split_to(BYTES_PER_TXN) });
        let part = v1::StageRelease { upload_id: commit.upload_id.clone(), offset: commit.staged_bytes, data };
        shared.replica.propose(Change::new(vec![Op::StageRelease(part)]), state).await?;
        commit.staged_bytes += BYTES_PER_TXN as u64;
    }
    Ok(v1::CommitRelease { data: Some(v1::ReleaseData { bytes: rest }), ..commit })
}

fn dry_run(plan: Plan, jobs: &[RunningJob], force: bool) -> v1::DeployUpdate {
    let (mut warnings, effect) = (plan.warnings, if force { "--force would end" } else { "this would wait for" });
    warnings.extend(jobs.iter().filter(|job| job.is_ended || !force).map(|job| format!("{effect} {}, which is running", job.label)));
    let objects = plan.encryptions.into_iter().map(|step| step.network).chain(plan.objects).collect();
    v1::DeployUpdate { objects, warnings, restored: plan.restored, ..Default::default() }
}

/// `before` has the version of the stack on which the commit was applied.
fn committed(before: &State, plan: Plan, jobs: &[RunningJob]) -> v1::DeployUpdate {
    let Plan { stack, change, objects, mut warnings, restored, .. } = plan;
    let is_unchanged = change.release.is_none();
    let release = before.last_release_number(&stack) + u64::from(!is_unchanged);
    if !is_unchanged {
        tracing::info!(stack, release, "a release was committed");
    }
    warnings.extend(jobs.iter().filter(|job| job.is_ended).map(|job| format!("--force has ended {}, which was running", job.label)));
    let objects = objects.into_iter().map(|planned| v1::PlannedObject { spec: None, ..planned }).collect();
    v1::DeployUpdate { objects, warnings, release, restored, is_unchanged, ..Default::default() }
}
