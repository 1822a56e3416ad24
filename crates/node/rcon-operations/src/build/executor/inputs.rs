//! The files that a step reads from contexts, stages, images and remote sources.

use std::{collections::HashMap, sync::Mutex};

use rcon_build::{
    BuildFailure, Cause,
    graph::{self, Origin, Selection, Step},
};
use rcon_build_files::{Error, FileSet, Tree};
use rcon_engine::with_layer_mounts;
use rcon_image::{Chain, Digest};
use rcon_types::{Failure, MutexExt};

use super::{Executor, not_provided};
use crate::build::{context::Context, exec::MountSource};

/// The digests that a node remembers. It forgets all of them to make room.
const REMEMBERED_DIGESTS: usize = 4096;

/// The digests of files in stages and images, which never change. They spare a cached `COPY --from` reading its source.
#[derive(Default)]
pub struct SelectionDigests(Mutex<HashMap<Digest, Digest>>);

/// An input whose source is ready.
pub struct Input<'a> {
    step: &'a Step,
    source: Source<'a>,
    selection: &'a Selection,
    /// Kept from computing the digest.
    files: Option<FileSet>,
}

enum Source<'a> {
    Context(&'a Context),
    Layers(Chain),
    Remote(&'a Origin),
}

impl Executor<'_> {
    pub(super) async fn wait_for_inputs<'a>(&'a self, step: &'a Step) -> Result<Vec<Input<'a>>, Failure> {
        let mut inputs = Vec::new();
        for input in &step.inputs {
            inputs.push(self.wait_for_input(step, input).await?);
        }
        Ok(inputs)
    }

    pub(super) async fn wait_for_input<'a>(&'a self, step: &'a Step, input: &'a graph::Input) -> Result<Input<'a>, Failure> {
        let (contexts, graph::Input { origin, selection }) = (&self.resources.contexts, input);
        let source = match origin {
            Origin::Context => Source::Context(contexts.get("").ok_or_else(|| not_provided("the context"))?),
            Origin::NamedContext(name) => Source::Context(contexts.get(name).ok_or_else(|| not_provided(name))?),
            Origin::Empty => Source::Layers(Chain::default()),
            Origin::Image(image) => Source::Layers(self.image(image)?),
            Origin::Stage(index) => Source::Layers(self.wait_for_stage(*index).await?.chain),
            Origin::Http(_) | Origin::Git(_) => Source::Remote(origin),
        };
        Ok(Input { step, source, selection, files: None })
    }

    /// A digest that changes whenever the selected files do.
    pub(super) async fn digest(&self, input: &mut Input<'_>) -> Result<String, BuildFailure> {
        let (digests, source) = match &input.source {
            Source::Remote(origin) => return Ok(rcon_spawn::boxed(self.resources.remotes.digest(origin)).await?),
            Source::Layers(chain) => (&*self.resources.digests, chain.id().map(|id| id.to_string())),
            Source::Context(context) => (&self.context_digests, Some(context.path().display().to_string())),
        };
        let key = SelectionDigests::key(source.as_deref(), input.selection);
        if let Some(known) = digests.get(&key) {
            return Ok(known.to_string());
        }
        let files = self.take_files(input).await?;
        let (digest, files) = self.blocking(move |resources| Ok((files.digest(&resources.is_cancelled())?, files))).await?;
        digests.insert(key, digest);
        input.files = Some(files);
        Ok(digest.to_string())
    }

    pub(super) async fn take_files(&self, input: &mut Input<'_>) -> Result<FileSet, BuildFailure> {
        if let Some(files) = input.files.take() {
            return Ok(files);
        }
        let (tree, selection) = (self.open(&input.source).await?, input.selection.clone());
        let selected = self.blocking(move |resources| Ok(tree.select(&selection, &resources.is_cancelled()))).await?;
        selected.map_err(|error| input.explain(error))
    }

    pub(super) async fn mount_source(&self, input: &Input<'_>) -> Result<MountSource, Failure> {
        let layers = match &input.source {
            Source::Context(context) => vec![context.path().to_owned()],
            Source::Layers(chain) => self.resources.directories(chain),
            Source::Remote(origin) => vec![rcon_spawn::boxed(self.resources.remotes.directory(origin)).await?],
        };
        Ok(MountSource::Layers { layers, path: input.selection.path.clone() })
    }

    async fn open(&self, source: &Source<'_>) -> Result<Tree, Failure> {
        match source {
            Source::Context(context) => Ok(context.tree().clone()),
            Source::Remote(origin) => Ok(Tree::open(&rcon_spawn::boxed(self.resources.remotes.directory(origin)).await?)?),
            Source::Layers(chain) => {
                let layers = self.resources.directories(chain);
                // The tree keeps the mount alive, in no namespace.
                self.blocking(move |resources| {
                    with_layer_mounts(&resources.workspace.scratch(), |mounts| -> Result<_, Failure> {
                        Ok(Tree::open(&mounts.read_only(&layers)?)?)
                    })?
                })
                .await
            }
        }
    }
}

impl Input<'_> {
    pub const fn is_remote(&self) -> bool {
        matches!(self.source, Source::Remote(_))
    }

    fn explain(&self, error: Error) -> BuildFailure {
        let Error::NotFound { path } = &error else { return Failure::from(error).into() };
        let path = path.trim_start_matches('/').to_owned();
        let (failure, is_in_context) = match self.source {
            Source::Context(context) => (context.explain_missing(&path, error.into()), true),
            Source::Layers(_) | Source::Remote(_) => (error.into(), false),
        };
        let keyword = self.step.text.split_whitespace().find(|word| *word != "ONBUILD").unwrap_or_default().to_uppercase();
        BuildFailure::new(failure, Cause::MissingSource { keyword, path, is_in_context })
    }
}

impl SelectionDigests {
    /// Hashed, as a selection may be long.
    fn key(source: Option<&str>, selection: &Selection) -> Digest {
        Digest::of(serde_json::json!([source, selection]).to_string().as_bytes())
    }

    fn get(&self, key: &Digest) -> Option<Digest> {
        self.0.locked().get(key).copied()
    }

    fn insert(&self, key: Digest, digest: Digest) {
        let mut digests = self.0.locked();
        if digests.len() >= REMEMBERED_DIGESTS {
            digests.clear();
        }
        digests.insert(key, digest);
    }
}
