//! Image builds, with the host's Buildah.
//!
//! A build is one task that owns a [`workspace`] and ends with it, also when its client has gone. Buildah runs in a [`sandbox`]: PID and
//! mount namespaces that take its processes, mounts and secrets with them. What stays is the build [`cache`].

mod bases;
mod cache;
mod context;
mod init;
mod network;
mod program;
mod run;
mod sandbox;
mod storage;
mod workspace;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures::StreamExt;
use rcon_build::{Plan, Version, limits};
use rcon_engine::Engine;
use rcon_image::{Platform, Reference};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::{Failure, FailureKind};
use tokio::sync::{Mutex, RwLock, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

pub use self::{init::builder_main, program::Buildah};
use self::{run::Run, storage::Storage, workspace::Workspace};
use super::{Images, Messages, Upload, images};
use crate::{events::EventLog, network::networking::Networking};

/// Builds that run at the same time. Further ones wait before they send their context.
const CONCURRENT_BUILDS: usize = 16;
/// Pieces of output that may wait for a slow client before the build waits too.
const UPDATES: usize = 16;

/// The daemon's settings for builds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildSettings {
    /// Buildah: a path, or a name on the PATH.
    pub program: PathBuf,
    /// The largest context, uncompressed.
    pub context_bytes: u64,
    /// The size that the cache is reduced to after a build.
    pub cache_bytes: u64,
}

impl Default for BuildSettings {
    fn default() -> Self {
        Self { program: "buildah".into(), context_bytes: limits::CONTEXT_BYTES, cache_bytes: limits::CACHE_BYTES }
    }
}

/// What builds use of the agent.
pub(crate) struct BuildParts {
    pub engine: Engine,
    pub images: Images,
    pub networking: Arc<Networking>,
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
    /// Shared by the builds that use the storage; exclusive while something is removed from it.
    storage_use: Arc<RwLock<()>>,
    /// Held while a base image is copied into the storage, so that builds with the same base copy it once.
    importing: Mutex<()>,
}

impl Builds {
    /// Starts no process and makes no directory. Builds wait until what an earlier daemon has left is removed.
    pub(crate) fn new(parts: BuildParts, settings: BuildSettings, data_dir: &Path) -> Self {
        let builds = Self(Arc::new(Shared {
            parts,
            settings,
            storage: Storage::new(data_dir.join("build")),
            slots: Arc::new(Semaphore::new(CONCURRENT_BUILDS)),
            storage_use: Arc::default(),
            importing: Mutex::default(),
        }));
        builds.recover();
        builds
    }

    /// Receives the context and starts the build. Dropping the stream cancels it.
    ///
    /// # Errors
    /// When the request, the context or the Dockerfile is bad, or there is no Buildah. `context` may then have unread pieces.
    pub async fn start(&self, mut head: v1::BuildHead, context: &mut Upload) -> Result<Messages<v1::BuildUpdate>, Failure> {
        let Shared { parts, settings, storage, slots, storage_use, .. } = &*self.0;
        rcon_build::check(&head)?;
        let tags = tags(&head)?;
        head.platform = images::platform(&head.platform)?.map(|platform| platform.to_string()).unwrap_or_default();
        let mut notes = network::requested(&parts.engine, &head)?;
        parts.networking.check(&mut notes.networks).await?;
        let buildah = Buildah::find(settings.program.clone()).await?;
        let slot = slots.clone().acquire_owned().await.map_err(internal("could not wait for the other builds"))?;
        // Recovery removes every workspace that it finds.
        drop(storage_use.read().await);
        if buildah.version < Version::PREFERS_LATEST_STEP {
            self.remove_superseded().await;
        }
        let workspace = Workspace::create(storage, parts.engine.clone())?;
        context::receive(context, &workspace, parts.engine.unpacker(), settings.context_bytes).await?;
        let name = if head.dockerfile.is_empty() { "Dockerfile".to_owned() } else { head.dockerfile.clone() };
        let text = match &head.dockerfile_text {
            Some(bytes) => rcon_types::text::decode_lossy(bytes),
            None => context::take_dockerfile(&workspace.context(), &name)?,
        };
        let plan = Plan::new(&text, &head, &Platform::host().to_string(), buildah.version);
        let plan = plan.map_err(|failure| failure.during(format!("could not read `{name}`")))?;
        let (updates, receiver) = mpsc::channel(UPDATES);
        let run = Run { builds: self.clone(), head, tags, notes, plan, buildah, workspace, client: Client(updates) };
        rcon_spawn::task(async move {
            Box::pin(run.finish()).await;
            drop(slot);
        });
        Ok(ReceiverStream::new(receiver).boxed())
    }
}

/// The way to a build's client.
#[derive(Clone)]
struct Client(mpsc::Sender<Result<v1::BuildUpdate, Failure>>);

impl Client {
    async fn send(&self, update: Update) -> Result<(), Failure> {
        self.0.send(Ok(v1::BuildUpdate { update: Some(update) })).await.map_err(|_| cancelled())
    }

    /// Runs work that may be dropped at any point, until the client goes away.
    async fn unless_gone<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::select! {
            biased;
            () = self.0.closed() => Err(cancelled()),
            outcome = work => outcome,
        }
    }
}

fn cancelled() -> Failure {
    Failure::new(FailureKind::Unavailable, "the build was cancelled")
}

fn tags(head: &v1::BuildHead) -> Result<Vec<Reference>, Failure> {
    let parse = |tag: &String| {
        tag.parse::<Reference>()
            .map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error).during(format!("invalid tag `{tag}`")))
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
