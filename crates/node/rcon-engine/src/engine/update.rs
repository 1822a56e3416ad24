//! Changing the limits and the restart policy of a container, also while it runs.

use std::path::Path;

use rcon_oci::{Resources, cgroup_writes};
use rcon_types::ContainerId;

use crate::{
    cgroup,
    engine::{Engine, blocking},
    error::EngineError,
    event::EventKind,
    host::CGROUP_ROOT,
    plan,
    record::{ContainerRecord, ContainerState},
    restart::RestartPolicy,
};

impl Engine {
    /// Changes the limits that `changes` names, and the restart policy where one is given; the others stay. Returns what the host cannot do,
    /// for the user.
    ///
    /// # Errors
    /// When the result makes no sense, or the kernel refuses it: then everything is as before.
    pub async fn update(&self, id: ContainerId, changes: Resources, restart: Option<RestartPolicy>) -> Result<Vec<String>, EngineError> {
        let inner = &self.inner;
        let container = inner.container(id)?;
        // Neither a start, which would take the old limits, nor an end may come between.
        let _work = container.work.lock().await;
        let record = container.record();
        if record.auto_remove && restart.is_some_and(|policy| policy != RestartPolicy::No) {
            return Err(plan::removed_and_restarted());
        }
        if changes.memory_swappiness.is_some() || !changes.block_io.is_empty() {
            let reason = "swappiness and block device limits cannot be changed after a container is created".to_owned();
            return Err(EngineError::Invalid { what: "update", reason });
        }
        let (wanted, warnings) = record.resources.updated(&changes).checked(&inner.host)?;
        if record.state == ContainerState::Running {
            let writes = cgroup_writes(&record.resources, &wanted, &inner.host);
            let (path, version) = (inner.cgroup(id), inner.host.cgroup);
            blocking(move || cgroup::apply(Path::new(CGROUP_ROOT), version, &path, &writes)).await?;
        }
        container.change(|record| {
            let limited = ContainerRecord { resources: wanted, ..record.clone() };
            Ok(match restart {
                Some(policy) => limited.with_policy(policy),
                None => limited,
            })
        })?;
        inner.note(&container).await?;
        inner.tell(&container, EventKind::Updated);
        Ok(warnings)
    }
}
