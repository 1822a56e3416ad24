//! The loop of one task: observe, [`step`], publish the status, execute the action.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rcon_membership::limits;
use rcon_operations::{Primary, TaskRun};
use rcon_proto::v1::{self, TaskState, TaskStatus};
use rcon_session::reports::Statuses;
use rcon_types::{ContainerId, Failure, FailureKind, TaskId};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};

use super::{
    background::Background,
    checks::Checks,
    executor::Executor,
    in_flight::Requests,
    inputs::{Assigned, Assignment, HostState, Observed, PostStart},
    markers::Started,
    readiness::{self, Readiness},
    request::container_request,
    sidecars,
    slots::{Footprint, Occupant},
    sockets::Sockets,
    status,
    step::{Action, Step, step},
    traffic,
};

/// Runs one task, from its assignment to the removal of its container.
pub struct Worker {
    id: TaskId,
    executor: Arc<Executor>,
    /// Also marked as changed when the container changes.
    assignment: watch::Receiver<Assignment>,
    statuses: watch::Sender<Statuses>,
    observed: Observed,
    /// Made when it is first needed.
    footprint: Option<Arc<Footprint>>,
    /// The ports that were awaited when the sockets were read.
    awaited_ports: BTreeSet<u32>,
    sockets_read: Instant,
    checks: Checks,
    background: Background,
    /// Kept for a task that leaves the assignments while it runs.
    template: Option<Arc<v1::Template>>,
    start_noticed: Option<Instant>,
    withdrawal_noticed: Option<Instant>,
    release_noticed: Option<Instant>,
    exit_noticed: Option<Instant>,
}

impl Worker {
    /// A worker that continues with whatever is on the host.
    pub fn new(id: TaskId, executor: Arc<Executor>, assignment: watch::Receiver<Assignment>, statuses: watch::Sender<Statuses>) -> Self {
        let observed = Observed::new(None, executor.markers.get(id));
        let first = assignment.borrow().clone();
        let (start_noticed, release_noticed, exit_noticed) = (None, None, None);
        let mut worker = Self {
            id,
            executor,
            assignment,
            statuses,
            observed,
            footprint: None,
            awaited_ports: BTreeSet::new(),
            sockets_read: Instant::now(),
            checks: Checks::default(),
            background: Background::default(),
            template: None,
            start_noticed,
            withdrawal_noticed: None,
            release_noticed,
            exit_noticed,
        };
        worker.observe(&first);
        worker
    }

    /// Returns when nothing of the task is left on this host.
    pub async fn run(mut self) {
        loop {
            let assignment = self.assignment.borrow_and_update().clone();
            self.observe(&assignment);
            let Step { status, action } = step(&assignment, &self.observed);
            self.publish(status);
            match self.execute(action).await {
                Ok(()) if action == Action::Remove => return,
                Ok(()) => {}
                Err(failure) => {
                    warn!(?action, %failure, "an operation on a task failed; retrying");
                    sleep(limits::TASK_RETRY).await;
                }
            }
        }
    }

    fn observe(&mut self, assignment: &Assignment) {
        let observed = &mut self.observed;
        observed.container = self.executor.operations.containers.task_container(self.id);
        let run = observed.container.as_ref().map(|container| &container.run);
        let is_running = matches!(run, Some(TaskRun::Running { .. }));
        let withdrawals = self.executor.membership.withdrawals();
        let running = match assignment {
            Assignment::Assigned(assigned) if is_running && assigned.task.is_active() => Some(assigned),
            _ => None,
        };
        observed.withdrawal_requested = withdrawals.is_requested(self.id);
        let awaited_ports = running.map(|assigned| assigned.template.awaited_ports()).unwrap_or_default();
        if awaited_ports != self.awaited_ports {
            (self.awaited_ports, observed.sockets) = (awaited_ports, None);
        }
        observed.since_withdrawal = held_for(&mut self.withdrawal_noticed, is_running && traffic::is_withdrawing(observed));
        let is_released = running.is_some_and(|assigned| traffic::is_closed(assigned, observed));
        if is_running && !is_released {
            observed.requests = Requests::NONE;
        }
        if is_released && self.release_noticed.is_none() {
            info!("draining and stopping the task");
            observed.sockets = None;
        }
        observed.since_start = held_for(&mut self.start_noticed, is_running);
        observed.since_release = held_for(&mut self.release_noticed, is_released);
        withdrawals.set_traffic(self.id, running.and_then(|assigned| traffic::of_assigned(assigned, observed)));
        observed.since_exit = held_for(&mut self.exit_noticed, matches!(run, Some(TaskRun::Exited { .. })));
        let has_process = is_running || matches!(run, Some(TaskRun::Unrecorded));
        let may_start = matches!(run, Some(TaskRun::Created | TaskRun::Exited { .. })) && is_wanted(assignment);
        let footprint = (has_process || may_start).then(|| self.footprint(assignment)).flatten();
        let occupancy = &self.executor.occupancy;
        occupancy.set(self.id, footprint.clone().filter(|_| has_process).map(|footprint| Occupant::new(footprint, assignment)));
        self.observed.rival =
            footprint.filter(|_| may_start).and_then(|footprint| occupancy.rival(&footprint, &self.executor.operations.volumes));
        self.check(assignment);
        self.observed.host = self.host();
        self.observed.awaits_volume = !has_process && self.awaits_volume(assignment);
        if let Assignment::Assigned(assigned) = assignment {
            self.template = Some(assigned.template.clone());
            self.observe_primaries(assigned);
        }
        if running.is_some() {
            self.background.watch_volumes(&self.executor.operations, self.id, &self.observed);
        }
    }

    fn host(&self) -> HostState {
        if !self.executor.membership.withdrawals().is_host_stopping() {
            return HostState::Up;
        }
        let is_announced = self.executor.ledger.current().node.as_ref().is_some_and(v1::Node::is_shutting_down);
        if is_announced { HostState::Announced } else { HostState::Stopping }
    }

    /// Also looks at the container, which may mount volumes that the task has no claim on.
    fn awaits_volume(&self, assignment: &Assignment) -> bool {
        let Assignment::Assigned(assigned) = assignment else { return false };
        let (engine, orders) = (&self.executor.operations.system.engine, self.executor.ledger.replica_orders());
        let suspended = engine.replicas().into_iter().filter(|(id, image)| orders.is_suspended(*id, image));
        suspended.flat_map(|(_, image)| image.volumes).any(|name| {
            let container = engine.inspect(ContainerId::of_task(self.id));
            assigned.task.volumes.iter().any(|claim| claim.name == name.as_str())
                || container.is_ok_and(|record| record.mounts.iter().any(|point| point.volume() == Some(&name)))
        })
    }

    /// A failure while a volume is being remounted or handed over is not the task's, which is tried again afterwards.
    fn is_own_failure(&self) -> bool {
        let assignment = self.assignment.borrow().clone();
        !self.awaits_volume(&assignment)
    }

    /// Whether a preparation or a start that is in progress may go on.
    fn may_proceed(&self, assignment: &Assignment) -> bool {
        is_wanted(assignment) && !self.executor.membership.withdrawals().is_host_stopping()
    }

    fn observe_primaries(&mut self, assigned: &Assigned) {
        let Some(spec) = &assigned.template.task else { return };
        let (primaries, run) = (self.primaries(assigned), self.observed.container.as_ref().map(|container| &container.run));
        self.observed.awaited_primary = sidecars::awaited(spec, &primaries, run).map(str::to_owned);
        self.observed.has_lost_namespace = sidecars::has_lost_namespace(spec, &primaries);
    }

    fn primaries(&self, assigned: &Assigned) -> Vec<Primary> {
        let ids = assigned.task.primary_task_ids.iter().filter_map(|id| TaskId::from_slice(id).ok());
        ids.filter_map(|primary| self.executor.operations.containers.primary(self.id, primary)).collect()
    }

    /// Keeps a request open for each route that the task has yet to answer, unless it is about to stop.
    fn check(&mut self, assignment: &Assignment) {
        let observed = &self.observed;
        if let (Assignment::Assigned(assigned), Some(TaskRun::Running { pid })) =
            (assignment, observed.container.as_ref().map(|container| &container.run))
            && is_wanted(assignment)
            && !traffic::is_withdrawing(observed)
            && readiness::failure(assigned, observed).is_none()
        {
            self.checks.ask(*pid, &Readiness::of(assigned, observed).unanswered_routes());
        } else {
            self.checks.ask(0, &[]);
        }
    }

    /// From the assignment, or for a container that has outlived its task, from the engine's record.
    fn footprint(&mut self, assignment: &Assignment) -> Option<Arc<Footprint>> {
        if self.footprint.is_none() {
            let Assignment::Assigned(assigned) = assignment else {
                return self
                    .executor
                    .operations
                    .containers
                    .task_request(self.id)
                    .map(|request| Arc::new(Footprint::of_container(&request)));
            };
            let node = self.executor.ledger.current().node.clone().unwrap_or_default();
            let created = self.executor.operations.containers.task_request(self.id).unwrap_or_default();
            let footprint = Footprint::of_task(&assigned.template, &assigned.task, &node);
            self.footprint = footprint.map(|footprint| Arc::new(footprint.with_mounts_of(&created)));
        }
        self.footprint.clone()
    }

    /// Counts the container as running from now on, unless another worker has begun to start a rival since the last observation.
    fn occupy(&mut self) -> bool {
        let assignment = self.assignment.borrow().clone();
        let occupant = self.footprint(&assignment).map(|footprint| Occupant::new(footprint, &assignment));
        occupant.is_none_or(|occupant| self.executor.occupancy.enter(self.id, occupant, &self.executor.operations.volumes))
    }

    fn publish(&mut self, status: Option<TaskStatus>) {
        if self.exit_noticed.is_some() && status.is_some() {
            self.observed.outcome.clone_from(&status);
        }
        let is_changed = self.statuses.send_if_modified(|statuses| match &status {
            Some(status) => statuses.insert(self.id, status.clone()).as_ref() != Some(status),
            None => statuses.remove(&self.id).is_some(),
        });
        if let Some(status) = status.filter(|status| is_changed && status.state() >= TaskState::Running) {
            info!(state = ?status.state(), exit_code = status.exit_code, error = status.error, "the task's state has changed");
        }
    }

    /// Failures that end the task become its outcome; those that are returned are retried.
    async fn execute(&mut self, action: Action) -> Result<(), Failure> {
        match action {
            Action::Wait => self.changed().await,
            Action::WaitFor(limit) => timeout(limit, self.changed()).await.unwrap_or(()),
            Action::Prepare => {
                let failure = Box::pin(self.prepare()).await.err().filter(|_| self.is_own_failure());
                self.observed.outcome = failure.map(|failure| status::never_started(status::of_failure(TaskState::Rejected, &failure)));
            }
            Action::Start | Action::Restart if !self.occupy() => {}
            Action::Start => {
                let failure = self.start().await.err().filter(|_| self.is_own_failure());
                self.observed.outcome = failure.map(|failure| status::never_started(status::of_failure(TaskState::Failed, &failure)));
            }
            Action::Restart => {
                if let Some(assigned) = self.assigned() {
                    self.executor
                        .operations
                        .volumes
                        .check_global(&assigned.template, &assigned.task, &self.executor.ledger.current())
                        .await?;
                    self.executor.operations.volumes.check_restart(&assigned.template.service_name, &assigned.task).await?;
                }
                if self.observed.has_lost_namespace {
                    info!("the task's primary was restarted; restarting it in place");
                } else {
                    info!("no manager has recorded the task's exit; restarting it in place");
                }
                (self.exit_noticed, self.observed.outcome) = (None, None);
                self.observed.answers.clear();
                if self.deliver_secrets().await? {
                    self.start_container().await?;
                }
            }
            Action::ReadSockets { pid, pause } => {
                if self.observed.sockets.is_some() {
                    let is_changed = timeout(pause.saturating_sub(self.sockets_read.elapsed()), self.changed()).await.is_ok();
                    // A stop or an exit does not wait for a read. A drain needs a fresh one for each decision.
                    if is_changed && self.release_noticed.is_none() {
                        return Ok(());
                    }
                }
                let read = if self.release_noticed.is_some() { Sockets::of_process } else { Sockets::listeners_of_process };
                self.observed.sockets = Some(rcon_spawn::blocking(move || read(pid)).await.unwrap_or_default());
                self.sockets_read = Instant::now();
                if let Some((assigned, sockets)) = self.release_noticed.and_then(|_| self.assigned()).zip(self.observed.sockets.as_ref()) {
                    self.observed.requests.observe(&assigned, sockets, self.observed.since_release);
                }
            }
            Action::PostStart => {
                if let Some(assigned) = self.assigned() {
                    self.background.run_post_start(&self.executor.operations, self.id, assigned.post_start());
                }
                self.changed().await;
            }
            Action::CheckVolumes => {
                if let Some(container) = &self.observed.container {
                    self.background.check_volumes(&self.executor.operations, self.id, container, Duration::ZERO);
                }
                self.changed().await;
            }
            Action::Stop => self.stop().await?,
            Action::StopUnrecorded => {
                let spec = self.assigned().and_then(|assigned| assigned.template.task.as_ref()?.container.clone()).unwrap_or_default();
                self.executor.operations.containers.stop_unrecorded_task(self.id, &spec).await?;
            }
            Action::StoreCertificate => Box::pin(self.store_certificate()).await?,
            Action::WithdrawSecrets => {
                let count = self.assigned().map_or(0, |assigned| assigned.template.secrets().len());
                self.executor.withdraw_secrets(self.id, count).await?;
                self.observed.secrets_withdrawn = true;
            }
            Action::Remove => self.executor.remove(self.id).await?,
        }
        Ok(())
    }

    /// Keeps observing meanwhile: if the service is removed during a long stop, other workers must learn that its slot is gone.
    async fn stop(&mut self) -> Result<(), Failure> {
        self.background.cancel_post_start();
        if matches!(self.observed.post_start, PostStart::Pending) {
            self.observed.post_start = PostStart::Unknown;
        }
        let (id, containers) = (self.id, self.executor.operations.containers.clone());
        let hooks = self.template.as_ref().and_then(|template| Some(template.task.as_ref()?.pre_stop.clone())).unwrap_or_default();
        let mut stopped = Box::pin(async move {
            if let Err(failure) = containers.run_pre_stop(id, &hooks).await {
                warn!(%failure, "stopping the task without the rest of its pre_stop hooks");
            }
            containers.stop_task(id).await
        });
        loop {
            tokio::select! {
                result = &mut stopped => return result,
                () = self.changed() => {}
            }
            let assignment = self.assignment.borrow().clone();
            self.observe(&assignment);
            // A report that it runs may have been on its way when it became unhealthy.
            if let Some(status) = step(&assignment, &self.observed).status.filter(|status| status.withdrawn) {
                self.publish(Some(status));
            }
        }
    }

    async fn store_certificate(&mut self) -> Result<(), Failure> {
        let Some(assigned) = self.assigned() else { return Ok(()) };
        let is_transient = |kind| matches!(kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded | FailureKind::Conflict);
        match self.executor.store_certificate(self.id, assigned.template.certificate_file().unwrap_or_default()).await {
            Err(failure) if is_transient(failure.kind) => return Err(failure),
            stored => self.observed.certificate_stored = Some(stored.map_err(|failure| failure.during("could not store its certificate"))),
        }
        Ok(())
    }

    /// Waits for a change of the assignment or the container, or for the end of a check or of hooks.
    async fn changed(&mut self) {
        let has_runner = tokio::select! {
            changed = self.assignment.changed() => changed.is_ok(),
            (port, answer) = self.checks.ended() => {
                self.observed.answers.insert(port, answer);
                true
            }
            () = self.background.ended(&mut self.observed) => true,
        };
        if !has_runner {
            // The runner has ended, and is about to abort this worker.
            std::future::pending().await
        }
    }

    fn assigned(&self) -> Option<Assigned> {
        match &*self.assignment.borrow() {
            Assignment::Assigned(assigned) => Some(assigned.clone()),
            Assignment::Unknown | Assignment::Removed => None,
        }
    }

    async fn prepare(&mut self) -> Result<(), Failure> {
        let Some(assigned) = self.assigned() else { return Ok(()) };
        let node = self.executor.ledger.current().node.clone().unwrap_or_default();
        let mut request = container_request(&assigned.template, &assigned.task, &node)?;
        let mut assignment = self.assignment.clone();
        let fetch = async {
            let image = self.executor.fetch_image(self.id, &request.image, &request.platform).await?;
            Ok::<_, Failure>((image, self.executor.fetch_seeds(self.id, &assigned.template).await?))
        };
        let (image, seeds) = tokio::select! {
            fetched = fetch => fetched?,
            _ = assignment.wait_for(|assignment| !self.may_proceed(assignment)) => return Ok(()),
        };
        (request.image, self.observed.image_warning) = (image.reference, image.warning);
        if !self.await_replicas().await? {
            return Ok(());
        }
        request.mounts.extend(self.executor.secret_mounts(self.id, assigned.template.secrets()).await?);
        sidecars::join(&mut request, &self.primaries(&assigned))?;
        Box::pin(self.executor.operations.volumes.prepare_mounts(&assigned.template, &assigned.task, &mut request, &seeds)).await?;
        self.executor.create(self.id, request).await?;
        self.deliver_secrets().await.map(drop)
    }

    /// Whether the task has its secrets and configs now; false if it stopped being wanted first. Each start calls this, because the tmpfs
    /// of a prepared task does not survive a reboot.
    async fn deliver_secrets(&self) -> Result<bool, Failure> {
        let Some(assigned) = self.assigned() else { return Ok(false) };
        let references = assigned.template.secrets();
        if references.is_empty() || self.executor.secret_files.is_complete(self.id) {
            return Ok(true);
        }
        let mut assignment = self.assignment.clone();
        let contents = tokio::select! {
            contents = Box::pin(self.executor.fetch_secrets(self.id, &assigned)) => contents?,
            _ = assignment.wait_for(|assignment| !self.may_proceed(assignment)) => return Ok(false),
        };
        self.executor.write_secrets(self.id, references, contents).await.map(|()| true)
    }

    /// Whether this node may write to the task's replicated volumes; false if the task stopped being wanted first. A restart in place
    /// does not ask again, since it only follows a start in the same boot.
    async fn await_replicas(&self) -> Result<bool, Failure> {
        let Some(assigned) = self.assigned() else { return Ok(false) };
        let mut assignment = self.assignment.clone();
        let image = |id: u64| self.executor.operations.system.engine.replica(id).unwrap_or_default();
        tokio::select! {
            biased;
            served = self.executor.ledger.replica_orders().until_served(&assigned.task, image) => served.map(|()| true),
            _ = assignment.wait_for(|assignment| !self.may_proceed(assignment)) => Ok(false),
        }
    }

    async fn start(&mut self) -> Result<(), Failure> {
        if !self.deliver_secrets().await? || !self.await_replicas().await? {
            return Ok(());
        }
        if let Some(assigned) = self.assigned() {
            self.executor.operations.volumes.check_global(&assigned.template, &assigned.task, &self.executor.ledger.current()).await?;
            self.executor.operations.volumes.record_claims(&assigned.template.service_name, &assigned.task).await?;
            let (engine, orders) = (&self.executor.operations.system.engine, self.executor.ledger.replica_orders());
            if let Err(failure) = Box::pin(crate::standby::take_before_start(engine, orders, &assigned.template, &assigned.task)).await {
                warn!(%failure, "starting the task without a snapshot");
                self.observed.image_warning.get_or_insert(failure);
            }
        }
        self.executor.record_start(self.id).await?;
        self.observed.started = Started::ThisBoot;
        if !self.may_proceed(&self.assignment.borrow()) {
            return Ok(());
        }
        self.start_container().await
    }

    async fn start_container(&mut self) -> Result<(), Failure> {
        self.executor.start(self.id).await?;
        self.background.cancel_post_start();
        if self.assigned().is_some_and(|assigned| !assigned.post_start().is_empty()) {
            self.observed.post_start = PostStart::Pending;
        }
        Ok(())
    }
}

fn is_wanted(assignment: &Assignment) -> bool {
    matches!(assignment, Assignment::Assigned(assigned) if assigned.task.is_active() && !assigned.task.is_meant_to_stop())
}

/// How long a condition has held without interruption; `since` keeps when it was first seen.
fn held_for(since: &mut Option<Instant>, holds: bool) -> Duration {
    *since = holds.then(|| since.unwrap_or_else(Instant::now));
    since.map_or(Duration::ZERO, |since| since.elapsed())
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.executor.occupancy.set(self.id, None);
        self.executor.membership.withdrawals().set_traffic(self.id, None);
    }
}
