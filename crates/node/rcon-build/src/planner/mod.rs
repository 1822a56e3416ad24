//! Turns a Dockerfile and a request into a [`Graph`].
//!
//! A stage depends on the configuration of its base image, whose `ONBUILD` triggers may name further images. So the planner asks for
//! images until it has all, and the caller fetches them. Each round has two phases: `stages` finds what the target needs, and `builder`
//! applies the instructions of those stages.

mod budget;
mod builder;
mod contexts;
mod copy;
mod metadata;
mod paths;
mod remote;
mod run;
mod scope;
mod stages;
#[cfg(test)]
mod tests;
mod unsupported;

use std::collections::BTreeMap;

use budget::Budget;
use builder::{Built, StageBuilder};
pub(crate) use contexts::NamedContexts;
pub use contexts::git_context;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use scope::Scope;
use stages::Stages;

use crate::{
    configuration::{self, Configuration},
    excerpt,
    graph::{Graph, ImageRef, RunSettings},
    invalid,
    platform::Platforms,
    syntax::{self, Dockerfile, Location},
};

/// Plans one build. It keeps no secret and no login of the request.
#[derive(Debug)]
pub struct Planner {
    file: Dockerfile,
    /// The index of the stage to build.
    target: usize,
    arguments: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    platforms: Platforms,
    contexts: NamedContexts,
    settings: RunSettings,
    images: BTreeMap<ImageRef, Configuration>,
}

/// The outcome of a round of planning.
#[derive(Debug)]
pub enum Planned {
    /// Pass each image to [`Planner::provide`], and plan again. The first round lists all that the Dockerfile itself names for the target.
    Needs(Vec<NeededImage>),
    /// Every image of the graph has been provided.
    Ready(Box<Graph>),
}

/// An image that a build uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeededImage {
    /// Its name and platform.
    pub image: ImageRef,
    /// The first line that needs it.
    pub line: usize,
}

impl Planner {
    /// Reads a Dockerfile. `host` is the node's platform.
    ///
    /// # Errors
    /// When the Dockerfile or the request is malformed, or the target does not exist.
    pub fn new(text: &str, head: &v1::BuildHead, host: &str) -> Result<Self, Failure> {
        let file = syntax::parse(text)?;
        Ok(Self {
            target: stages::find_target(&file, &head.target)?,
            file,
            arguments: head.build_args.clone(),
            labels: head.labels.clone(),
            platforms: Platforms::new(host, &head.platform)?,
            contexts: NamedContexts::parse(&head.contexts)?,
            settings: RunSettings::of(head),
            images: BTreeMap::new(),
        })
    }

    /// Takes the JSON configuration of a needed image.
    ///
    /// # Errors
    /// When it is malformed.
    pub fn provide(&mut self, image: ImageRef, configuration: &[u8]) -> Result<(), Failure> {
        let configuration = Configuration::parse(configuration).map_err(|error| {
            Failure::from_error(FailureKind::InvalidArgument, &error)
                .during(format!("image `{}` has a malformed configuration", image.name))
        })?;
        self.images.insert(image, configuration);
        Ok(())
    }

    /// Plans as far as the provided images allow.
    ///
    /// # Errors
    /// When an instruction is invalid or exceeds a limit. The failure names it and its line.
    pub fn plan(&self) -> Result<Planned, Failure> {
        let budget = Budget::new();
        let fixed_date = self.fixed_date()?;
        let globals = self.globals(&budget)?;
        let stages = Stages::resolve(self, &globals, &budget)?;
        let needed = stages.needed()?;
        let missing = Vec::from_iter(needed.images.into_iter().filter(|needed| !self.images.contains_key(&needed.image)));
        if !missing.is_empty() {
            return Ok(Planned::Needs(missing));
        }

        let mut built = Built::default();
        for (index, triggers) in &needed.stages {
            let (stage, state) = StageBuilder::new(&stages, &built, *index)?.build(triggers)?;
            built.push(*index, stage, state);
        }
        let (stages, mut configuration) = built.finish();
        configuration.document.config.labels.extend(self.labels.clone());
        configuration.set_platform(self.platforms.of_result(configuration.platform()));
        configuration.fixed_date = fixed_date;
        Ok(Planned::Ready(Box::new(Graph { stages, warnings: unsupported::warnings(&self.file, &self.arguments), configuration })))
    }

    /// The predefined variables, and those of `ARG` before the first `FROM`.
    fn globals<'a>(&'a self, budget: &'a Budget) -> Result<Scope<'a>, Failure> {
        let mut globals = Scope::new(self.file.escape, &self.arguments, budget);
        let target = self.file.stages[self.target].name.as_deref().unwrap_or("default");
        for (name, value) in self.platforms.variables().chain([("TARGETSTAGE".to_owned(), target.to_owned())]) {
            globals.set(&name, self.arguments.get(&name).unwrap_or(&value))?;
        }
        for (location, declarations) in &self.file.global_args {
            for declaration in declarations {
                globals.declare(declaration, None).map_err(at(location))?;
            }
        }
        Ok(globals)
    }

    fn fixed_date(&self) -> Result<Option<String>, Failure> {
        let Some(text) = self.argument("SOURCE_DATE_EPOCH") else { return Ok(None) };
        let date = text.parse::<i64>().ok().and_then(|seconds| configuration::date(i128::from(seconds) * 1000));
        date.map(Some).ok_or_else(|| invalid(format!("invalid SOURCE_DATE_EPOCH: {}", excerpt(text))).hint("give seconds since 1970"))
    }

    /// A build argument that has an effect without `ARG`. An empty one has none.
    fn argument(&self, name: &str) -> Option<&str> {
        self.arguments.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

/// Names the instruction that a failure belongs to.
fn at(location: &Location) -> impl Fn(Failure) -> Failure {
    move |failure| failure.during(format!("line {}, `{}`", location.line, excerpt(&location.text)))
}
