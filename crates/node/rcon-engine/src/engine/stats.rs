//! Looking at what runs: resources used, and processes.

use std::{path::Path, process::Stdio, time::Instant};

use rcon_types::ContainerId;
use tokio::{process::Command, time::timeout};

use crate::{
    cgroup,
    engine::{Engine, blocking},
    error::EngineError,
    host::CGROUP_ROOT,
    limits::PS_DEADLINE,
    processes::{self, Processes},
    record::ContainerState,
    usage::{self, Usage},
};

impl Engine {
    /// What a container uses, and when that was read; nothing of one that does not run.
    ///
    /// # Errors
    /// When it is gone.
    pub async fn usage(&self, id: ContainerId) -> Result<Option<(Usage, Instant)>, EngineError> {
        let record = self.inner.container(id)?.record();
        let Some(pid) = record.pid.filter(|_| record.state == ContainerState::Running) else { return Ok(None) };
        let (path, version) = (self.inner.cgroup(id), self.inner.host.cgroup);
        blocking(move || Ok(Some((usage::read(Path::new(CGROUP_ROOT), version, &path, pid), Instant::now())))).await
    }

    /// The processes of a running container, as the host's ps(1) shows them with these options; without any, `-ef`.
    ///
    /// # Errors
    /// When it does not run, the host has no ps, or its output does not tell process ids.
    pub async fn processes(&self, id: ContainerId, options: &[String]) -> Result<Processes, EngineError> {
        let record = self.inner.container(id)?.record();
        if record.state != ContainerState::Running {
            return Err(record.refusal("list the processes of"));
        }
        let (path, version) = (self.inner.cgroup(id), self.inner.host.cgroup);
        let own = blocking(move || Ok(cgroup::pids(&cgroup::directories(Path::new(CGROUP_ROOT), version, &path)))).await?;
        let mut command = Command::new("ps");
        match options {
            [] => command.arg("-ef"),
            options => command.args(crate::plan::without_separator(options)),
        };
        let command = command.env("LC_ALL", "C").stdin(Stdio::null()).kill_on_drop(true).output();
        let failed = |reason: String| EngineError::Ps { reason };
        let output = timeout(PS_DEADLINE, command).await.map_err(|_| failed("it timed out".to_owned()))?;
        let output = output.map_err(|error| failed(error.to_string()))?;
        if !output.status.success() {
            return Err(failed(String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ")));
        }
        processes::select(&String::from_utf8_lossy(&output.stdout), &own).map_err(|reason| failed(reason.to_owned()))
    }
}
