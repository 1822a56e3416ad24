//! One step: found in the cache, or applied to a new layer and recorded.

use std::path::PathBuf;

use rcon_build::{
    BuildFailure,
    graph::{CacheKey, Operation, Step},
    progress::{CACHED, Heading},
};
use rcon_build_files::Root;
use rcon_engine::with_layer_mounts;
use rcon_image::{CachedStep, Chain, Digest, FinishedStep};
use rcon_types::{Failure, MutexExt};

use super::{Executor, Resources, State, inputs::Input};
use crate::build::{cancelled, store_error, unless_cancelled};

/// A step whose cache key is known.
pub struct KeyedStep<'a> {
    pub step: &'a Step,
    pub heading: &'a Heading<'a>,
    pub parent: &'a Chain,
    pub inputs: Vec<Input<'a>>,
    /// One for each input.
    pub digests: Vec<String>,
    key: Digest,
}

impl Executor<'_> {
    pub(super) async fn build_step(
        &self,
        step: &Step,
        parent: &State,
        heading: &Heading<'_>,
    ) -> Result<(CacheKey, CachedStep), BuildFailure> {
        // Before the slot, which the awaited stages may need.
        let mut inputs = self.wait_for_inputs(step).await?;
        let _slot = unless_cancelled(&self.resources.cancel, self.slots.acquire()).await?;
        let mut digests = Vec::new();
        for input in &mut inputs {
            // Other steps are announced after the lookup, so that a cached one gets one heading.
            if input.is_remote() {
                self.client.announce(heading).await;
            }
            digests.push(self.digest(input).await?);
        }
        let key = step.cache_key(Some(&parent.identity()), &digests)?;
        let keyed = KeyedStep { step, heading, parent: &parent.chain, inputs, digests, key: Digest::of(&key.0) };
        let (shared, mut has_run) = (self.steps.locked().entry(key).or_default().clone(), false);
        let find_or_run = async {
            if let Some(cached) = self.look_up(&keyed).await? {
                return Ok(cached);
            }
            has_run = true;
            rcon_spawn::boxed(self.apply_and_record(keyed)).await
        };
        let result = shared.get_or_try_init(|| find_or_run).await?.clone();
        if !has_run {
            self.client.output(heading, CACHED).await;
        }
        Ok((key, result))
    }

    async fn look_up(&self, step: &KeyedStep<'_>) -> Result<Option<CachedStep>, Failure> {
        if self.resources.head.no_cache {
            return Ok(None);
        }
        let (key, parent) = (step.key, step.parent.clone());
        self.blocking(move |resources| resources.content.lookup(&key, &parent).map_err(store_error)).await
    }

    async fn apply_and_record(&self, step: KeyedStep<'_>) -> Result<CachedStep, BuildFailure> {
        if self.resources.cancel.is_cancelled() {
            return Err(cancelled().into());
        }
        self.client.announce(step.heading).await;
        let (key, parent, description) = (step.key, step.parent.clone(), step.step.text.clone());
        let layer = self.blocking(|resources| resources.content.new_layer().map_err(store_error)).await?;
        if let Err(failure) = self.apply(step, layer.upper()).await {
            // A panic there has been logged.
            let _ = rcon_spawn::blocking(move || drop(layer)).await;
            return Err(failure);
        }
        let recorded = self.blocking(move |Resources { content, head, .. }| {
            let result = if layer.is_empty() { parent.clone() } else { content.commit(&parent, layer).map_err(store_error)? };
            let finished = FinishedStep { key, parent: &parent, result: &result, description: &description, replace: head.no_cache };
            content.record(finished).map_err(store_error)
        });
        Ok(recorded.await?)
    }

    /// Leaves the changes of a step in `upper`.
    async fn apply(&self, mut step: KeyedStep<'_>, upper: PathBuf) -> Result<(), BuildFailure> {
        match &step.step.operation {
            Operation::Run(run) => self.run(run, step, upper).await,
            Operation::Copy(copy) => {
                let (copy, mut sources) = (copy.clone(), Vec::new());
                for input in &mut step.inputs {
                    sources.push(self.take_files(input).await?);
                }
                self.change_files(step.parent, upper, move |root, resources| {
                    root.copy(&copy, &sources, &resources.workspace.engine().unpacker(), &resources.is_cancelled())
                })
                .await
            }
            Operation::Mkdir(mkdir) => {
                let mkdir = mkdir.clone();
                self.change_files(step.parent, upper, move |root, _| root.mkdir(&mkdir)).await
            }
        }
    }

    /// `change` returns warnings.
    async fn change_files(
        &self,
        parent: &Chain,
        upper: PathBuf,
        change: impl FnOnce(&Root, &Resources) -> Result<Vec<String>, rcon_build_files::Error> + Send + 'static,
    ) -> Result<(), BuildFailure> {
        let layers = self.resources.directories(parent);
        let changed = self.blocking(move |resources| {
            with_layer_mounts(&resources.workspace.scratch(), |mounts| -> Result<_, Failure> {
                Ok(change(&Root::open(&mounts.writable(&layers, &upper)?)?, resources)?)
            })?
        });
        self.client.warn(changed.await?).await;
        Ok(())
    }
}
