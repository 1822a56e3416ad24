//! Image builds.
//!
//! A build is one task that owns a [`workspace`] and ends with it, also when its client has gone. It gets the [`bases`] that `rcon-build`
//! needs for a graph of steps, receives what those use of the [`context`], and gives the graph to the [`executor`]. What stays is the image
//! and the [`cache`].

mod bases;
mod cache;
mod client;
mod context;
mod exec;
mod executor;
mod network;
mod remote;
mod run;
mod ssh;
mod storage;
mod workspace;

use std::{io, path::Path, sync::Arc};

use futures::{StreamExt, TryStreamExt, stream::BoxStream};
pub use rcon_build::{BuildFailure, Cause as BuildFailureCause};
use rcon_build::{Planner, limits, syntax};
use rcon_engine::Engine;
use rcon_image::{BuildContent, ImageError, Platform, Reference, Transfers};
use rcon_networking::{attachments::Notes, networking::Networking};
use rcon_peers::blobs::ImageCopies;
use rcon_proto::v1;
use rcon_session::events::EventLog;
use rcon_types::{Failure, FailureKind};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

pub use self::context::{Session, Source};
use self::{
    cache::Cache,
    context::Received,
    exec::{Runner, RunnerParts},
    executor::{Resources, SelectionDigests},
    remote::{RemoteParts, Remotes},
    run::Run,
    storage::Storage,
    workspace::Workspace,
};
use super::{Images, Messages, images};

/// Builds that run at the same time. Further ones wait before they send their context.
const CONCURRENT_BUILDS: usize = 16;
/// Pieces of output that may wait for a slow client before the build waits too.
const UPDATES: usize = 16;

/// The daemon's settings for builds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildSettings {
    /// The largest context, uncompressed.
    pub context_bytes: u64,
    /// The size that the cache is reduced to after a build.
    pub cache_bytes: u64,
}

impl Default for BuildSettings {
    fn default() -> Self {
        Self { context_bytes: limits::CONTEXT_BYTES, cache_bytes: limits::CACHE_BYTES }
    }
}

/// What builds use of the agent.
pub struct BuildParts {
    /// Runs the `RUN` steps.
    pub engine: Engine,
    /// Finds base images and stores the result.
    pub images: Images,
    /// Transfers images to and from registries.
    pub transfers: Transfers,
    /// Asks a manager what the tag of a base image means there.
    pub copies: ImageCopies,
    /// Connects the `RUN` steps to networks.
    pub networking: Arc<Networking>,
    /// Receives the events of builds.
    pub events: Arc<EventLog>,
}

/// Image builds on this host.
#[derive(Clone)]
pub struct Builds(Arc<Shared>);

struct Shared {
    parts: BuildParts,
    settings: BuildSettings,
    storage: Storage,
    slots: Arc<Semaphore>,
    cache: Cache,
    digests: Arc<SelectionDigests>,
}

impl Builds {
    /// The [`Failure::field`] of a fault in the Dockerfile. The last cause has Docker's wording.
    pub const DOCKERFILE_FIELD: &str = "dockerfile";

    /// Starts no process and makes no directory. What the builds of an earlier daemon have left is removed in the background.
    pub fn new(parts: BuildParts, settings: BuildSettings, data_dir: &Path) -> Self {
        let storage = Storage::new(data_dir.join("build"));
        workspace::remove_all(&storage, parts.engine.clone());
        let cache = Cache::open(storage.clone(), parts.engine.clone(), settings.cache_bytes);
        let slots = Arc::new(Semaphore::new(CONCURRENT_BUILDS));
        Self(Arc::new(Shared { parts, settings, storage, slots, cache, digests: Arc::default() }))
    }

    /// Receives the contexts, and starts the build. Dropping the stream cancels it.
    ///
    /// # Errors
    /// When the request, a context or the Dockerfile is bad. `source` may then have unread pieces.
    pub async fn start_from(&self, head: v1::BuildHead, source: Source<'_>) -> Result<Messages<v1::BuildUpdate>, Failure> {
        Ok(rcon_spawn::boxed(self.start_with_causes(head, source)).await?.map_err(|failed| *failed.failure).boxed())
    }

    /// As [`Builds::start_from`], for a front end that words failures itself.
    pub async fn start_with_causes(
        &self,
        mut head: v1::BuildHead,
        source: Source<'_>,
    ) -> Result<BoxStream<'static, Result<v1::BuildUpdate, BuildFailure>>, Failure> {
        let Shared { parts, slots, .. } = &*self.0;
        rcon_build::check(&head)?;
        let tags = tags(&head)?;
        head.platform = images::platform(&head.platform)?.map(|platform| platform.to_string()).unwrap_or_default();
        let mut notes = network::requested(&parts.engine, &head)?;
        parts.networking.check(&mut notes.networks).await?;
        let slot = slots.clone().acquire_owned().await.map_err(internal("could not wait for the other builds"))?;
        let manager = if let Source::Session(session) = &source { session.manager } else { None };
        let resources = rcon_spawn::boxed(self.prepare(head, source, notes)).await?;
        let (planner, resources) = blocking(move || Ok((parse(&resources).map_err(unreadable(&resources.head))?, resources))).await?;
        let (updates, receiver) = mpsc::channel(UPDATES);
        rcon_spawn::task(Run { builds: self.clone(), tags, manager, resources, slot }.finish(planner, updates));
        Ok(ReceiverStream::new(receiver).boxed())
    }

    /// Receives the Dockerfile, and sets up what the steps use.
    async fn prepare(&self, head: v1::BuildHead, source: Source<'_>, notes: Notes) -> Result<Arc<Resources>, Failure> {
        let Shared { parts: BuildParts { engine, networking, transfers, .. }, settings, storage, cache, digests, .. } = &*self.0;
        let (cache, cancel, limit_bytes) = (cache.session(head.no_cache).await, CancellationToken::new(), settings.context_bytes);
        let workspace = Workspace::create(storage, engine.clone())?;
        let Received { mut contexts, ssh } = context::receive(source, &head, &workspace, limit_bytes).await?;
        let remote_parts = RemoteParts {
            transfers: transfers.clone(),
            scratch: workspace.path("remote"),
            ssh: ssh.clone(),
            limit_bytes,
            cancel: cancel.clone(),
        };
        let runner_parts = RunnerParts {
            engine: engine.clone(),
            networking: networking.clone(),
            notes,
            build: workspace.id(),
            scratch: workspace.scratch(),
            ssh,
        };
        let (remotes, runner) = (Remotes::new(remote_parts, &head), Runner::new(runner_parts, &head)?);
        if !head.git_context.is_empty() {
            rcon_spawn::boxed(contexts.check_out(&head, &remotes)).await?;
        }
        let content = Arc::new(BuildContent::new(engine.images()));
        Ok(Arc::new(Resources { head, cancel, runner, remotes, contexts, digests: digests.clone(), content, cache, workspace }))
    }
}

fn parse(Resources { head, contexts, .. }: &Resources) -> Result<Planner, Failure> {
    if contexts.dockerfile().is_empty() {
        // Docker's wording, which clients match.
        return Err(Failure::new(FailureKind::InvalidArgument, format!("the Dockerfile ({}) cannot be empty", dockerfile_name(head))));
    }
    Planner::new(&syntax::decode(contexts.dockerfile())?, head, &Platform::host().to_string())
}

fn dockerfile_name(head: &v1::BuildHead) -> &str {
    if head.dockerfile.is_empty() { "Dockerfile" } else { &head.dockerfile }
}

/// For a fault in the Dockerfile.
fn unreadable(head: &v1::BuildHead) -> impl FnOnce(Failure) -> Failure {
    |failure| failure.during(format!("could not read `{}`", dockerfile_name(head))).field(Builds::DOCKERFILE_FIELD)
}

/// Awaits work that may be dropped at any point.
async fn unless_cancelled<T>(cancel: &CancellationToken, work: impl Future<Output = T>) -> Result<T, Failure> {
    cancel.run_until_cancelled(work).await.ok_or_else(cancelled)
}

fn store_error(error: ImageError) -> Failure {
    error.failure()
}

fn cancelled() -> Failure {
    Failure::new(FailureKind::Unavailable, "the build was cancelled")
}

fn tags(head: &v1::BuildHead) -> Result<Vec<Reference>, Failure> {
    let parse = |tag: &String| {
        tag.parse::<Reference>().map_err(|error| {
            Failure::from_error(FailureKind::InvalidArgument, &error).during(format!("invalid tag `{tag}`")).field("--tag")
        })
    };
    let mut tags = head.tags.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    tags.sort();
    tags.dedup();
    Ok(tags)
}

fn internal<E: std::error::Error + 'static>(what: &str) -> impl FnOnce(E) -> Failure {
    move |error| Failure::from_error(FailureKind::Internal, &error).during(what)
}

fn file_error(action: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure + use<> {
    let what = format!("could not {action} `{}`", path.display());
    move |error| match rcon_disk::is_full(&error) {
        true => Failure::from_error(FailureKind::ResourceExhausted, &error).during(what).hint("free space with `rconctl system prune`"),
        false => Failure::from_error(FailureKind::Internal, &error).during(what),
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Failure> + Send + 'static) -> Result<T, Failure> {
    rcon_spawn::blocking(work).await.map_err(internal("a part of the build was interrupted"))?
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
