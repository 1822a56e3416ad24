//! A Dockerfile, read for what must happen before Buildah runs.
//!
//! Buildah gets a copy in which every image is named by its id, so it never resolves a name or asks a registry.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use parse_dockerfile::{
    CmdInstruction, Command, EntrypointInstruction, Flag, FromInstruction, Instruction, JsonOrStringArray, RunInstruction, Source, Stage,
    UnescapedString,
};
use rcon_proto::v1;
use rcon_types::Failure;

use crate::{
    Version, cache_key,
    expand::{expand, join_lines, words},
    invalid,
    limits::{STAGES, VARIABLES},
    platform,
};

/// An image that a build needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BaseImage {
    /// As the Dockerfile names it, with variables expanded.
    pub name: String,
    /// `OS/ARCHITECTURE[/VARIANT]`; empty: any that the node has, else its own.
    pub platform: String,
    /// A `RUN` step executes its programs.
    pub is_run: bool,
}

/// What the stages that lead to the target need.
#[derive(Debug, Default)]
pub struct Plan {
    /// The images of `FROM`, `COPY --from` and `RUN --mount from=`, each once.
    pub images: Vec<BaseImage>,
    /// The target stage as the Dockerfile spells it; empty: the last.
    pub target: String,
    /// Whether there is a `RUN` step.
    pub has_run: bool,
    /// For each `RUN` step whose cache key must have the content of files: their paths in the context.
    pub mounted: Vec<Vec<String>>,
    /// The predefined variables, such as `TARGETARCH`, that the Dockerfile declares. Buildah 1.28 does not set them by itself.
    pub predefined: BTreeMap<String, String>,
    /// The platform of the result if no base image gives it one. Buildah's cache of steps on `scratch` does not tell platforms apart.
    pub scratch_platform: Option<String>,
    /// For the user.
    pub warnings: Vec<String>,
    text: String,
    edits: Vec<(Range<usize>, Edit)>,
}

#[derive(Debug)]
enum Edit {
    Text(String),
    /// The id of the image with this index, after a text.
    Image(String, usize),
    /// The key for this entry of `mounted`, and what else the mounts depend on.
    MountKey(usize, String),
}

/// What a name in `FROM` or `--from` means.
#[derive(Debug, Clone)]
enum Origin {
    Scratch,
    Stage(usize),
    Image(BaseImage),
}

/// The `ARG` variables and the shell that an instruction sees.
#[derive(Debug, Clone, Default)]
struct Scope {
    values: BTreeMap<String, String>,
    /// A hash of all that each value was made from. Unlike the value, it does not depend on what we can expand.
    keys: BTreeMap<String, String>,
    /// The words of the last `SHELL`; empty without one.
    shell: Vec<String>,
}

struct Reader<'text, 'a> {
    head: &'a v1::BuildHead,
    /// The requested platform, else the node's.
    platform: &'a str,
    version: Version,
    escape: char,
    stages: Vec<Stage<'text, 'a>>,
    globals: Scope,
    /// Of the stages that were read: the image at their bottom, and their variables.
    read: BTreeMap<usize, (Option<usize>, Scope)>,
    plan: Plan,
}

impl Plan {
    /// Reads a Dockerfile. `host` is the node's platform.
    ///
    /// # Errors
    /// When it is malformed, lacks the target, or has here-documents that this Buildah would misread.
    pub fn new(text: &str, head: &v1::BuildHead, host: &str, version: Version) -> Result<Self, Failure> {
        // The parser's positions do not count it.
        let text = text.trim_start_matches('\u{feff}');
        let file = parse_dockerfile::parse(text).map_err(|error| invalid(error.to_string()))?;
        if file.stages().len() > STAGES {
            return Err(invalid(format!("it has more than {STAGES} stages")));
        }
        let mut reader = Reader {
            head,
            platform: if head.platform.is_empty() { host } else { &head.platform },
            version,
            escape: file.parser_directives.escape.as_ref().map_or('\\', |escape| escape.value.value),
            stages: file.stages().collect(),
            globals: Scope::default(),
            read: BTreeMap::new(),
            plan: Self { text: text.to_owned(), ..Self::default() },
        };
        if version < Version::HERE_DOCUMENTS && file.instructions.iter().any(has_here_document) {
            return Err(invalid("it has a here-document (`<<`)").hint(version.upgrade("a here-document", Version::HERE_DOCUMENTS)));
        }
        if let Some(syntax) = file.parser_directives.syntax.as_ref().filter(|syntax| !syntax.value.value.contains("docker/dockerfile")) {
            reader.plan.warnings.push(format!("the frontend `{}` is not run: Buildah reads the Dockerfile itself", syntax.value.value));
        }
        let mut globals = Scope::default();
        for (name, value) in platform::variables(host, reader.platform) {
            let value = head.build_args.get(&name).unwrap_or(&value);
            if file.instructions.iter().any(|instruction| declares_without_default(instruction, &name)) {
                reader.plan.predefined.insert(name.clone(), value.clone());
            }
            globals.keys.insert(name.clone(), cache_key::hash([value.as_str()]));
            globals.values.insert(name, value.clone());
        }
        for declaration in file.global_args() {
            reader.declare(&mut globals, &declaration.arguments.value)?;
        }
        reader.globals = globals;
        reader.read_target()?;
        Ok(reader.plan)
    }

    /// The Dockerfile for Buildah. `ids` has the id of each of [`Plan::images`], and `digests` a digest for each of [`Plan::mounted`].
    #[must_use]
    pub fn render(&self, ids: &[String], digests: &[String]) -> String {
        let (mut text, mut position) = (String::new(), 0);
        for (span, edit) in &self.edits {
            text.push_str(&self.text[position..span.start]);
            position = span.end;
            text.push_str(&match edit {
                Edit::Text(text) => text.clone(),
                Edit::Image(before, index) => format!("{before}{}", ids[*index]),
                Edit::MountKey(index, other) => {
                    cache_key::mount(&cache_key::hash([&digests[*index], other].into_iter().chain(ids).map(String::as_str)))
                }
            });
        }
        text + &self.text[position..]
    }
}

impl Reader<'_, '_> {
    fn read_target(&mut self) -> Result<(), Failure> {
        let mut target = self.stages.len() - 1;
        if !self.head.target.is_empty() {
            target = self.stage_named(&self.head.target).ok_or_else(|| invalid(format!("it has no stage `{}`", self.head.target)))?;
            self.plan.target = self.stage_name(target);
        }
        self.read_stage(target)?;
        if self.read[&target].0.is_none() {
            let named = values(&self.stages[target].from.options, "platform").last();
            let named = named.map(|word| self.expand(&word.value, &self.globals)).transpose()?;
            self.plan.scratch_platform = Some(named.filter(|name| name.contains('/')).unwrap_or_else(|| self.platform.to_owned()));
        }
        for (_, stage) in self.stages.iter().enumerate().filter(|(index, _)| !self.read.contains_key(index)) {
            // Buildah skips it. Should it not, it still needs no image.
            self.plan.edits.push((stage.from.image.span.clone(), Edit::Text("scratch".to_owned())));
        }
        self.plan.edits.sort_by_key(|(span, _)| (span.start, span.end));
        Ok(())
    }

    fn read_stage(&mut self, index: usize) -> Result<(), Failure> {
        if self.read.contains_key(&index) {
            return Ok(());
        }
        let (from, instructions) = (self.stages[index].from, self.stages[index].instructions);
        let (image, mut scope) = self.read_from(from, index)?;
        for instruction in instructions {
            match instruction {
                Instruction::Arg(declaration) => self.declare(&mut scope, &declaration.arguments.value)?,
                Instruction::Copy(copy) => {
                    self.read_copy(&copy.options, &scope, index)?;
                    self.key_destination(&copy.options, &copy.dest, &scope);
                }
                Instruction::Add(add) => self.key_destination(&add.options, &add.dest, &scope),
                Instruction::Run(run) => {
                    self.plan.has_run = true;
                    image.into_iter().for_each(|image| self.plan.images[image].is_run = true);
                    self.read_run(run, &scope, index)?;
                }
                Instruction::Shell(shell) => scope.shell = shell.arguments.iter().map(|word| word.value.to_string()).collect(),
                // Buildah would run these with /bin/sh.
                Instruction::Cmd(CmdInstruction { arguments: Command::Shell(line), .. })
                | Instruction::Entrypoint(EntrypointInstruction { arguments: Command::Shell(line), .. })
                    if !scope.shell.is_empty() && !line.value.is_empty() =>
                {
                    let command: Vec<String> = scope.shell.iter().cloned().chain([join_lines(line.value, self.escape)]).collect();
                    self.plan.edits.push((line.span.clone(), Edit::Text(serde_json::Value::from(command).to_string())));
                }
                other => {
                    let Some(span) = expanded_arguments(other, &self.plan.text) else { continue };
                    let keys = mentioned(&self.plan.text[span.clone()], &scope);
                    if !keys.is_empty() {
                        self.plan.edits.push((span.start..span.start, Edit::Text(cache_key::variable(&cache_key::hash(keys)))));
                    }
                }
            }
        }
        self.read.insert(index, (image, scope));
        Ok(())
    }

    fn read_from(&mut self, from: &FromInstruction<'_>, index: usize) -> Result<(Option<usize>, Scope), Failure> {
        let mut origin = self.origin(&self.expand(&from.image.value, &self.globals)?, index);
        if let (Origin::Image(image), Some(platform)) = (&mut origin, values(&from.options, "platform").last()) {
            image.platform = self.expand(&platform.value, &self.globals)?;
        }
        let image = self.refer(origin.clone(), from.image.span.clone(), String::new())?;
        Ok(match origin {
            Origin::Stage(parent) => self.read[&parent].clone(),
            _ => (image, Scope::default()),
        })
    }

    fn read_copy(&mut self, flags: &[Flag<'_>], scope: &Scope, index: usize) -> Result<(), Failure> {
        for value in values(flags, "from") {
            let origin = self.source(&value.value, scope, index)?;
            self.refer(origin, value.span.clone(), String::new())?;
        }
        Ok(())
    }

    /// Puts the owner, the mode and the variables of a `COPY` or `ADD` into its destination, which is all of its text that Buildah compares.
    fn key_destination(&mut self, flags: &[Flag<'_>], destination: &UnescapedString<'_>, scope: &Scope) {
        let mut keys = mentioned(&destination.value, scope);
        for name in ["chown", "chmod"] {
            for value in values(flags, name) {
                keys.extend([name, &*value.value]);
                keys.extend(mentioned(&value.value, scope));
            }
        }
        if !keys.is_empty() {
            let start = destination.span.start;
            self.plan.edits.push((start..start, Edit::Text(cache_key::variable(&cache_key::hash(keys)))));
        }
    }

    fn read_run(&mut self, run: &RunInstruction<'_>, scope: &Scope, index: usize) -> Result<(), Failure> {
        let (mut paths, mut other) = (Vec::new(), String::new());
        for mount in values(&run.options, "mount") {
            let field = |name: &str| mount.value.trim_matches('"').split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            let origin = field("from").map(|name| self.source(name, scope, index)).transpose()?;
            if field("type").is_none() {
                // Without a type, Buildah 1.28 takes that of the mount before it, and 1.43 does not notice changed files.
                self.plan.edits.push((mount.span.start..mount.span.start, Edit::Text("type=bind,".to_owned())));
            }
            if field("type").is_none_or(|kind| kind == "bind") {
                let is_tracked = self.version >= Version::TRACKS_BIND_MOUNTS;
                match (&origin, field("source").or(field("src")).filter(|path| !path.contains('$'))) {
                    // It may be a symbolic link, which no release follows for its cache.
                    (None, Some(path)) => paths.push(path.to_owned()),
                    _ if is_tracked => {}
                    (None, None) => paths.push(".".to_owned()),
                    // Its files are not known yet, so the key has all that they may depend on.
                    (Some(Origin::Stage(_)), _) => {
                        paths.push(".".to_owned());
                        let arguments = self.head.build_args.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
                        other = cache_key::hash(arguments.chain([&self.plan.text[..run.run.span.start]]));
                    }
                    (Some(_), _) => {}
                }
            }
            if let Some(origin) = origin {
                let rest: String = mount
                    .value
                    .trim_matches('"')
                    .split(',')
                    .filter(|field| !field.starts_with("from="))
                    .flat_map(|field| [field, ","])
                    .collect();
                self.refer(origin, mount.span.clone(), rest + "from=")?;
            } else if field("sharing") == Some("private") {
                // Buildah lacks this mode. With `locked`, the step also has the directory to itself.
                let text = self.plan.text[mount.span.clone()].replace("sharing=private", "sharing=locked");
                self.plan.edits.push((mount.span.clone(), Edit::Text(text)));
            }
        }
        if let Some(first) = run.options.first().filter(|_| !paths.is_empty()) {
            let start = first.span().start;
            self.plan.edits.push((start..start, Edit::MountKey(self.plan.mounted.len(), other)));
            self.plan.mounted.push(paths);
        }
        Ok(())
    }

    /// Notes that the build needs a stage or an image, and replaces the text at `span` by `before` and its name.
    /// Returns the index of an image.
    fn refer(&mut self, origin: Origin, span: Range<usize>, before: String) -> Result<Option<usize>, Failure> {
        let name = match origin {
            Origin::Scratch => "scratch".to_owned(),
            Origin::Stage(stage) => {
                self.read_stage(stage)?;
                self.stage_name(stage)
            }
            Origin::Image(image) => {
                let images = &mut self.plan.images;
                if image.name.is_empty() {
                    return Err(invalid(format!("the image name `{}` is empty", &self.plan.text[span]))
                        .hint("declare its variable with `ARG` before the first `FROM`, and give it a value"));
                }
                let known = images.iter().position(|known| (&known.name, &known.platform) == (&image.name, &image.platform));
                let index = known.unwrap_or(images.len());
                if index == STAGES {
                    return Err(invalid(format!("it names more than {STAGES} images")));
                }
                images.extend(known.is_none().then_some(image));
                self.plan.edits.push((span, Edit::Image(before, index)));
                return Ok(Some(index));
            }
        };
        self.plan.edits.push((span, Edit::Text(before + &name)));
        Ok(None)
    }

    /// The meaning of a name in the stage `current`: only earlier stages hide images.
    fn origin(&self, name: &str, current: usize) -> Origin {
        match self.stage_named(name).filter(|stage| *stage < current) {
            Some(stage) => Origin::Stage(stage),
            None if name == "scratch" => Origin::Scratch,
            None => Origin::Image(BaseImage { name: name.to_owned(), platform: self.head.platform.clone(), is_run: false }),
        }
    }

    /// The same for the value of a `from` option, which may also be the number of a stage.
    fn source(&self, word: &str, scope: &Scope, current: usize) -> Result<Origin, Failure> {
        let mut visible = self.globals.clone();
        visible.values.extend(scope.values.clone());
        let name = self.expand(word, &visible)?;
        match name.parse::<usize>().ok().or_else(|| self.stage_named(&name)) {
            Some(stage) if stage < current => Ok(Origin::Stage(stage)),
            Some(stage) if stage > current || name.parse::<usize>().is_ok() => {
                Err(invalid(format!("`from={name}` names no earlier stage")).hint("put a stage before those that use it"))
            }
            _ => Ok(self.origin(&name, current)),
        }
    }

    fn stage_named(&self, name: &str) -> Option<usize> {
        self.stages.iter().rposition(|stage| stage.from.as_.as_ref().is_some_and(|(_, own)| own.value.eq_ignore_ascii_case(name)))
    }

    fn stage_name(&self, index: usize) -> String {
        self.stages[index].from.as_.as_ref().map_or_else(|| index.to_string(), |(_, name)| name.value.to_string())
    }

    fn declare(&self, scope: &mut Scope, declarations: &str) -> Result<(), Failure> {
        for word in words(declarations, self.escape) {
            let (name, default) = word.split_once('=').map_or((word, None), |(name, default)| (name, Some(default)));
            let (value, key) = match (self.head.build_args.get(name), default) {
                (Some(given), _) => (Some(given.clone()), cache_key::hash(["given", given])),
                (None, Some(default)) => {
                    let sources = mentioned(default, scope).into_iter().chain(mentioned(default, &self.globals));
                    (self.expand(default, scope).ok(), cache_key::hash(sources.chain([default])))
                }
                (None, None) => {
                    let keys = [&*scope, &self.globals].map(|scope| scope.keys.get(name).map_or("", String::as_str));
                    (self.globals.values.get(name).cloned(), cache_key::hash(keys))
                }
            };
            scope.values.extend(value.map(|value| (name.to_owned(), value)));
            scope.keys.insert(name.to_owned(), key);
            if scope.keys.len() > VARIABLES {
                return Err(invalid(format!("it declares more than {VARIABLES} variables")));
            }
        }
        Ok(())
    }

    fn expand(&self, word: &str, scope: &Scope) -> Result<String, Failure> {
        expand(word, &scope.values, self.escape).map_err(|reason| invalid(reason).during(format!("could not expand `{word}`")))
    }
}

fn values<'a, 'text>(flags: &'a [Flag<'text>], name: &'a str) -> impl Iterator<Item = &'a UnescapedString<'text>> {
    flags.iter().filter(move |flag| flag.name.value == name).filter_map(|flag| flag.value.as_ref())
}

/// The keys of the variables that a text refers to.
fn mentioned<'a>(text: &str, scope: &'a Scope) -> Vec<&'a str> {
    let names =
        text.split('$').skip(1).filter_map(|rest| rest.trim_start_matches('{').split(|c: char| !c.is_alphanumeric() && c != '_').next());
    names.collect::<BTreeSet<_>>().into_iter().filter_map(|name| scope.keys.get(name).map(String::as_str)).collect()
}

/// From the first character of the first argument to the end, for the instructions that only set an expanded value.
fn expanded_arguments(instruction: &Instruction<'_>, text: &str) -> Option<Range<usize>> {
    let of_words = |words: &[UnescapedString<'_>]| Some(words.first()?.span.start..words.last()?.span.end);
    match instruction {
        Instruction::Env(env) => Some(env.arguments.span.clone()),
        Instruction::Label(label) => Some(label.arguments.span.clone()),
        Instruction::Stopsignal(signal) => Some(signal.arguments.span.clone()),
        Instruction::User(user) => Some(user.arguments.span.clone()),
        Instruction::Workdir(directory) => Some(directory.arguments.span.clone()),
        Instruction::Expose(expose) => of_words(&expose.arguments),
        Instruction::Volume(volume) => match &volume.arguments {
            JsonOrStringArray::String(paths) => of_words(paths),
            JsonOrStringArray::Json(list) => Some(list.span.start + text[list.span.clone()].find('"')? + 1..list.span.end),
        },
        _ => None,
    }
}

fn declares_without_default(instruction: &Instruction<'_>, name: &str) -> bool {
    matches!(instruction, Instruction::Arg(declaration) if declaration.arguments.value.split_whitespace().any(|word| word == name))
}

fn has_here_document(instruction: &Instruction<'_>) -> bool {
    let is_one = |source: &Source<'_>| matches!(source, Source::HereDoc(_));
    match instruction {
        Instruction::Run(run) => !run.here_docs.is_empty(),
        Instruction::Copy(copy) => copy.src.iter().any(is_one),
        Instruction::Add(add) => add.src.iter().any(is_one),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
