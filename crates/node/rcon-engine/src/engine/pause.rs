//! Freezing a container's processes, and letting them go on.

use std::path::Path;

use rcon_types::ContainerId;

use crate::{
    cgroup,
    engine::{Engine, Inner, blocking, container::Container},
    error::EngineError,
    event::EventKind,
    host::{CGROUP_ROOT, cgroup_version},
    limits::FREEZE_DEADLINE,
    record::{ContainerRecord, ContainerState},
};

impl Engine {
    /// Freezes all processes of a running container; they notice nothing.
    ///
    /// # Errors
    /// When it does not run, is paused already, or does not freeze in time.
    pub async fn pause(&self, id: ContainerId) -> Result<(), EngineError> {
        let container = self.inner.container(id)?;
        let record = container.record();
        if record.state != ContainerState::Running {
            return Err(record.refusal("pause"));
        }
        if record.paused {
            return Err(EngineError::Paused(record.name.to_string()));
        }
        self.inner.freeze(&container, true).await
    }

    /// Lets them go on.
    ///
    /// # Errors
    /// When it is not paused.
    pub async fn unpause(&self, id: ContainerId) -> Result<(), EngineError> {
        let container = self.inner.container(id)?;
        if !container.record().paused {
            let reason = format!("container `{}` is not paused", container.name());
            return Err(EngineError::Invalid { what: "container", reason });
        }
        self.inner.freeze(&container, false).await
    }
}

impl Inner {
    pub(super) async fn freeze(&self, container: &Container, frozen: bool) -> Result<(), EngineError> {
        let cgroup = self.cgroup(container.id);
        let reached = blocking(move || {
            let directories = cgroup::directories(Path::new(CGROUP_ROOT), cgroup_version(), &cgroup);
            cgroup::freeze(&directories, frozen, FREEZE_DEADLINE).map_err(EngineError::io("freeze", cgroup))
        });
        if !reached.await? {
            let reason = format!("its processes did not freeze within {} s", FREEZE_DEADLINE.as_secs());
            return Err(EngineError::Shim { container: container.name(), reason });
        }
        let paused = |record: &ContainerRecord| Ok(ContainerRecord { paused: frozen && record.is_alive(), ..record.clone() });
        container.change(paused)?;
        self.tell(container, if frozen { EventKind::Paused } else { EventKind::Unpaused });
        Ok(())
    }

    /// Whether a container was frozen by an engine before us.
    pub(super) async fn is_frozen(&self, id: ContainerId) -> bool {
        let cgroup = self.cgroup(id);
        let look = move || Ok(cgroup::is_frozen(&cgroup::directories(Path::new(CGROUP_ROOT), cgroup_version(), &cgroup)));
        blocking(look).await.unwrap_or(false)
    }
}
