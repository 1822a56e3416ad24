//! A planned build: stages of steps, with every variable expanded and every name resolved.
//!
//! A step applies an [`Operation`] to the result of the step before it. It reaches other files only through its [`Input`]s, and
//! [`Step::cache_key`] takes a digest of each. Instructions that change no file, such as `ENV`, are not steps.

mod input;
mod key;
mod operation;

pub use input::{GitSource, HttpSource, Input, InputId, Origin, Selection};
pub(crate) use key::RunSettings;
pub use key::{CacheKey, Unkeyed};
pub use operation::{CacheMount, Copy, CopySource, Credential, Mkdir, Mount, Network, Operation, Permissions, Run};
use rcon_types::Failure;

use crate::configuration::Configuration;
pub use crate::syntax::{Chmod, Sharing};

/// What the target of a build needs, and nothing else.
#[derive(Debug, Clone)]
pub struct Graph {
    /// Every stage comes after its [dependencies](Stage::dependencies). The last is the target.
    pub stages: Vec<Stage>,
    /// For the user, one sentence each.
    pub warnings: Vec<String>,
    pub(crate) configuration: Configuration,
}

/// An image as a Dockerfile refers to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageRef {
    /// With variables expanded.
    pub name: String,
    /// `OS/ARCHITECTURE[/VARIANT]`; empty: any that the node has, else its own.
    pub platform: String,
}

/// A `FROM` instruction and the steps below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// The name after `AS`, else `stage-N`; empty for the only stage of a Dockerfile.
    pub name: String,
    /// The line of `FROM`, from 1.
    pub line: usize,
    /// The files that the first step starts with.
    pub base: Base,
    /// `OS/ARCHITECTURE[/VARIANT]` of its programs.
    pub platform: String,
    /// In order; may be empty.
    pub steps: Vec<Step>,
    /// For progress: `FROM`, the `ONBUILD` triggers of the base, and every instruction of the stage.
    pub instructions: Vec<Instruction>,
}

/// An instruction as progress announces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instruction {
    /// As [`Step::text`].
    pub text: String,
    /// As [`Step::line`].
    pub line: usize,
    /// Its index in [`Stage::steps`]; none if it changes no file. Every step has exactly one instruction.
    pub step: Option<usize>,
}

/// The files that a stage starts with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Base {
    /// No files.
    Scratch,
    /// The layers of an image.
    Image(ImageRef),
    /// The result of the stage with this index in [`Graph::stages`].
    Stage(usize),
}

/// An instruction that may change files. It adds at most one layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The instruction on one line, for progress and failures. It may contain control characters.
    pub text: String,
    /// Its first line, from 1; for an `ONBUILD` trigger the line of `FROM`.
    pub line: usize,
    /// What it does.
    pub operation: Operation,
    /// What it reads apart from its parent, indexed by [`InputId`].
    pub inputs: Vec<Input>,
}

/// The position of a step in a [`Graph`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StepId {
    /// An index in [`Graph::stages`].
    pub stage: usize,
    /// An index in [`Stage::steps`].
    pub step: usize,
}

/// What a step has produced. The cache stores both fields, so that a cached build gives the same image id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepResult {
    /// `sha256:…` of the uncompressed layer; none if the step added no layer.
    pub diff_id: Option<String>,
    /// When the step ran, in milliseconds since 1970.
    pub created_ms: u64,
}

impl Graph {
    /// The JSON configuration of the built image. The same results give the same bytes, and so the same image id.
    ///
    /// # Errors
    /// When `result` has none for a step of the target, or of a stage that the target is based on.
    pub fn configuration(&self, result: impl Fn(StepId) -> Option<StepResult>) -> Result<Vec<u8>, Failure> {
        self.configuration.render(&result)
    }

    /// Whether any step is a `RUN`.
    #[must_use]
    pub fn has_run(&self) -> bool {
        self.stages.iter().any(Stage::has_run)
    }
}

impl Stage {
    /// The stages whose results it reads, as indexes in [`Graph::stages`]. An index may repeat.
    pub fn dependencies(&self) -> impl Iterator<Item = usize> {
        let base = if let Base::Stage(index) = self.base { Some(index) } else { None };
        let inputs = self.steps.iter().flat_map(|step| &step.inputs);
        base.into_iter().chain(inputs.filter_map(|input| if let Origin::Stage(index) = input.origin { Some(index) } else { None }))
    }

    /// Whether it executes programs of its platform.
    #[must_use]
    pub fn has_run(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.operation, Operation::Run(_)))
    }
}
