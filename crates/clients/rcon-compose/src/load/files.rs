//! Reads single files: Compose files, and the `.env` files that give them variables.

use std::{io::ErrorKind, path::PathBuf, rc::Rc};

use super::{Loader, Source, jobs};
use crate::{
    Position, Problem,
    dotenv::DotenvReader,
    interpolate::Interpolator,
    limits::{FILE_BYTES, MAX_FILES},
    node::{Map, Node, Tag, Value},
    path,
    problem::Scope,
    schema::Normaliser,
    yaml,
};

impl Loader<'_> {
    pub(super) fn read(&mut self, source: &Source) -> Result<String, Problem> {
        self.files_read += 1;
        if self.files_read > MAX_FILES {
            return Err(source.named_at.problem(format!("the project reads more than {MAX_FILES} files"), "include each file only once"));
        }
        let text = path::read_text(self.host, &source.named_at, &source.path)?;
        self.budget.spend(text.len(), &source.named_at)?;
        Ok(text)
    }

    /// The text of a file that need not exist.
    pub(super) fn read_optional(&mut self, source: &Source) -> Result<String, Problem> {
        let bytes = match self.host.read(&source.path, FILE_BYTES) {
            Ok(bytes) => bytes,
            // Python's virtual environments are often directories named `.env`.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => Vec::new(),
            Err(error) => return Err(path::unreadable(&source.named_at, &source.path, &error)),
        };
        self.budget.spend(bytes.len(), &source.named_at)?;
        path::to_text(&bytes, &source.named_at, &source.path)
    }

    /// The scope of a project in `directory`, with the variables of `env_files` or of its `.env`. Those of `outer` win.
    pub(super) fn scope(&mut self, directory: PathBuf, env_files: &[Source], outer: &Rc<Scope>) -> Result<Scope, Problem> {
        let mut texts = Vec::new();
        self.env_files.extend(env_files.iter().map(|source| source.path.clone()).chain([directory.join(".env")]));
        for source in env_files {
            texts.push((source.name.clone(), self.read(source)?));
        }
        if env_files.is_empty() {
            let path = directory.join(".env");
            let name = path.display().to_string();
            texts.push((name.clone(), self.read_optional(&Source { path, named_at: Position::of_file(&name, outer), name })?));
        }
        let (mut variables, host) = (Map::new(), self.host);
        let lookup = |name: &str| outer.variable(host, name);
        let mut reader = DotenvReader { lookup: &lookup, is_for_service: false, budget: &mut self.budget, diagnostics: self.diagnostics };
        for (name, text) in texts {
            reader.read(&text, &Position::of_file(&name, outer), &mut variables)?;
        }
        let own = variables.iter().map(|(name, value)| (name.clone(), value.text().unwrap_or_default().to_owned()));
        self.nested_scope(directory, own, outer)
    }

    pub(super) fn nested_scope(
        &mut self,
        directory: PathBuf,
        own: impl IntoIterator<Item = (String, String)>,
        outer: &Rc<Scope>,
    ) -> Result<Scope, Problem> {
        let bytes = outer.variables.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.budget.spend(bytes, &Position::of_file(&directory.display().to_string(), outer))?;
        Ok(Scope { directory, variables: own.into_iter().chain(outer.variables.clone()).collect() })
    }

    /// The documents of a Compose file: interpolated, checked, and in the long syntax.
    pub(super) fn documents(&mut self, text: &str, file: &Position) -> Result<Vec<Node>, Problem> {
        let mut documents = yaml::read(text, file, &mut self.budget)?;
        if documents.is_empty() {
            return Err(file.problem("the file is empty", "a Compose file starts with `services:`"));
        }
        for document in &mut documents {
            if !document.is_map() {
                return Err(document.position.problem("this is not a Compose file", "a Compose file is a mapping with the key `services`"));
            }
            if self.interpolates {
                self.interpolate(document)?;
            }
            let (host, is_interpolated) = (self.host, self.interpolates);
            Normaliser { host, is_interpolated, budget: &mut self.budget, diagnostics: self.diagnostics }.document(document)?;
            jobs::move_to_services(document, self.diagnostics);
        }
        Ok(documents)
    }

    /// Values are interpolated after parsing, so a variable cannot change the structure. Keys are not interpolated.
    fn interpolate(&mut self, node: &mut Node) -> Result<(), Problem> {
        if let Some(text) = node.text().filter(|text| text.contains('$')) {
            let (host, position) = (self.host, &node.position);
            let lookup = |name: &str| position.scope.variable(host, name);
            let expanded = Interpolator { lookup: &lookup, position, diagnostics: self.diagnostics }.expand(text);
            // A value that failed is not checked further. The errors count too, since each may have taken as long as a large value.
            self.budget.spend(expanded.as_ref().map_or(FILE_BYTES / 16, String::len), position)?;
            node.value = self.diagnostics.check(expanded).map_or(Value::Null, Value::Text);
            if node.is_null() {
                node.tag = Tag::Reset;
            }
        }
        node.children_mut().into_iter().try_for_each(|child| self.interpolate(child))
    }
}
