//! Reads the files of a project, and merges them into one document.

mod extends;
mod files;
mod finish;
mod include;
mod jobs;
pub mod references;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    rc::Rc,
};

use crate::{
    Diagnostics, Host, Position, Problem,
    limits::Budget,
    merge::{apply_tags, merge},
    node::{Map, Node, Value},
    path,
    problem::Scope,
    variables::Variables,
    yaml,
};

/// The name that stands for standard input.
const STDIN: &str = "-";
/// The version that `docker stack config` prints for a file without one.
const LATEST_VERSION: &str = "3.13";

/// What to load.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The absolute path of the working directory.
    pub directory: PathBuf,
    /// The Compose files, later ones overriding earlier ones; `-` is standard input. Paths in all are relative to the first.
    pub files: Vec<PathBuf>,
    /// Files of variables, instead of the `.env` beside the first Compose file.
    pub env_files: Vec<PathBuf>,
    /// The profiles to enable, or `*`. If there are none, `COMPOSE_PROFILES` names them.
    pub profiles: Vec<String>,
    /// The name of the stack, for `${COMPOSE_PROJECT_NAME}`.
    pub name: Option<String>,
    /// Leaves variables, and the values that hold them, as they are.
    pub skip_interpolation: bool,
}

/// All files of a project as one document in the long syntax.
pub struct Project {
    pub(crate) root: Node,
    pub(crate) variables: Variables,
    /// The files of its secrets, in all profiles.
    pub secret_files: BTreeSet<PathBuf>,
    /// Its files of variables, in all profiles. Some need not exist.
    pub env_files: BTreeSet<PathBuf>,
}

impl Project {
    /// Its top-level `name`.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.root.get("name")?.text()
    }

    /// What `stack config` prints.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut root = self.root.clone();
        root.set_default("version", Value::Text(LATEST_VERSION.to_owned()));
        root.set_default("services", Value::Map(Map::new()));
        jobs::separate(&mut root);
        yaml::write_in_order(&root, &["version", "name", "services", "jobs", "networks", "volumes", "secrets", "configs"])
    }
}

/// Loads a project; nothing if that has added errors to `diagnostics`.
pub fn load(host: &dyn Host, options: &Options, diagnostics: &mut Diagnostics) -> Option<Project> {
    let interpolates = !options.skip_interpolation;
    let (including, env_files) = Default::default();
    let mut loader = Loader { host, interpolates, budget: Budget::default(), files_read: 0, including, env_files, diagnostics };
    let result = loader.project(options);
    diagnostics.check(result).filter(|_| diagnostics.errors.is_empty())
}

/// Its methods return the errors after which loading cannot go on, and record the others.
struct Loader<'a> {
    host: &'a dyn Host,
    interpolates: bool,
    budget: Budget,
    files_read: usize,
    /// The files whose `include` is being followed, outermost first.
    including: Vec<PathBuf>,
    /// Those for interpolation.
    env_files: BTreeSet<PathBuf>,
    diagnostics: &'a mut Diagnostics,
}

/// A file to read.
struct Source {
    /// Absolute, or [`STDIN`].
    path: PathBuf,
    /// For messages.
    name: String,
    /// What names it, for the error that it cannot be read.
    named_at: Position,
}

impl Loader<'_> {
    fn project(&mut self, options: &Options) -> Result<Project, Problem> {
        let outside = Rc::new(Scope { directory: options.directory.clone(), variables: BTreeMap::new() });
        let source = |file: &PathBuf| {
            let is_stdin = file == Path::new(STDIN);
            let name = if is_stdin { "standard input".to_owned() } else { file.display().to_string() };
            let path = if is_stdin { file.clone() } else { path::join(&options.directory, file) };
            Source { path, named_at: Position::of_file(&name, &outside), name }
        };
        let sources: Vec<Source> = options.files.iter().map(source).collect();
        let first =
            sources.first().ok_or_else(|| Position::of_file("--compose-file", &outside).problem("no file was given", "give one"))?;
        let directory = first.path.parent().filter(|parent| parent.is_absolute()).unwrap_or(&options.directory).to_owned();
        let env_files: Vec<Source> = options.env_files.iter().map(source).collect();
        let mut scope = self.scope(directory, &env_files, &outside)?;
        let texts = sources.iter().map(|source| self.read(source)).collect::<Result<Vec<_>, _>>()?;
        match &options.name {
            Some(name) => drop(scope.variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone())),
            None => {
                let name = self.default_name(&texts, &first.named_at, &scope.directory);
                scope.variables.entry("COMPOSE_PROJECT_NAME".to_owned()).or_insert(name);
            }
        }
        let scope = Rc::new(scope);
        let mut root = self.merge_files(&sources, &texts, &scope)?;
        // Before profiles remove any.
        let objects = |section: &str| root.get(section).into_iter().flat_map(Node::entries).map(|(_, object)| object);
        let file = |node: &Node| path::resolve(self.host, &node.position, node.text().unwrap_or_else(|| node.text_of("path"))).ok();
        let secret_files = objects("secrets").filter_map(|secret| file(secret.get("file")?)).collect();
        let env_files = objects("services").flat_map(|service| service.items_of("env_file")).filter_map(file);
        let env_files = env_files.chain(self.env_files.clone()).collect();
        if self.diagnostics.errors.is_empty() {
            self.finish(&mut root, &options.profiles)?;
        }
        Ok(Project { root, variables: std::mem::take(&mut self.diagnostics.variables), secret_files, env_files })
    }

    /// The last top-level `name` without variables, or else the directory's. The errors of the files are reported later.
    fn default_name(&self, texts: &[String], position: &Position, directory: &Path) -> String {
        let mentioning = texts.iter().filter(|text| self.interpolates && text.contains("COMPOSE_PROJECT_NAME"));
        let mut budget = Budget::default();
        let documents = mentioning.flat_map(|text| yaml::read(text, position, &mut budget).unwrap_or_default());
        let named = documents.map(|document| document.text_of("name").to_owned()).rfind(|name| !name.is_empty() && !name.contains('$'));
        named.unwrap_or_else(|| directory.file_name().unwrap_or_default().to_string_lossy().to_lowercase())
    }

    fn merge_files(&mut self, sources: &[Source], texts: &[String], scope: &Rc<Scope>) -> Result<Node, Problem> {
        let name = sources.first().map_or("", |first| &first.name);
        let mut root = Node::new(Value::Map(Map::new()), Position::of_file(name, scope));
        for (source, text) in sources.iter().zip(texts) {
            self.including.push(source.path.clone());
            for mut document in self.documents(text, &Position::of_file(&source.name, scope))? {
                self.apply_includes(&mut document)?;
                jobs::refuse_clashes(&root, &document, self.diagnostics);
                self.apply_extends(&mut document)?;
                self.budget.spend(merge(&mut root, document, &[]), &source.named_at)?;
            }
            self.including.pop();
        }
        apply_tags(&mut root);
        Ok(root)
    }
}

impl Source {
    /// The file that a value names, whose path is absolute already.
    fn named_by(node: &Node) -> Self {
        let name = node.text().unwrap_or_default();
        Self { path: path::join(&node.position.scope.directory, Path::new(name)), name: name.to_owned(), named_at: node.position.clone() }
    }

    fn directory(&self) -> PathBuf {
        self.path.parent().unwrap_or(&self.path).to_owned()
    }
}
