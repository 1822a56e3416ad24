//! The containers of tasks: what the task runner does with them, and what users may not.

use std::time::Duration;

use futures::{StreamExt, stream::BoxStream};
use rcon_engine::{ContainerState, EngineError, Exit, Health, ListFilter, MountPoint, MountPointSource, StopRequest, parse_signal};
use rcon_netplan::PublishedPort;
use rcon_networking::{
    attachments::{Reach, Requested},
    local::BRIDGE,
};
use rcon_proto::v1::{self, mount::Source};
use rcon_types::{ContainerId, Failure, FailureKind, IdMap, TaskId, cluster::VOLUME_SUSPENDED};
use tokio::sync::broadcast::error::RecvError;

use super::Containers;
use crate::starter::Cause;

/// Docker's label with the name of a task's service.
pub const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";

/// Defaults of `--stop-signal` and `--stop-grace-period`.
const DEFAULT_STOP: (i32, u32) = (nix::sys::signal::Signal::SIGTERM as i32, rcon_types::duration::DEFAULT_STOP_TIMEOUT_S);

/// The state of a task's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskContainer {
    /// Its current or last run.
    pub run: TaskRun,
    /// How often it was started.
    pub starts: u32,
    /// The verdict on that run; none without a health check.
    pub health: Option<Health>,
    /// Its published ports, while it runs.
    pub ports: Vec<PublishedPort>,
    /// Whether it mounts a volume, named or anonymous.
    pub has_volumes: bool,
}

/// The container of a task that a sidecar names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Primary {
    /// Its id.
    pub container: ContainerId,
    /// The name of its service.
    pub service: String,
    /// Whether its process runs.
    pub is_running: bool,
    /// Whether its process has ended.
    pub has_ended: bool,
    /// Whether it was restarted in place after the sidecar's last start.
    pub is_restarted: bool,
}

/// One run of a task's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TaskRun {
    /// It has not begun.
    Created,
    /// The process runs.
    Running {
        /// In the host's namespace.
        pid: u32,
    },
    /// The process has ended, or could not be started.
    Exited {
        /// How it ended.
        exit: Exit,
        /// How long it ran; none if it never did.
        duration_ms: Option<u64>,
        /// Whether it was ended on request.
        stopped: bool,
    },
    /// The process runs, but the engine has lost its record, and tells of no change.
    Unrecorded,
    /// The container is being removed.
    Removing,
}

impl Containers {
    /// Creates the container of a task. Its networks are `bridge`, `host`, `none`, or the ids of overlays on which the task has endpoints.
    pub async fn create_task(&self, task: TaskId, asked: v1::CreateContainerRequest) -> Result<(), Failure> {
        Box::pin(self.create_for(Some(task), asked, Default::default())).await.map(drop)
    }

    /// Connects the container of a task to its networks and starts it.
    pub async fn start_task(&self, task: TaskId) -> Result<(), Failure> {
        self.starter.start(ContainerId::of_task(task), Cause::User).await.map(drop)
    }

    /// Sends the stop signal to the container of a task, and SIGKILL after its grace period.
    pub async fn stop_task(&self, task: TaskId) -> Result<(), Failure> {
        Ok(self.engine.stop(ContainerId::of_task(task), StopRequest::default()).await?)
    }

    /// The same for a container without a record. The image's stop signal was in that, so only `spec` can name another than SIGTERM.
    pub async fn stop_unrecorded_task(&self, task: TaskId, spec: &v1::CreateContainerRequest) -> Result<(), Failure> {
        let signal = parse_signal(&spec.stop_signal).unwrap_or(DEFAULT_STOP.0);
        let grace = Duration::from_secs(spec.stop_timeout_s.unwrap_or(DEFAULT_STOP.1).into());
        self.engine.stop_without_record(ContainerId::of_task(task), signal, grace).await?;
        self.starter.clear(ContainerId::of_task(task)).await;
        Ok(())
    }

    /// Removes the container of a task with its unchanged anonymous volumes.
    pub async fn remove_task(&self, task: TaskId) -> Result<(), Failure> {
        match self.engine.remove(ContainerId::of_task(task), false, true).await {
            Ok(()) | Err(EngineError::Unknown(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// A regular file of at most `limit` bytes in the container of a task.
    pub async fn read_task_file(&self, task: TaskId, path: &str, limit: usize) -> Result<String, Failure> {
        Ok(self.engine.read_text(ContainerId::of_task(task), path, limit as u64).await?)
    }

    /// The container of a task, if there is one.
    pub fn task_container(&self, task: TaskId) -> Option<TaskContainer> {
        let id = ContainerId::of_task(task);
        let Ok(record) = self.engine.inspect(id) else {
            let unrecorded = TaskContainer { run: TaskRun::Unrecorded, starts: 1, health: None, ports: Vec::new(), has_volumes: false };
            return self.engine.is_running_without_record(id).then_some(unrecorded);
        };
        let run = match (record.state, record.pid, record.exit) {
            (ContainerState::Removing, ..) => TaskRun::Removing,
            (_, Some(pid), _) => TaskRun::Running { pid },
            (_, None, Some(mut exit)) => {
                if record.restarts.interrupted {
                    VOLUME_SUSPENDED.clone_into(&mut exit.error);
                }
                let duration_ms = record.started_ms.map(|started_ms| exit.finished_ms.saturating_sub(started_ms));
                TaskRun::Exited { exit, duration_ms, stopped: record.restarts.was_stopped() }
            }
            (_, None, None) => TaskRun::Created,
        };
        let health = record.health_check.map(|_| record.health);
        let has_volumes = record.mounts.iter().any(|point| point.volume().is_some());
        Some(TaskContainer { run, starts: record.run, health, ports: self.networking.ports(record.id), has_volumes })
    }

    /// The container of the task `primary`, if there is one.
    pub fn primary(&self, sidecar: TaskId, primary: TaskId) -> Option<Primary> {
        let record = self.engine.inspect(ContainerId::of_task(primary)).ok()?;
        let joined_ms = self.engine.inspect(ContainerId::of_task(sidecar)).ok().and_then(|own| own.started_ms);
        Some(Primary {
            container: record.id,
            service: record.labels.get(SERVICE_NAME_LABEL)?.clone(),
            is_running: record.state == ContainerState::Running,
            has_ended: record.exit.is_some() && !record.is_alive(),
            is_restarted: record.run > 1 && joined_ms.is_some() && record.started_ms > joined_ms,
        })
    }

    /// The labels and mounts of a task's container, as the request that created it had them.
    pub fn task_request(&self, task: TaskId) -> Option<v1::CreateContainerRequest> {
        let record = self.engine.inspect(ContainerId::of_task(task)).ok()?;
        let mount = |point: &MountPoint| {
            let source = match &point.source {
                MountPointSource::Volume { name, .. } => Source::Volume(v1::VolumeMount { name: name.to_string(), ..Default::default() }),
                MountPointSource::Bind(bind) => Source::Bind(v1::BindMount { source: bind.source.clone(), ..Default::default() }),
                MountPointSource::Tmpfs(_) => return None,
            };
            Some(v1::Mount { target: point.target.clone(), read_only: point.read_only, source: Some(source) })
        };
        let mounts = record.mounts.iter().filter_map(mount).collect();
        Some(v1::CreateContainerRequest { name: record.name.to_string(), labels: record.labels, mounts, ..Default::default() })
    }

    /// The ids that the users of a task's container have on the host; none without a user namespace.
    pub fn task_id_map(&self, task: TaskId) -> Result<Option<IdMap>, Failure> {
        Ok(self.engine.id_map(ContainerId::of_task(task))?)
    }

    /// The tasks that have a container on this host.
    pub fn tasks(&self) -> Vec<TaskId> {
        self.engine.list(ListFilter::All).iter().filter_map(|record| record.id.task()).collect()
    }

    /// The tasks whose containers change from now on. `None` means that changes were missed.
    pub fn task_changes(&self) -> BoxStream<'static, Option<TaskId>> {
        let changes = futures::stream::unfold(self.engine.events(), |mut events| async move {
            loop {
                match events.recv().await.map(|event| event.record.id.task()) {
                    Ok(None) => {}
                    Ok(task) => return Some((task, events)),
                    Err(RecvError::Lagged(_)) => return Some((None, events)),
                    Err(RecvError::Closed) => return None,
                }
            }
        });
        changes.boxed()
    }

    /// Refuses `action` on the container of a task; `flag` is that of `service update` which serves instead.
    pub(super) fn refuse_task(&self, id: ContainerId, action: &str, flag: &str) -> Result<(), Failure> {
        if id.task().is_none() {
            return Ok(());
        }
        let record = self.engine.inspect(id)?;
        let service = record.labels.get(SERVICE_NAME_LABEL).map_or("SERVICE", String::as_str);
        let message = format!("cannot {action} container `{}`: it is a task of service `{service}`", record.name);
        let hint = format!("a task runs once and never changes; `rconctl service update {flag} {service}` on a manager replaces it");
        Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
    }
}

/// Decides whose network a task asks for. No manager is asked: they have checked the service's networks.
pub(super) fn set_reach(requested: &mut Requested) {
    requested.reach = Some(if requested.network == BRIDGE { Reach::Host } else { Reach::Cluster });
}
