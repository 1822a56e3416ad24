//! The secrets and configs of tasks: fetched from a manager, expanded, and written to a tmpfs of the task's own.
//!
//! The data is in this process only while a task is prepared. It is never in the ledger or in a container's record.

use std::io;

use futures::{StreamExt, TryStreamExt, stream};
use rcon_membership::limits;
use rcon_proto::{Bytes, convert::id_bytes, v1};
use rcon_rules::{
    secret::template::Sources,
    task_template::{self, TaskContext},
};
use rcon_types::{Failure, FailureKind, TaskId};
use tokio::time::sleep;
use tracing::warn;

use super::{
    executor::Executor,
    inputs::Assigned,
    secret_files::{File, SecretFiles},
};

/// How many secrets of one task are fetched at the same time.
const FETCHES: usize = 4;

impl Executor {
    /// Makes an empty file for each secret and config of a task, and returns the mounts that show them in its container.
    pub async fn secret_mounts(&self, task: TaskId, references: &[v1::SecretReference]) -> Result<Vec<v1::Mount>, Failure> {
        let count = references.len();
        if count > 0 {
            self.with_secret_files(move |files| files.reserve(task, count)).await?;
        }
        let mount = |(number, used): (usize, &v1::SecretReference)| {
            let bind = v1::BindMount { source: self.secret_files.path(task, number).display().to_string(), ..Default::default() };
            v1::Mount { target: used.path(), read_only: true, source: Some(v1::mount::Source::Bind(bind)) }
        };
        Ok(references.iter().enumerate().map(mount).collect())
    }

    /// The content of each secret and config of a task. Waits for as long as no manager answers. May be cancelled.
    pub async fn fetch_secrets(&self, task: TaskId, assigned: &Assigned) -> Result<Vec<Bytes>, Failure> {
        let fetches = stream::iter(assigned.template.secrets().to_vec()).map(|used| self.fetch_secret(task, used));
        let files: Vec<_> = fetches.buffered(FETCHES).try_collect().await?;
        let context = TaskContext::new(&assigned.template, &assigned.task, &self.ledger.current().node.clone().unwrap_or_default());
        let container = assigned.template.task.as_ref().and_then(|spec| spec.container.as_ref());
        let env = container.map(|container| task_template::expand(container, &context)).transpose()?.unwrap_or_default().env;
        Sources { context: &context, env: &env, files: &files }.contents()
    }

    /// Writes the contents to the task's tmpfs. Its container must exist: that decides which ids its users have on the host.
    pub async fn write_secrets(&self, task: TaskId, references: &[v1::SecretReference], contents: Vec<Bytes>) -> Result<(), Failure> {
        let ids = self.operations.containers.task_id_map(task)?;
        let file = |(used, content): (&v1::SecretReference, Bytes)| File::new(used, content, ids);
        let written = references.iter().zip(contents).map(file).collect::<Result<Vec<_>, _>>()?;
        self.with_secret_files(move |files| files.write(task, &written)).await
    }

    /// Unmounts the tmpfs of a task that has ended. Empty files stay, so that its container can still be looked into.
    pub async fn withdraw_secrets(&self, task: TaskId, count: usize) -> Result<(), Failure> {
        self.with_secret_files(move |files| files.reserve(task, count)).await
    }

    pub(super) async fn with_secret_files(
        &self,
        work: impl FnOnce(&SecretFiles) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Failure> {
        let files = self.secret_files.clone();
        let done = rcon_spawn::blocking(move || work(&files)).await.unwrap_or_else(|error| Err(io::Error::other(error)));
        done.map_err(|error| Failure::from_error(FailureKind::Internal, &error).during("could not change the tmpfs of the task's secrets"))
    }

    async fn fetch_secret(&self, task: TaskId, used: v1::SecretReference) -> Result<(v1::SecretReference, v1::SecretData), Failure> {
        let request = v1::GetSecretRequest { task_id: id_bytes(task), secret_id: used.secret_id.clone(), data_version: used.data_version };
        loop {
            match self.ask_for_secret(request.clone()).await {
                Ok(data) => return Ok((used, data)),
                Err(failure) if matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) => {
                    warn!(name = used.name, %failure, "could not fetch a secret or config; retrying");
                    sleep(limits::TASK_RETRY).await;
                }
                Err(failure) => return Err(failure.during(format!("could not fetch {} `{}`", used.kind().noun(), used.name))),
            }
        }
    }

    async fn ask_for_secret(&self, request: v1::GetSecretRequest) -> Result<v1::SecretData, Failure> {
        let link = self.membership.view().ok_or_else(|| Failure::new(FailureKind::Unavailable, "this node is not part of a cluster"))?.link;
        link.ask("for a secret or config", request, |mut manager, request| async move { manager.get_secret(request).await }).await
    }
}
