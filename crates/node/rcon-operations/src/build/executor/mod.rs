//! Runs the graph of a build.
//!
//! All stages start at once, and a step waits only for the stages that it reads. The first failure cancels the others. No running step is
//! ever dropped, so when [`execute`] returns, none has a process or a mount.

mod inputs;
mod run_step;
mod sources;
mod step;

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock},
};

use futures::future::join_all;
use rcon_build::{
    BuildFailure,
    graph::{Base, CacheKey, Graph, ImageRef, StepId, StepResult},
    progress::Heading,
};
use rcon_image::{BuildContent, CachedStep, Chain, Digest};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::{Failure, FailureKind};
use tokio::sync::{OnceCell, Semaphore, SetOnce};
use tokio_util::sync::CancellationToken;

pub use self::inputs::SelectionDigests;
use super::{
    bases::ImageChains, blocking, cache::CacheSession, client::Client, context::Contexts, dockerfile_name, exec::Runner, remote::Remotes,
    unless_cancelled, workspace::Workspace,
};

/// Steps of one build that run at the same time.
const CONCURRENT_STEPS: usize = 8;

/// What the steps of one build use. Dropping it blocks.
pub struct Resources {
    pub head: v1::BuildHead,
    pub cancel: CancellationToken,
    pub runner: Runner,
    pub remotes: Remotes,
    pub contexts: Contexts,
    pub digests: Arc<SelectionDigests>,
    pub content: Arc<BuildContent>,
    /// Dropped after the contexts and the content, as that may start a prune.
    pub cache: CacheSession,
    pub workspace: Workspace,
}

struct Executor<'a> {
    graph: &'a Graph,
    images: &'a ImageChains,
    resources: &'a Arc<Resources>,
    client: &'a Client,
    /// By the index of the stage. It stays unset only if the build is cancelled.
    stages: Vec<SetOnce<BuiltStage>>,
    /// Equal steps of several stages run once.
    steps: Mutex<HashMap<CacheKey, Arc<OnceCell<CachedStep>>>>,
    /// Those of files in contexts hold only for this build.
    context_digests: SelectionDigests,
    slots: Semaphore,
    /// The first one. Later ones follow from the cancellation.
    failure: OnceLock<BuildFailure>,
}

struct BuiltStage {
    state: State,
    results: Vec<StepResult>,
}

/// What a step starts from.
#[derive(Clone, Default)]
struct State {
    chain: Chain,
    /// The key of the previous step, and when that ran.
    previous: Option<(CacheKey, u64)>,
}

/// An image that is not stored yet.
pub struct Built {
    pub configuration: Vec<u8>,
    /// For a deploy: the digest of all that it was built from.
    pub sources: Option<Digest>,
}

/// Runs every stage. A deploy runs none if the image that it has last built from the same sources is still here.
pub async fn execute(graph: &Graph, images: &ImageChains, resources: &Arc<Resources>, client: &Client) -> Result<Built, BuildFailure> {
    let executor = Executor {
        graph,
        images,
        resources,
        client,
        stages: graph.stages.iter().map(|_| SetOnce::new()).collect(),
        steps: Mutex::default(),
        context_digests: SelectionDigests::default(),
        slots: Semaphore::new(CONCURRENT_STEPS),
        failure: OnceLock::new(),
    };
    // The step that reads a faulty source reports it.
    let sources = if resources.head.hold_image { rcon_spawn::boxed(executor.sources_digest()).await.ok() } else { None };
    if let Some(key) = sources.filter(|_| !resources.head.no_cache)
        && let Some(configuration) = executor.blocking(move |resources| Ok(resources.content.lookup_result(&key))).await?
    {
        client.send(Update::Output("The sources are unchanged; using the image that was built from them\n".into())).await;
        return Ok(Built { configuration, sources });
    }
    join_all((0..graph.stages.len()).map(|index| rcon_spawn::boxed(executor.finish_stage(index)))).await;
    if let Some(failure) = executor.failure.into_inner() {
        return Err(failure);
    }
    let configuration = graph.configuration(|StepId { stage, step }| executor.stages.get(stage)?.get()?.results.get(step).cloned())?;
    Ok(Built { configuration, sources })
}

impl Executor<'_> {
    async fn finish_stage(&self, index: usize) {
        match self.build_stage(index).await {
            Ok(built) => drop(self.stages[index].set(built)),
            Err(failure) => {
                self.failure.get_or_init(|| failure);
                self.resources.cancel.cancel();
            }
        }
    }

    async fn build_stage(&self, index: usize) -> Result<BuiltStage, BuildFailure> {
        let stage = &self.graph.stages[index];
        let mut state = match &stage.base {
            Base::Scratch => State::default(),
            Base::Image(image) => State { chain: self.image(image)?, previous: None },
            Base::Stage(base) => self.wait_for_stage(*base).await?,
        };
        let mut results = Vec::new();
        for (number, instruction) in (1..).zip(&stage.instructions) {
            let heading = Heading {
                stage: (index + 1, self.stages.len()),
                step: (number, stage.instructions.len()),
                text: &instruction.text,
                line: instruction.line,
            };
            let Some(step) = instruction.step else {
                self.client.announce(&heading).await;
                continue;
            };
            let outcome = rcon_spawn::boxed(self.build_step(&stage.steps[step], &state, &heading)).await;
            let (key, CachedStep { chain, created_ms }) =
                outcome.map_err(|failure| failure.at(&heading, dockerfile_name(&self.resources.head)))?;
            results.push(StepResult { diff_id: chain.diff_ids().get(state.chain.diff_ids().len()).map(ToString::to_string), created_ms });
            state = State { chain, previous: Some((key, created_ms)) };
        }
        Ok(BuiltStage { state, results })
    }

    async fn wait_for_stage(&self, index: usize) -> Result<State, Failure> {
        Ok(unless_cancelled(&self.resources.cancel, self.stages[index].wait()).await?.state.clone())
    }

    fn image(&self, image: &ImageRef) -> Result<Chain, Failure> {
        self.images.get(image).cloned().ok_or_else(|| not_provided(&image.name))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Resources) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let resources = self.resources.clone();
        blocking(move || work(&resources)).await
    }
}

impl Resources {
    /// The directories of a chain's layers, bottom first.
    fn directories(&self, chain: &Chain) -> Vec<PathBuf> {
        self.workspace.engine().images().dirs_of(chain.layers())
    }

    fn is_cancelled(&self) -> impl Fn() -> bool + Sync {
        || self.cancel.is_cancelled()
    }
}

impl State {
    /// For the cache key of the next step. The files alone do not suffice: a step may run again and change none, but fill a cache
    /// mount that the next one reads.
    fn identity(&self) -> String {
        let files = self.chain.id().map(|id| id.to_string()).unwrap_or_default();
        match self.previous {
            Some((key, created_ms)) => format!("{files} {key} {created_ms}"),
            None => files,
        }
    }
}

fn not_provided(name: &str) -> Failure {
    Failure::new(FailureKind::Internal, format!("the build reads `{name}`, which was not prepared for it"))
}
