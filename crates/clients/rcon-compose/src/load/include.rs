//! `include`: other projects, each with its own directory and `.env`, become part of this one.

use std::{path::PathBuf, rc::Rc};

use super::{Loader, Source, jobs};
use crate::{
    Problem,
    limits::MAX_CHAIN,
    merge::merge,
    node::{Map, Node, Value},
    yaml,
};

const SECTIONS: [&str; 6] = ["services", "networks", "volumes", "secrets", "configs", "models"];

impl Loader<'_> {
    /// What the document itself says about an included name is merged over it. Two included projects must not differ about a name.
    pub(super) fn apply_includes(&mut self, document: &mut Node) -> Result<(), Problem> {
        let Some(includes) = document.remove("include") else { return Ok(()) };
        let mut combined = document.derive(Value::Map(Map::new()));
        for entry in includes.items().iter().filter(|entry| !entry.is_null()) {
            let mut included = self.included(entry)?;
            for section in SECTIONS {
                let Some(Value::Map(objects)) = included.remove(section).map(|node| node.value) else { continue };
                combined.set_default(section, Value::Map(Map::new()));
                if let Some(known) = combined.get_mut(section).and_then(Node::map_mut) {
                    objects.into_iter().try_for_each(|(name, object)| import(known, name, object))?;
                }
            }
        }
        jobs::refuse_clashes(&combined, document, self.diagnostics);
        std::mem::swap(document, &mut combined);
        merge(document, combined, &[]);
        Ok(())
    }

    fn included(&mut self, entry: &Node) -> Result<Node, Problem> {
        let named = |key: &str| entry.items_of(key).iter().map(Source::named_by).collect::<Vec<_>>();
        let sources = named("path");
        let first = sources.first().ok_or_else(|| entry.position.problem("`path` is missing", "name the file to include"))?;
        if let Some(again) = sources.iter().find(|source| self.including.contains(&source.path)) {
            let chain = self.including.iter().chain([&again.path]).map(|path| path.display().to_string()).collect::<Vec<_>>();
            return Err(entry.position.problem(format!("files include each other: {}", chain.join(" -> ")), "remove one of the includes"));
        }
        if self.including.len() > MAX_CHAIN {
            return Err(entry.position.problem(format!("includes are nested more than {MAX_CHAIN} levels deep"), "look for a cycle"));
        }
        let directory = entry.get("project_directory").and_then(Node::text).map_or_else(|| first.directory(), PathBuf::from);
        let scope = Rc::new(self.scope(directory, &named("env_file"), &entry.position.scope)?);
        let texts = sources.iter().map(|source| self.read(source)).collect::<Result<Vec<_>, _>>()?;
        self.merge_files(&sources, &texts, &scope)
    }
}

fn import(known: &mut Map, name: String, object: Node) -> Result<(), Problem> {
    if let Some(first) = known.get(&name).filter(|first| yaml::write(first) != yaml::write(&object)) {
        let message = format!("another included file defines it differently, at {}:{}", first.position.file, first.position.line);
        return Err(object.position.problem(message, "rename one, or list both files under one `path` to merge them"));
    }
    known.insert(name, object);
    Ok(())
}
