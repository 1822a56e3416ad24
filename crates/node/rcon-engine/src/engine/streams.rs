//! Streams of a container: exec, attach, logs.

use std::path::Path;

use rcon_oci::shim::{ExecProcess, Request, Response, StreamSet, WindowSize};
use rcon_types::ContainerId;

use crate::{
    confine::groups,
    engine::{Engine, Inner, blocking, container::PendingAttachment},
    error::EngineError,
    log::{self, LogDriver},
    record::{ContainerRecord, ContainerState},
    request::{self, AttachRequest, ExecRequest, LogQuery},
    rootfs::RootFs,
    shim::{ShimConnection, ShimError, channels},
    stream::{IoSession, LogStream},
};

impl Engine {
    /// Reads a container's log.
    ///
    /// # Errors
    /// When it is gone, or keeps no log.
    pub async fn logs(&self, id: ContainerId, query: LogQuery) -> Result<LogStream, EngineError> {
        let container = self.inner.container(id)?;
        let settings = container.record().log.clone();
        if settings.driver == LogDriver::None {
            return Err(EngineError::NoLog(container.name()));
        }
        let is_over = !query.follow || container.record().state == ContainerState::Exited;
        let ending: log::Ending =
            if is_over { Box::pin(std::future::ready(())) } else { Box::pin(async move { container.log_complete().await }) };
        if settings.driver == LogDriver::Journald {
            return Ok(log::read_journal(id, LogQuery { follow: !is_over, ..query }, ending));
        }
        Ok(log::read(self.inner.paths(id).log(), settings.rotation.max_files, query, ending))
    }

    /// Runs a command in a running container; returns once it runs.
    ///
    /// # Errors
    /// When the container does not run, or the command cannot be started ([`EngineError::Exec`] carries the exit code).
    pub async fn exec(&self, id: ContainerId, request: ExecRequest) -> Result<IoSession, EngineError> {
        self.inner.exec(id, request).await
    }

    /// Checks the user of a command that is to be run later; the empty one is the container's own.
    ///
    /// # Errors
    /// When the running container has no such user or group.
    pub async fn check_user(&self, id: ContainerId, wanted: &str) -> Result<(), EngineError> {
        if wanted.is_empty() {
            return Ok(());
        }
        let (merged, wanted) = (self.inner.paths(id).merged(), wanted.to_owned());
        blocking(move || RootFs::open(&merged).map_err(EngineError::io("open", &merged))?.user(&wanted).map(drop)).await
    }

    /// Ends the attachments that wait for a container's start, because that has failed before it reached the engine.
    pub fn drop_pending_attachments(&self, id: ContainerId) {
        if let Ok(container) = self.inner.container(id) {
            drop(container.take_pending());
        }
    }

    /// Sets the size of a running container's terminal; does nothing if it has none.
    ///
    /// # Errors
    /// When it is not running, or the shim fails.
    pub async fn resize(&self, id: ContainerId, size: request::WindowSize) -> Result<(), EngineError> {
        let record = self.inner.container(id)?.record();
        if record.state != ContainerState::Running {
            return Err(record.refusal("resize the terminal of"));
        }
        if record.tty {
            let answer = ShimConnection::ask_once(&self.inner.run_directory(id), &Request::Resize { size: window(size) }).await;
            answer.map_err(|error| error.of(record.name.as_str()))?;
        }
        Ok(())
    }

    /// Attaches to a container that runs, or that will be started. Its exit is in its record before the stream reports it.
    ///
    /// # Errors
    /// When it is being removed, or the shim fails.
    pub async fn attach(&self, id: ContainerId, request: AttachRequest) -> Result<IoSession, EngineError> {
        let container = self.inner.container(id)?;
        let record = loop {
            if container.record().state == ContainerState::Starting {
                // Soon it runs, or has failed to.
                drop(container.work.lock().await);
            }
            let record = container.record();
            if record.state == ContainerState::Running {
                break record;
            }
            let (output, input, session) = channels();
            match container.keep_for_start(PendingAttachment { request, input, output }) {
                // It began to start in this moment.
                Err(EngineError::State { state: ContainerState::Starting | ContainerState::Running, .. }) => {}
                other => return other.map(|()| session),
            }
        };
        let refused = |error: ShimError| error.of(record.name.as_str());
        let mut connection = ShimConnection::open(&self.inner.run_directory(id)).await.map_err(refused)?;
        let streams = stream_set(&request, &record);
        match connection.ask(&Request::Attach { streams }).await.map_err(refused)? {
            Response::Attached => Ok(connection.into_session(Box::pin(container.stopped(record.run)))),
            other => Err(refused(ShimError::Protocol(format!("it answered {other:?}")))),
        }
    }
}

impl Inner {
    pub(super) async fn exec(&self, id: ContainerId, request: ExecRequest) -> Result<IoSession, EngineError> {
        let container = self.container(id)?;
        let record = container.record();
        if record.state != ContainerState::Running {
            return Err(record.refusal("run a command in"));
        }
        if record.paused {
            return Err(EngineError::Paused(record.name.to_string()));
        }
        let invalid = |what, reason: &str| EngineError::Invalid { what, reason: reason.to_owned() };
        let Some(command) = request.command.first().filter(|command| !command.is_empty()).cloned() else {
            return Err(invalid("command", "it is empty"));
        };
        rcon_oci::rules::check_command_size(&request.command, &request.env)?;
        if !request.workdir.is_empty() && !request.workdir.starts_with('/') {
            return Err(invalid("working directory", "it must be an absolute path"));
        }
        let workdir = request.workdir.clone();
        let mut env = request.env;
        let user = match request.user.as_str() {
            "" => None,
            wanted => {
                let (merged, wanted) = (self.paths(id).merged(), wanted.to_owned());
                let further = record.security.group_add.clone();
                let resolve = move || {
                    let root = RootFs::open(&merged).map_err(EngineError::io("open", &merged))?;
                    let mut found = root.user(&wanted)?;
                    found.user.additional_gids.extend(groups(&root, &further)?);
                    Ok(found)
                };
                let found = blocking(resolve).await?;
                // That of the container's own user is not theirs.
                let is_home = |text: &String| text == "HOME" || text.starts_with("HOME=");
                if !record.env.iter().chain(&env).any(is_home) {
                    env.push(format!("HOME={}", found.home));
                }
                Some(found.user)
            }
        };
        let process = ExecProcess {
            args: crate::plan::without_separator(&request.command).to_vec(),
            env,
            cwd: Some(request.workdir).filter(|dir| !dir.is_empty()),
            user,
            capabilities: request.privileged.then_some(self.host.capabilities),
            tty: request.tty,
            stdin: request.stdin,
            size: request.size.map(window),
            key: request.key,
        };
        let name = container.name();
        let refused = |error| match error {
            ShimError::Refused { failure, exit_code: Some(exit_code) } => EngineError::Exec {
                container: name.clone(),
                command: command.clone(),
                reason: failure.causes.iter().fold(failure.message.clone(), |text, cause| format!("{text}: {cause}")),
                exit_code,
            },
            other => other.of(&name),
        };
        let mut connection = ShimConnection::open(&self.run_directory(id)).await.map_err(refused)?;
        let answer = connection.ask(&Request::Exec { process }).await;
        if answer.is_err() && lacks_directory(record.pid, workdir.clone()).await {
            return Err(invalid("working directory", &format!("`{workdir}` does not exist in the container")));
        }
        match answer.map_err(refused)? {
            Response::ExecStarted { pid } => {
                Ok(IoSession { pid: u32::try_from(pid).ok(), ..connection.into_session(Box::pin(std::future::ready(()))) })
            }
            other => Err(ShimError::Protocol(format!("it answered {other:?}")).of(&name)),
        }
    }
}

/// Whether a running process is known to see no directory at `path`. The runtime's own error does not name the path.
async fn lacks_directory(pid: Option<u32>, path: String) -> bool {
    let Some(pid) = pid.filter(|_| !path.is_empty()) else { return false };
    let look = move || RootFs::open(Path::new(&format!("/proc/{pid}/root"))).and_then(|root| root.directory(path));
    matches!(rcon_spawn::blocking(look).await, Ok(Ok(None)))
}

/// What an attachment takes part in: everything but an input that the container has not.
pub(super) fn stream_set(request: &AttachRequest, record: &ContainerRecord) -> StreamSet {
    StreamSet { stdin: request.stdin && record.open_stdin, stdout: true, stderr: true, patient: request.patient }
}

/// A size as the shim knows it.
pub(super) fn window(size: request::WindowSize) -> WindowSize {
    WindowSize { rows: size.rows, columns: size.columns }
}
