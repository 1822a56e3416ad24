//! Applies the instructions of one stage to what it inherits from its base.

use std::collections::BTreeMap;

use rcon_oci::DEFAULT_PATH;
use rcon_types::Failure;

use super::{at, paths, scope::Scope, stages::Stages};
use crate::{
    configuration::{Configuration, Defaults, Entry},
    graph::{Base, Copy, CopySource, Input, InputId, Instruction, Mkdir, Operation, Origin, Selection, Stage, Step, StepId},
    syntax::{self, Command, Kind, Location},
};

/// What a stage passes on to those that start `FROM` it.
pub(super) struct State<'a> {
    pub configuration: Configuration,
    pub scope: Scope<'a>,
}

/// The stages that are planned.
#[derive(Default)]
pub(super) struct Built<'a> {
    stages: Vec<Stage>,
    /// By index in the Dockerfile: the index in `stages`, and the final state.
    states: BTreeMap<usize, (usize, State<'a>)>,
}

/// What an instruction adds to the image, apart from its changes to the [`State`].
#[derive(Default)]
pub(super) struct Effect {
    /// Its entry in the history; none for `ONBUILD`.
    history: Option<String>,
    operation: Option<Operation>,
}

/// A stage that is being planned.
pub(super) struct StageBuilder<'a, 'built> {
    pub stages: &'a Stages<'a>,
    /// Its index in the Dockerfile.
    pub index: usize,
    pub state: State<'a>,
    /// Whether it has had a `CMD`, which `ENTRYPOINT` then keeps.
    pub has_command: bool,
    built: &'built Built<'a>,
    stage: Stage,
    /// Those of the current instruction.
    inputs: Vec<Input>,
}

impl<'a> Built<'a> {
    pub fn push(&mut self, index: usize, stage: Stage, state: State<'a>) {
        self.states.insert(index, (self.stages.len(), state));
        self.stages.push(stage);
    }

    /// All stages, and the configuration of the last.
    pub fn finish(mut self) -> (Vec<Stage>, Configuration) {
        (self.stages, self.states.pop_last().map(|(_, (_, state))| state.configuration).unwrap_or_default())
    }
}

impl Effect {
    pub fn metadata(history: String) -> Self {
        Self { history: Some(history), operation: None }
    }

    pub fn step(history: String, operation: Operation) -> Self {
        Self { history: Some(history), operation: Some(operation) }
    }
}

impl<'a, 'built> StageBuilder<'a, 'built> {
    /// The images that the stage needs must be provided, and the stages built.
    pub fn new(stages: &'a Stages<'a>, built: &'built Built<'a>, index: usize) -> Result<Self, Failure> {
        let all = &stages.planner.file.stages;
        let syntax::Stage { name, location, .. } = &all[index];
        let (base, state) = inherit(stages, built, index).map_err(at(location))?;
        let stage = Stage {
            name: if all.len() == 1 { String::new() } else { name.clone().unwrap_or_else(|| format!("stage-{index}")) },
            line: location.line,
            base,
            platform: state.configuration.platform().to_string(),
            steps: Vec::new(),
            instructions: Vec::new(),
        };
        Ok(Self { stages, index, state, has_command: false, built, stage, inputs: Vec::new() })
    }

    pub fn build(mut self, triggers: &[syntax::Instruction]) -> Result<(Stage, State<'a>), Failure> {
        let stages = self.stages;
        let from = &stages.planner.file.stages[self.index].location;
        self.copy_base().and_then(|effect| self.record(from, effect)).map_err(at(from))?;
        for syntax::Instruction { location, kind } in triggers.iter().chain(stages.instructions(self.index)) {
            self.apply(kind).and_then(|effect| self.record(location, effect)).map_err(at(location))?;
        }
        Ok((self.stage, self.state))
    }

    pub fn defaults(&self) -> &Defaults {
        &self.state.configuration.document.config
    }

    pub fn defaults_mut(&mut self) -> &mut Defaults {
        &mut self.state.configuration.document.config
    }

    /// Adds an input to the step of the current instruction. A stage is given by its index in the Dockerfile.
    pub fn input(&mut self, origin: Origin, selection: Selection) -> Result<InputId, Failure> {
        let budget = self.stages.budget;
        budget.charge(size_of::<Input>())?;
        budget.charge_strings(&selection.excludes)?;
        match &origin {
            Origin::Image(image) => budget.charge_strings([&image.name, &image.platform])?,
            Origin::Http(source) => budget.charge_strings([&source.url])?,
            Origin::Git(source) => budget.charge_strings([&source.remote, &source.reference, &source.subdirectory])?,
            Origin::Empty | Origin::Context | Origin::NamedContext(_) | Origin::Stage(_) => {}
        }
        let origin = if let Origin::Stage(index) = origin { Origin::Stage(self.built.states[&index].0) } else { origin };
        self.inputs.push(Input { origin, selection });
        Ok(InputId(self.inputs.len() - 1))
    }

    /// A clean path from the root, for one that may be relative to the working directory.
    pub fn absolute(&self, path: &str) -> Result<String, Failure> {
        self.stages.budget.charge(self.defaults().working_dir.len())?;
        Ok(paths::absolute(&self.defaults().working_dir, path))
    }

    /// The program and the arguments of a command.
    pub fn arguments(&self, command: &Command) -> Result<Vec<String>, Failure> {
        let shell = &self.defaults().shell;
        self.stages.budget.charge_strings(shell)?;
        Ok(match command {
            Command::Exec(arguments) => arguments.clone(),
            Command::Shell(line) if shell.is_empty() => vec!["/bin/sh".to_owned(), "-c".to_owned(), line.clone()],
            Command::Shell(line) => shell.iter().chain([line]).cloned().collect(),
        })
    }

    fn apply(&mut self, instruction: &Kind) -> Result<Effect, Failure> {
        let history = match instruction {
            Kind::Run(run) => return self.run(run),
            Kind::Copy(copy) => return self.copy(copy),
            Kind::Add(add) => return self.add(add),
            Kind::Workdir(path) => return self.workdir(path),
            Kind::Onbuild(trigger) => {
                self.defaults_mut().on_build.push(trigger.clone());
                return Ok(Effect::default());
            }
            Kind::Arg(declarations) => self.arg(declarations)?,
            Kind::Cmd(command) => self.cmd(command)?,
            Kind::Entrypoint(command) => self.entrypoint(command)?,
            Kind::Env(pairs) => self.env(pairs)?,
            Kind::Expose(ports) => self.expose(ports)?,
            Kind::Healthcheck(check) => self.healthcheck(check),
            Kind::Label(pairs) => self.label(pairs)?,
            Kind::Maintainer(name) => self.maintainer(name),
            Kind::Shell(words) => self.shell(words),
            Kind::StopSignal(signal) => self.stop_signal(signal)?,
            Kind::User(user) => self.user(user)?,
            Kind::Volume(paths) => self.volume(paths)?,
        };
        Ok(Effect::metadata(history))
    }

    /// A base that has no layers of its own, such as a directory of the client, is copied to `scratch`.
    fn copy_base(&mut self) -> Result<Effect, Failure> {
        let origin = self.stages.base(self.index).clone();
        if matches!(origin, Origin::Empty | Origin::Image(_) | Origin::Stage(_)) {
            return Ok(Effect::default());
        }
        let sources = vec![CopySource::Files { input: self.input(origin, Selection::literal("/"))?, unpack: false }];
        let copy = Copy { sources, destination: "/".to_owned(), chown: None, chmod: None };
        Ok(Effect::step("COPY / / # buildkit".to_owned(), Operation::Copy(copy)))
    }

    fn workdir(&mut self, word: &str) -> Result<Effect, Failure> {
        let written = self.state.scope.word(word)?;
        let path = self.absolute(&written)?;
        // The configuration has an absolute path as it is written.
        self.defaults_mut().working_dir = if written.starts_with('/') { written } else { path.clone() };
        let history = format!("WORKDIR {}", self.defaults().working_dir);
        if path == "/" {
            return Ok(Effect::metadata(history));
        }
        let chown = Some(self.defaults().user.clone()).filter(|user| !user.is_empty());
        self.stages.budget.charge_strings(&chown)?;
        Ok(Effect::step(history, Operation::Mkdir(Mkdir { path, chown })))
    }

    fn record(&mut self, location: &Location, Effect { history, operation }: Effect) -> Result<(), Failure> {
        self.stages.budget.charge(size_of::<Step>())?;
        self.stages.budget.charge_strings(&history)?;
        let (text, line) = (location.text.clone(), location.line);
        let step = operation.map(|operation| {
            self.stage.steps.push(Step { text: text.clone(), line, operation, inputs: std::mem::take(&mut self.inputs) });
            self.stage.steps.len() - 1
        });
        self.stage.instructions.push(Instruction { text, line, step });
        let step = step.map(|step| StepId { stage: self.built.stages.len(), step });
        self.state.configuration.entries.extend(history.map(|created_by| Entry { created_by, step }));
        Ok(())
    }
}

/// The name and the value in `NAME[=VALUE]`.
pub(super) fn split_variable(variable: &str) -> (&str, &str) {
    variable.split_once('=').unwrap_or((variable, ""))
}

fn inherit<'a>(stages: &'a Stages<'a>, built: &Built<'a>, index: usize) -> Result<(Base, State<'a>), Failure> {
    let planner = stages.planner;
    let empty_scope = Scope::new(planner.file.escape, &planner.arguments, stages.budget);
    let (base, mut configuration, mut scope) = match stages.base(index) {
        Origin::Stage(parent) => {
            let (position, state) = &built.states[parent];
            (Base::Stage(*position), state.configuration.clone(), state.scope.fork()?)
        }
        Origin::Image(image) => (Base::Image(image.clone()), planner.images[image].clone(), empty_scope),
        _ => (Base::Scratch, Configuration::scratch(planner.platforms.target()), empty_scope),
    };
    stages.budget.charge(configuration.size_bytes())?;
    let defaults = &mut configuration.document.config;
    defaults.on_build.clear();
    if !defaults.env.iter().any(|variable| split_variable(variable).0 == "PATH") {
        defaults.env.push(format!("PATH={DEFAULT_PATH}"));
    }
    // This also restores an `ENV` that an `ARG` of the parent stage has overridden.
    for (name, value) in defaults.env.iter().map(|variable| split_variable(variable)) {
        scope.set(name, value)?;
    }
    Ok((base, State { configuration, scope }))
}
