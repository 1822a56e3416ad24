//! What the names in `FROM` and `--from` mean, and which stages and images the target needs.
//!
//! Here an [`Origin::Stage`] is an index in the Dockerfile, not yet in the graph.

use std::collections::{BTreeMap, BTreeSet};

use rcon_types::Failure;

use super::{NeededImage, Planner, at, budget::Budget, contexts::image_origin, scope::Scope};
use crate::{
    excerpt,
    graph::{ImageRef, Origin},
    invalid,
    limits::STAGES,
    platform,
    syntax::{self, Dockerfile, Instruction, Kind, Location},
};

/// The stages of a Dockerfile with their bases, and what else a round of planning shares.
pub(super) struct Stages<'a> {
    pub planner: &'a Planner,
    pub globals: &'a Scope<'a>,
    pub budget: &'a Budget,
    bases: Vec<StageBase>,
}

struct StageBase {
    origin: Origin,
    /// A context has the stage's name, so `origin` is its result and its instructions do not run.
    is_replaced: bool,
}

/// What the target needs, as far as the provided images tell.
pub(super) struct Needed {
    /// The index of each stage, with the `ONBUILD` triggers that it runs first.
    pub stages: BTreeMap<usize, Vec<Instruction>>,
    /// In the order of their lines.
    pub images: Vec<NeededImage>,
}

/// The index of the stage to build; for an empty name the last.
pub(super) fn find_target(file: &Dockerfile, name: &str) -> Result<usize, Failure> {
    if file.stages.len() > STAGES {
        return Err(invalid(format!("the Dockerfile has more than {STAGES} stages")));
    }
    let index = if name.is_empty() { file.stages.len().checked_sub(1) } else { position(&file.stages, &name.to_lowercase()) };
    index.ok_or_else(|| {
        let names = Vec::from_iter(file.stages.iter().filter_map(|stage| stage.name.as_deref())).join(", ");
        let hint = if names.is_empty() {
            "name a stage with `FROM IMAGE AS NAME`".to_owned()
        } else {
            format!("the stages are: {}", excerpt(&names))
        };
        invalid(format!("target stage \"{}\" could not be found", excerpt(name))).hint(hint)
    })
}

impl<'a> Stages<'a> {
    /// Expands every `FROM`, also of stages that the target does not need.
    pub fn resolve(planner: &'a Planner, globals: &'a Scope<'a>, budget: &'a Budget) -> Result<Self, Failure> {
        let mut stages = Self { planner, globals, budget, bases: Vec::new() };
        for (index, stage) in planner.file.stages.iter().enumerate() {
            let base = stages.resolve_base(stage, &planner.file.stages[..index]).map_err(at(&stage.location))?;
            stages.bases.push(base);
        }
        Ok(stages)
    }

    pub fn base(&self, index: usize) -> &Origin {
        &self.bases[index].origin
    }

    /// The instructions that a stage runs after its triggers.
    pub fn instructions(&self, index: usize) -> &'a [Instruction] {
        if self.bases[index].is_replaced { &[] } else { &self.planner.file.stages[index].instructions }
    }

    /// The value of `COPY --from` in the stage `user`: the number of a stage, or a name.
    pub fn copy_origin(&self, from: &str, user: usize) -> Result<Origin, Failure> {
        match from.parse::<i64>().map(usize::try_from) {
            Ok(Ok(index)) if index < self.bases.len() => self.stage_origin(index, from, user),
            Ok(_) => Err(invalid(format!("invalid stage index {}", excerpt(from))).hint("stages are counted from 0")),
            Err(_) => self.named_origin(from, user),
        }
    }

    /// The name of a stage, a context or an image, in the stage `user`.
    pub fn named_origin(&self, from: &str, user: usize) -> Result<Origin, Failure> {
        if from.contains('$') {
            return Err(invalid("variable expansion is not supported for --from")
                .hint("add a stage `FROM $VARIABLE AS NAME`, with the `ARG` before the first `FROM`, and use its name"));
        }
        match position(&self.planner.file.stages, &from.to_lowercase()) {
            Some(index) => self.stage_origin(index, from, user),
            None => self.external_origin(from, &self.default_platform()),
        }
    }

    /// A stage only uses earlier ones, so one pass from the target to the top finds all.
    pub fn needed(&self) -> Result<Needed, Failure> {
        let mut stages = BTreeMap::new();
        let mut images = BTreeMap::<ImageRef, usize>::new();
        let mut pending = BTreeSet::from([self.planner.target]);
        while let Some(index) = pending.pop_last() {
            let mut require = |origin: Origin, line: usize| match origin {
                Origin::Stage(stage) => _ = pending.insert(stage),
                Origin::Image(image) => _ = images.entry(image).and_modify(|first| *first = line.min(*first)).or_insert(line),
                _ => {}
            };
            let from = &self.planner.file.stages[index].location;
            require(self.base(index).clone(), from.line);
            let triggers = self.triggers(index, from.line).map_err(at(from))?;
            for Instruction { location, kind } in triggers.iter().chain(self.instructions(index)) {
                for origin in self.origins(kind, index) {
                    require(origin.map_err(at(location))?, location.line);
                }
            }
            stages.insert(index, triggers);
        }
        if images.len() > STAGES {
            return Err(invalid(format!("the Dockerfile names more than {STAGES} images")));
        }
        let mut images = Vec::from_iter(images.into_iter().map(|(image, line)| NeededImage { image, line }));
        images.sort_by_key(|image| image.line);
        Ok(Needed { stages, images })
    }

    fn resolve_base(&self, stage: &syntax::Stage, earlier: &[syntax::Stage]) -> Result<StageBase, Failure> {
        let name = self.globals.word(&stage.base)?;
        if name.is_empty() {
            return Err(invalid(format!("base name ({}) should not be blank", excerpt(&stage.base)))
                .hint("declare its variable with `ARG` before the first `FROM`, and give it a value"));
        }
        let platform = match &stage.platform {
            Some(word) => platform::parse(&self.globals.word(word)?, &self.planner.platforms.host.architecture)?.to_string(),
            None => self.default_platform(),
        };
        if let Some(origin) = stage.name.as_ref().and_then(|name| self.planner.contexts.find(name, &platform)) {
            return Ok(StageBase { origin, is_replaced: true });
        }
        let origin = position(earlier, &name).map_or_else(|| self.external_origin(&name, &platform), |index| Ok(Origin::Stage(index)))?;
        Ok(StageBase { origin, is_replaced: false })
    }

    fn default_platform(&self) -> String {
        self.planner.platforms.requested.as_ref().map(ToString::to_string).unwrap_or_default()
    }

    fn external_origin(&self, name: &str, platform: &str) -> Result<Origin, Failure> {
        self.planner.contexts.find(name, platform).map_or_else(|| image_origin(name, platform), Ok)
    }

    fn stage_origin(&self, index: usize, name: &str, user: usize) -> Result<Origin, Failure> {
        if self.bases[index].is_replaced {
            Ok(self.base(index).clone())
        } else if index < user {
            Ok(Origin::Stage(index))
        } else if index == user {
            Err(invalid(format!("circular dependency detected on stage: {}", excerpt(name))).hint("a stage can use only earlier stages"))
        } else {
            Err(invalid(format!("stage `{}` needs to be defined before the stage that uses it", excerpt(name))))
        }
    }

    fn origins(&self, instruction: &Kind, user: usize) -> impl Iterator<Item = Result<Origin, Failure>> {
        let (from, mounts) = match instruction {
            Kind::Copy(copy) => (copy.from.as_deref(), &[][..]),
            Kind::Run(run) => (None, &run.mounts[..]),
            _ => (None, &[][..]),
        };
        let mounted = mounts.iter().filter_map(|mount| mount.from.as_deref()).map(move |from| self.named_origin(from, user));
        from.map(|from| self.copy_origin(from, user)).into_iter().chain(mounted)
    }

    /// The `ONBUILD` instructions of a stage's base, placed on the line of its `FROM`.
    fn triggers(&self, index: usize, line: usize) -> Result<Vec<Instruction>, Failure> {
        let texts: Vec<&String> = match self.base(index) {
            _ if self.bases[index].is_replaced => Vec::new(),
            Origin::Image(image) => self.planner.images.get(image).into_iter().flat_map(|base| &base.document.config.on_build).collect(),
            Origin::Stage(base) => {
                let kinds = self.planner.file.stages[*base].instructions.iter().map(|instruction| &instruction.kind);
                kinds.filter_map(|kind| if let Kind::Onbuild(text) = kind { Some(text) } else { None }).collect()
            }
            _ => Vec::new(),
        };
        let parse = |text: &String| {
            // At worst every other byte is a word.
            self.budget.charge(size_of::<Instruction>() + text.len() * size_of::<String>())?;
            let Instruction { location, kind } = syntax::parse_trigger(text)
                .map_err(|error| invalid(error.message).during(format!("the base has an invalid trigger `ONBUILD {}`", excerpt(text))))?;
            Ok(Instruction { location: Location { line, end_line: line, text: format!("ONBUILD {}", location.text) }, kind })
        };
        texts.into_iter().map(parse).collect()
    }
}

/// Of several stages with one name, the last counts.
fn position(stages: &[syntax::Stage], name: &str) -> Option<usize> {
    stages.iter().rposition(|stage| stage.name.as_deref() == Some(name))
}
