//! Runs the `post_start` and `pre_stop` hooks of tasks.
//!
//! The container's shim remembers each hook by a key. So a hook runs once in a run of the container, however often it is asked for, and
//! a restarted daemon gets its result.

use std::time::Duration;

use rcon_engine::{ExecRequest, OutputFrame};
use rcon_proto::v1;
use rcon_types::{ContainerId, Failure, FailureKind, TaskId};
use tokio::time::timeout;

use super::Containers;

/// How much of the end of a hook's output its failure quotes.
const QUOTED_BYTES: usize = 512;

impl Containers {
    /// Runs a task's `post_start` hooks in order, until one fails. If this is cancelled, the current one continues.
    pub async fn run_post_start(&self, task: TaskId, hooks: &[v1::Hook]) -> Result<(), Failure> {
        self.run_hooks(task, "post_start", hooks).await
    }

    /// The same for `pre_stop`, for at most the container's stop timeout.
    pub async fn run_pre_stop(&self, task: TaskId, hooks: &[v1::Hook]) -> Result<(), Failure> {
        if hooks.is_empty() {
            return Ok(());
        }
        let limit_s = self.engine.inspect(ContainerId::of_task(task))?.stop_timeout_s;
        let late =
            |_| Failure::new(FailureKind::DeadlineExceeded, format!("pre_stop has not ended within the stop timeout of {limit_s} s"));
        timeout(Duration::from_secs(limit_s.into()), self.run_hooks(task, "pre_stop", hooks)).await.map_err(late)?
    }

    async fn run_hooks(&self, task: TaskId, kind: &str, hooks: &[v1::Hook]) -> Result<(), Failure> {
        for (index, hook) in hooks.iter().enumerate() {
            let name = format!("{kind} hook {}", index + 1);
            let v1::Hook { command, user, workdir, env, privileged } = hook.clone();
            let request = ExecRequest { command, user, workdir, env, privileged, key: Some(name.clone()), ..ExecRequest::default() };
            Box::pin(self.run_hook(task, request)).await.map_err(|failure| failure.during(format!("{name} failed")))?;
        }
        Ok(())
    }

    async fn run_hook(&self, task: TaskId, request: ExecRequest) -> Result<(), Failure> {
        let mut session = self.engine.exec(ContainerId::of_task(task), request).await?;
        let mut output = Vec::new();
        let ending = loop {
            match session.output.recv().await {
                Some(OutputFrame::Stdout(data) | OutputFrame::Stderr(data)) => {
                    output.extend_from_slice(&data);
                    output.drain(..output.len().saturating_sub(QUOTED_BYTES));
                }
                Some(OutputFrame::Exit(0)) => return Ok(()),
                Some(OutputFrame::Exit(code)) => break format!("exit code {code}"),
                Some(OutputFrame::Detached) | None => break "the container has ended".to_owned(),
            }
        };
        let message = match String::from_utf8_lossy(&output).trim() {
            "" => ending,
            output => format!("{ending}: {output}"),
        };
        Err(Failure::new(FailureKind::FailedPrecondition, message))
    }
}
