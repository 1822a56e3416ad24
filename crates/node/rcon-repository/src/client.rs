//! The daemon's side. Dropping the future of an operation kills its process.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use rcon_proto::{Message, v1};
use rcon_types::Failure;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, copy, empty};

use crate::child::{Operation, Request, Staged};
use crate::{failure, snapshot};

type Input<'a> = &'a mut (dyn AsyncRead + Send + Unpin);

/// Makes clients.
#[derive(Debug, Clone)]
pub struct Launcher {
    /// `rcond` itself.
    pub program: PathBuf,
    /// The cache is kept below it.
    pub data_dir: PathBuf,
}

/// A repository, and the backups that are staged for it. It stays usable after a failure.
pub struct Client {
    launcher: Launcher,
    access: Vec<u8>,
    staged: Vec<Staged>,
    /// Also the failed and discarded ones: a later stage of the same series reads only the files that have changed since.
    attempts: Vec<Staged>,
}

impl Launcher {
    /// Checks the password, or creates the repository. The answer has `access` and `state_key`.
    pub async fn connect(&self, login: &v1::RepositoryLogin, may_create: bool) -> Result<v1::BackupRepository, Failure> {
        let client = self.open(&v1::RepositoryAccess { location: login.location.clone(), ..Default::default() }).await?;
        let answer: Vec<u8> = client.call(Operation::Connect { password: login.password.clone(), may_create }, &mut empty()).await?;
        v1::BackupRepository::decode(&answer[..]).map_err(failure)
    }

    /// A client, which contacts the repository with its first operation.
    pub async fn open(&self, access: &v1::RepositoryAccess) -> Result<Client, Failure> {
        Ok(Client { launcher: self.clone(), access: access.encode_to_vec(), staged: Vec::new(), attempts: Vec::new() })
    }
}

impl Client {
    /// The backups of all clusters, the oldest first.
    pub async fn list(&mut self) -> Result<Vec<v1::StoredBackup>, Failure> {
        Ok(self.call::<Vec<_>>(Operation::List, &mut empty()).await?.iter().filter_map(snapshot::to_backup).collect())
    }

    /// Uploads the files of a directory. The backup exists only after [`Client::commit`].
    pub async fn stage_directory(&mut self, backup: &v1::StoredBackup, path: &Path) -> Result<(), Failure> {
        self.stage(backup, Some(path.into()), &mut empty()).await
    }

    /// Uploads a stream as the file `dump`. The backup exists only after [`Client::commit`].
    pub async fn stage_stream(&mut self, backup: &v1::StoredBackup, data: Input<'_>) -> Result<(), Failure> {
        self.stage(backup, None, data).await
    }

    /// Forgets the staged backups. Their data is not uploaded again.
    pub async fn discard(&mut self) -> Result<(), Failure> {
        self.staged.clear();
        Ok(())
    }

    /// Stores the staged backups.
    pub async fn commit(&mut self) -> Result<Vec<v1::StoredBackup>, Failure> {
        self.call::<()>(Operation::Commit(self.staged.clone()), &mut empty()).await?;
        Ok(self.staged.drain(..).filter_map(|staged| snapshot::to_backup(&staged.snapshot)).collect())
    }

    /// Fills an empty directory, sets its owner, mode and attributes, and syncs it.
    pub async fn restore_directory(&mut self, backup_id: &str, empty_directory: &Path) -> Result<(), Failure> {
        let hint = "if the repository has lost data, choose another backup with --at; `rconctl volume backup check --all` looks for damage";
        let restored = self.call(Operation::Restore { id: backup_id.into(), directory: empty_directory.into() }, &mut empty()).await;
        restored.map_err(|failure| if failure.hint.is_some() { failure } else { failure.hint(hint) })
    }

    /// Writes what [`Client::stage_stream`] has read.
    pub async fn read_stream(&mut self, backup_id: &str, to: &mut (dyn AsyncWrite + Send + Unpin)) -> Result<(), Failure> {
        self.run(Operation::Read { id: backup_id.into() }, &mut empty(), to).await
    }

    /// Without `parts`, deletes the expired backups and prunes. Otherwise checks, and returns the damage if there is any.
    pub async fn maintain(&mut self, task: &v1::MaintainTask) -> Result<String, Failure> {
        if task.parts == 0 {
            return self.call(Operation::Prune { expired: task.expired.clone() }, &mut empty()).await.map(|()| String::new());
        }
        self.call(Operation::Check { part: (task.part, task.parts) }, &mut empty()).await
    }

    async fn stage(&mut self, backup: &v1::StoredBackup, directory: Option<PathBuf>, data: Input<'_>) -> Result<(), Failure> {
        let snapshot = Box::new(snapshot::from_backup(backup).map_err(failure)?);
        let parent = self.attempts.iter().rfind(|old| old.snapshot.label == snapshot.label).cloned();
        let staged: Staged = self.call(Operation::Stage { snapshot, directory, parent }, data).await?;
        self.attempts.push(staged.clone());
        if let Some(error) = staged.error {
            return Err(failure(error).during(format!("could not read all files of `{}`", backup.name)));
        }
        self.staged.push(staged);
        Ok(())
    }

    async fn call<T: DeserializeOwned>(&self, operation: Operation, input: Input<'_>) -> Result<T, Failure> {
        let mut answer = Vec::new();
        self.run(operation, input, &mut answer).await?;
        serde_json::from_slice(&answer).map_err(failure)
    }

    async fn run(&self, operation: Operation, input: Input<'_>, output: &mut (dyn AsyncWrite + Send + Unpin)) -> Result<(), Failure> {
        let cache = self.launcher.data_dir.join("repository-cache");
        let request = Request { parent: std::process::id(), cache, access: self.access.clone(), operation };
        let line = serde_json::to_string(&request).map_err(failure)? + "\n";
        let mut command = tokio::process::Command::new(&self.launcher.program);
        command.arg("repository").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| failure(error).during("could not start `rcond repository`"))?;
        let (mut stdin, mut stdout) = child.stdin.take().zip(child.stdout.take()).expect("both are piped");
        // If the child fails, its reason counts and not the broken pipe.
        let send = async move { Ok::<_, Failure>(copy(&mut line.as_bytes().chain(input), &mut stdin).await) };
        let receive = async { copy(&mut stdout, output).await.map_err(failure) };
        let wait = async {
            let ended = child.wait_with_output().await.map_err(failure)?;
            let reason = serde_json::from_slice(&ended.stderr).unwrap_or_else(|_| failure(format!("`rcond repository`: {}", ended.status)));
            if ended.status.success() { Ok(()) } else { Err(reason) }
        };
        tokio::try_join!(send, receive, wait)?.0.map(drop).map_err(failure)
    }
}
