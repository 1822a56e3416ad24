//! The contexts of a build. An [`archive`] is unpacked into the workspace; a client's directory has a [`mirror`] in the build cache.
//!
//! Nothing writes to a context once it is received.

mod archive;
mod index;
mod mirror;
mod session;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock},
};

use rcon_build::{
    graph::Graph,
    transfer::{self, STALL_TIMEOUT},
};
use rcon_build_files::{KnownDigests, Tree};
use rcon_image::Purpose;
use rcon_proto::{Bytes, v1};
use rcon_types::{ByteSize, Failure, FailureKind, MutexExt};
use tokio::sync::oneshot;

use self::mirror::Totals;
pub use self::session::Session;
use super::{
    blocking,
    cache::{CacheSession, Lease},
    remote::Remotes,
    ssh::SshAgents,
    workspace::Workspace,
};
use crate::Upload;

/// Where the contexts of a build come from.
pub enum Source<'a> {
    /// A tar stream of the main context.
    Archive(&'a mut Upload),
    /// A client that answers requests.
    Session(Session),
}

/// What a client provides to its build.
pub struct Received {
    pub contexts: Contexts,
    pub ssh: SshAgents,
}

/// The contexts that came from the client. No other build uses their directories until this is dropped.
pub struct Contexts {
    /// The main context, unless that is a directory.
    archive: Option<Context>,
    /// By name, which is empty for the main context.
    directories: OnceLock<BTreeMap<String, Context>>,
    /// Until the directories have arrived. Then it goes to the SSH agents.
    session: Mutex<Option<(Session, oneshot::Sender<Session>)>>,
    dockerfile: Bytes,
    limit_bytes: u64,
}

/// One context on this node.
pub struct Context {
    path: PathBuf,
    tree: Tree,
    ignore_rules: String,
    /// Of a client's directory.
    mirrored: Option<(Lease, Totals)>,
}

/// Receives the Dockerfile, and the main context if it is an archive. Each context may have `limit_bytes`.
pub async fn receive(source: Source<'_>, head: &v1::BuildHead, workspace: &Workspace, limit_bytes: u64) -> Result<Received, Failure> {
    transfer::check(head, matches!(source, Source::Session(_)))?;
    let is_archive = head.git_context.is_empty() && head.directories.iter().all(|directory| !directory.name.is_empty());
    let (mut kept, mut ssh) = (None, SshAgents::default());
    match source {
        // Docker's SDKs send the owners of the user's files, which its classic builder ignores.
        Source::Archive(upload) => archive::receive(upload, workspace, Purpose::Add { owner: Some((0, 0)) }, limit_bytes).await?,
        Source::Session(mut session) => {
            if is_archive {
                // BuildKit keeps the owners of an archive on standard input.
                archive::receive(&mut session.archive(), workspace, Purpose::Context, limit_bytes).await?;
            }
            let (sender, receiver) = oneshot::channel();
            (kept, ssh) = (Some((session, sender)), SshAgents::new(&head.ssh_ids, receiver));
        }
    }
    let (path, name, text) = (workspace.context(), head.dockerfile.clone(), head.dockerfile_text.clone());
    let (archive, dockerfile) = match is_archive {
        true => blocking(move || unpacked(path, &name, text)).await.map(|(archive, dockerfile)| (Some(archive), dockerfile))?,
        false => (None, text.unwrap_or_default()),
    };
    Ok(Received { contexts: Contexts { archive, directories: OnceLock::new(), session: Mutex::new(kept), dockerfile, limit_bytes }, ssh })
}

impl Contexts {
    /// Checks out the main context, and reads the Dockerfile from it unless the request has that.
    pub async fn check_out(&mut self, head: &v1::BuildHead, remotes: &Remotes) -> Result<(), Failure> {
        if let Some((session, to_agents)) = self.session.locked().take_if(|_| head.directories.is_empty()) {
            drop(to_agents.send(session));
        }
        let path = remotes.directory(&rcon_build::git_context(&head.git_context)?).await?;
        let (name, text) = (head.dockerfile.clone(), head.dockerfile_text.clone());
        let (context, dockerfile) = blocking(move || {
            let dockerfile =
                text.map_or_else(|| archive::read_dockerfile(&path, if name.is_empty() { "Dockerfile" } else { &name }), Ok)?;
            Ok((Context::open(path, KnownDigests::default(), String::new())?, dockerfile))
        })
        .await?;
        (self.archive, self.dockerfile) = (Some(context), dockerfile);
        Ok(())
    }

    /// Receives what the steps use of the client's directories. May be dropped at any point.
    pub async fn receive_directories(&self, graph: &Graph, head: &v1::BuildHead, cache: &CacheSession) -> Result<(), Failure> {
        let Some((mut session, to_agents)) = self.session.locked().take() else { return Ok(()) };
        if !head.directories.is_empty() {
            let (list, mut received) = (transfer::sources(graph)?, BTreeMap::new());
            session.send(v1::build_update::Update::Sources(list.clone())).await?;
            for directory in &head.directories {
                let key = transfer::copy_key(head, directory, &list.sources);
                received.insert(directory.name.clone(), Box::pin(session.directory(directory, key, cache, self.limit_bytes)).await?);
            }
            self.directories.get_or_init(|| received);
        }
        drop(to_agents.send(session));
        Ok(())
    }

    /// An additional context that is a directory of the client; for an empty name, the main context.
    pub fn get(&self, name: &str) -> Option<&Context> {
        self.archive.as_ref().filter(|_| name.is_empty()).or_else(|| self.directories.get()?.get(name))
    }

    pub fn dockerfile(&self) -> &[u8] {
        &self.dockerfile
    }

    /// A line on how much of the client's directories had to be sent, if there are any.
    pub fn summary(&self) -> Option<String> {
        let all: Vec<&Totals> = self.directories.get()?.values().filter_map(|context| Some(&context.mirrored.as_ref()?.1)).collect();
        let sum = |field: fn(&Totals) -> u64| all.iter().copied().map(field).sum::<u64>();
        let (sent, files, bytes) = (sum(|totals| totals.sent_files), sum(|totals| totals.files), sum(|totals| totals.sent_bytes));
        Some(format!("Context: sent {sent} of {files} files ({})", ByteSize(bytes)))
    }
}

impl Context {
    fn open(path: PathBuf, digests: KnownDigests, ignore_rules: String) -> Result<Self, Failure> {
        Ok(Self { tree: Tree::open(&path)?.with_digests(digests), path, ignore_rules, mirrored: None })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Whether `.dockerignore` excludes a source path of an instruction.
    fn excludes(&self, path: &str) -> bool {
        rcon_build::is_ignored(&self.ignore_rules, &super::text(&archive::relative(path)))
    }

    /// Adds to the failure of a missing source that `.dockerignore` excludes it, if it does.
    pub fn explain_missing(&self, path: &str, mut failure: Failure) -> Failure {
        if !self.excludes(path) {
            return failure;
        }
        let path = super::text(&archive::relative(path));
        failure.causes.push(format!("`{path}` is excluded by .dockerignore"));
        failure.hint(format!("remove its pattern from .dockerignore, or add `!{path}` at the end"))
    }
}

/// The context of an unpacked archive, and the Dockerfile: `text`, or else the archive's file `name`. Blocks.
fn unpacked(path: PathBuf, name: &str, text: Option<Bytes>) -> Result<(Context, Bytes), Failure> {
    let rules = archive::ignore_rules(&path);
    let dockerfile = match text {
        Some(text) => text,
        None => archive::take_dockerfile(&path, if name.is_empty() { "Dockerfile" } else { name })?,
    };
    Ok((Context::open(path, KnownDigests::default(), rules)?, dockerfile))
}

/// Waits for the client's next step. A stalled client would keep one of the node's build slots.
async fn unless_stalled<T>(step: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::time::timeout(STALL_TIMEOUT, step).await.map_err(|_| {
        Failure::new(FailureKind::DeadlineExceeded, format!("the upload of the context has stalled for {} s", STALL_TIMEOUT.as_secs()))
            .hint("check the connection and build again; write a slowly produced archive to a file first")
    })
}

fn interrupted(cause: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::from_error(FailureKind::Unavailable, cause).during("the upload of the context was interrupted")
}

fn unexpected() -> Failure {
    Failure::new(FailureKind::InvalidArgument, "the client has sent a part of the context out of order")
}
