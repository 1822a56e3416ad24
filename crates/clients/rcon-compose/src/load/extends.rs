//! `extends`: a service is merged over another one, of the same file or of another.

use std::{collections::BTreeMap, path::PathBuf, rc::Rc};

use super::{Loader, Source};
use crate::{
    Position, Problem,
    limits::MAX_CHAIN,
    merge::{apply_tags, merge},
    node::{Node, Value},
};

#[derive(Default)]
struct Resolution {
    /// The other files that were read so far.
    files: BTreeMap<PathBuf, Rc<Node>>,
    /// The services that are being resolved, each as its file and name.
    chain: Vec<(Rc<str>, String)>,
}

impl Loader<'_> {
    pub(super) fn apply_extends(&mut self, document: &mut Node) -> Result<(), Problem> {
        let (mut resolution, mut resolved) = (Resolution::default(), Vec::new());
        for (name, service) in document.get("services").into_iter().flat_map(Node::entries) {
            if service.get("extends").is_some() {
                resolved.push((name.clone(), self.resolve(document, name, &service.position, &mut resolution)?));
            }
        }
        if let Some(services) = document.get_mut("services").and_then(Node::map_mut) {
            services.extend(resolved);
        }
        Ok(())
    }

    fn resolve(&mut self, document: &Node, name: &str, named_at: &Position, resolution: &mut Resolution) -> Result<Node, Problem> {
        let file = &document.position.file;
        let service = document.get("services").and_then(|services| services.get(name)).ok_or_else(|| {
            named_at.problem(format!("there is no service `{name}` in {file}"), "correct `service`, or name its file with `file`")
        })?;
        self.budget.spend(service.size(), named_at)?;
        let mut service = service.clone();
        let Some(extends) = service.remove("extends").filter(Node::is_map) else { return Ok(service) };
        let link = (Rc::clone(file), name.to_owned());
        if resolution.chain.contains(&link) {
            let names: Vec<&str> = resolution.chain.iter().map(|(_, name)| name.as_str()).chain([name]).collect();
            return Err(named_at.problem(format!("services extend each other: {}", names.join(" -> ")), "remove one `extends`"));
        }
        if resolution.chain.len() >= MAX_CHAIN {
            return Err(named_at.problem(format!("`extends` is nested more than {MAX_CHAIN} levels deep"), "look for a cycle"));
        }
        resolution.chain.push(link);
        let other = extends.get("file").map(|file| self.base_file(file, resolution)).transpose()?;
        let mut base = self.resolve(other.as_deref().unwrap_or(document), extends.text_of("service"), &extends.position, resolution)?;
        resolution.chain.pop();
        apply_tags(&mut base);
        base.position = service.position.clone();
        merge(&mut base, service, &["services", name]);
        Ok(base)
    }

    /// Its paths are relative to itself, and its variables are those of the file that names it.
    fn base_file(&mut self, named_by: &Node, resolution: &mut Resolution) -> Result<Rc<Node>, Problem> {
        let source = Source::named_by(named_by);
        if let Some(known) = resolution.files.get(&source.path) {
            return Ok(Rc::clone(known));
        }
        let scope = Rc::new(self.nested_scope(source.directory(), [], &named_by.position.scope)?);
        let mut root = Node::new(Value::Map(BTreeMap::new()), Position::of_file(&source.name, &scope));
        let text = self.read(&source)?;
        for document in self.documents(&text, &root.position)? {
            self.budget.spend(merge(&mut root, document, &[]), &source.named_at)?;
        }
        Ok(Rc::clone(resolution.files.entry(source.path).or_insert(Rc::new(root))))
    }
}
