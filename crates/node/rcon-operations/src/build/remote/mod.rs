//! The sources of a build that are on web and Git servers.
//!
//! Each is identified first, for the cache key, and fetched only if a step has to run. Both happen once in a build, and what is fetched is
//! checked against the identity, so a server that changes in between cannot put other files under that key.

mod address;
mod git;
mod git_process;
mod http;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_build::graph::{HttpSource, Origin};
use rcon_image::{Digest, Transfers};
use rcon_proto::v1;
use rcon_types::{ByteSize, Failure, FailureKind, MutexExt};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use self::{address::Credentials, git::Revision};
use super::{cancelled, file_error, ssh::SshAgents};

/// The longest that a download or one Git command may take.
const DEADLINE: Duration = Duration::from_secs(3600);

/// What [`Remotes`] needs of the node and the build.
pub struct RemoteParts {
    pub transfers: Transfers,
    /// A directory that is removed with the build. It need not exist.
    pub scratch: PathBuf,
    pub ssh: SshAgents,
    /// The largest download, and the most disk space of a checkout with its history.
    pub limit_bytes: u64,
    pub cancel: CancellationToken,
}

/// The remote sources of one build.
pub struct Remotes {
    parts: RemoteParts,
    credentials: Credentials,
    sources: Mutex<BTreeMap<Origin, Arc<Source>>>,
}

/// What is known of one origin so far.
#[derive(Default)]
struct Source {
    directory: PathBuf,
    /// The identity of a finished download.
    downloaded: OnceCell<String>,
    revision: OnceCell<Revision>,
    checkout: OnceCell<PathBuf>,
}

impl Remotes {
    pub fn new(parts: RemoteParts, head: &v1::BuildHead) -> Self {
        Self { parts, credentials: Credentials::new(head), sources: Mutex::default() }
    }

    /// A digest that stands for all files of the origin. No server is contacted for a URL with a checksum or for a full commit hash.
    pub async fn digest(&self, origin: &Origin) -> Result<String, Failure> {
        let source = self.source(origin).await?;
        let identity = match origin {
            Origin::Http(http) => match &http.checksum {
                Some(checksum) => format!("http {:?} {checksum}", http.file_name),
                None => format!("http {:?} {}", http.file_name, self.download(http, &source).await?),
            },
            Origin::Git(git) => {
                let repository = git::Repository::new(git, &source.directory, self);
                repository.identity(source.revision.get_or_try_init(|| rcon_spawn::boxed(repository.resolve())).await?)
            }
            _ => return Err(not_remote()),
        };
        Ok(Digest::of(identity.as_bytes()).to_string())
    }

    /// The directory with the files that [`Remotes::digest`] stands for.
    pub async fn directory(&self, origin: &Origin) -> Result<PathBuf, Failure> {
        let source = self.source(origin).await?;
        match origin {
            Origin::Http(http) => self.download(http, &source).await.map(|_| source.directory.clone()),
            Origin::Git(git) => {
                let repository = git::Repository::new(git, &source.directory, self);
                let revision = source.revision.get_or_try_init(|| rcon_spawn::boxed(repository.resolve())).await?;
                source.checkout.get_or_try_init(|| rcon_spawn::boxed(repository.check_out(revision))).await.cloned()
            }
            _ => Err(not_remote()),
        }
    }

    async fn source(&self, origin: &Origin) -> Result<Arc<Source>, Failure> {
        let source = {
            let mut sources = self.sources.locked();
            let directory = self.parts.scratch.join(sources.len().to_string());
            sources.entry(origin.clone()).or_insert_with(|| Arc::new(Source { directory, ..Source::default() })).clone()
        };
        tokio::fs::create_dir_all(&source.directory).await.map_err(file_error("create", &source.directory))?;
        Ok(source)
    }

    async fn download(&self, http: &HttpSource, source: &Source) -> Result<String, Failure> {
        source.downloaded.get_or_try_init(|| rcon_spawn::boxed(http::download(http, &source.directory, self))).await.cloned()
    }

    fn check_size(&self, size_bytes: u64) -> Result<(), Failure> {
        if size_bytes > self.parts.limit_bytes {
            let message = format!("it is larger than the limit of {}", ByteSize(self.parts.limit_bytes));
            return Err(Failure::new(FailureKind::ResourceExhausted, message).hint("raise the setting `build_context_limit` of rcond"));
        }
        Ok(())
    }

    /// Drops the work when the build is cancelled or the deadline passes.
    async fn bounded<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        let finished = self.parts.cancel.run_until_cancelled(tokio::time::timeout(DEADLINE, work)).await.ok_or_else(cancelled)?;
        finished.map_err(|_| {
            Failure::new(FailureKind::DeadlineExceeded, format!("it took more than {} s", DEADLINE.as_secs()))
                .hint("fetch it in a `RUN` step, which has no time limit")
        })
    }
}

fn not_remote() -> Failure {
    Failure::new(FailureKind::Internal, "the source is neither a URL nor a Git repository")
}

fn invalid(message: String) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
