//! Completes the merged document: profiles, environment and label files, and defaults.

use std::{collections::BTreeSet, path::Path};

use super::{Loader, Source, references};
use crate::{
    Position, Problem,
    dotenv::DotenvReader,
    limits::MAX_SERVICES,
    node::{Map, Node, Value},
    path,
};

impl Loader<'_> {
    pub(super) fn finish(&mut self, root: &mut Node, profiles: &[String]) -> Result<(), Problem> {
        let from_environment = root.position.scope.variable(self.host, "COMPOSE_PROFILES").unwrap_or_default();
        let profiles: BTreeSet<&str> = if profiles.is_empty() {
            from_environment.split(',').map(str::trim).collect()
        } else {
            profiles.iter().map(String::as_str).collect()
        };
        references::select_profiles(root, &profiles, self.diagnostics);
        let directory = root.position.scope.directory.clone();
        if let Some(services) = root.get_mut("services") {
            if services.entries().count() > MAX_SERVICES {
                return Err(services.position.problem(format!("a stack has at most {MAX_SERVICES} services"), "split it into several"));
            }
            references::start_levels(services)?;
            for (_, service) in services.entries_mut() {
                self.complete(service, &directory)?;
                for (_, hooks) in service.entries_mut().filter(|(key, _)| ["pre_start", "post_start", "pre_stop"].contains(&key.as_str())) {
                    hooks.children_mut().into_iter().filter(|hook| hook.is_map()).try_for_each(|hook| self.complete(hook, &directory))?;
                }
            }
        }
        for section in ["networks", "volumes", "secrets", "configs"] {
            root.get_mut(section).into_iter().flat_map(Node::entries_mut).for_each(|(key, object)| complete_object(key, object));
        }
        for (_, volume) in root.get_mut("volumes").into_iter().flat_map(Node::entries_mut) {
            let result = self.resolve_device(volume);
            self.diagnostics.check(result);
        }
        Ok(())
    }

    /// Completes a service, or a hook, whose keys are some of a service's.
    fn complete(&mut self, service: &mut Node, directory: &Path) -> Result<(), Problem> {
        complete_service(service, directory);
        if self.interpolates {
            let result = self.read_variables(service);
            self.budget.spend(0, &service.position)?;
            self.diagnostics.check(result);
        }
        Ok(())
    }

    /// Makes the `device` of a local volume absolute if the volume binds a directory.
    fn resolve_device(&self, volume: &mut Node) -> Result<(), Problem> {
        let is_local = ["", "local"].contains(&volume.text_of("driver"));
        let is_bind = |options: &&mut Node| is_local && options.text_of("o").split(',').any(|option| ["bind", "rbind"].contains(&option));
        let Some(device) = volume.get_mut("driver_opts").filter(is_bind).and_then(|options| options.get_mut("device")) else {
            return Ok(());
        };
        // A placeholder, or a variable that is left for later, may expand to an absolute path.
        if let Some(text) = device.text().filter(|text| !text.is_empty() && !text.starts_with(['/', '{', '$'])) {
            device.value = Value::Text(path::resolve(self.host, &device.position, text)?.display().to_string());
        }
        Ok(())
    }

    /// Puts the variables of `env_file` below `environment`, and those of `label_file` below `labels`.
    fn read_variables(&mut self, service: &mut Node) -> Result<(), Problem> {
        for (name, variable) in service.get_mut("environment").into_iter().flat_map(Node::entries_mut) {
            if variable.is_null() {
                variable.value = variable.position.scope.variable(self.host, name).map_or(Value::Null, Value::Text);
                self.diagnostics.variables.record(name, variable.text(), &variable.position);
                self.budget.spend(variable.size(), &variable.position)?;
            }
        }
        let arguments = service.get("build").and_then(|build| build.get("args")).into_iter().flat_map(Node::entries);
        for (name, Node { position, .. }) in arguments.filter(|(_, argument)| argument.is_null()) {
            let value = position.scope.variable(self.host, name);
            self.budget.spend(value.as_ref().map_or(0, String::len), position)?;
            self.diagnostics.variables.record(name, value.as_deref(), position);
        }
        for (files, key) in [("env_file", "environment"), ("label_file", "labels")] {
            let mut variables = Map::new();
            let environment = service.get("environment").filter(|_| files == "env_file");
            for entry in service.items_of(files) {
                self.read_variable_file(entry, environment, &mut variables)?;
            }
            if !variables.is_empty() {
                service.set_default(key, Value::Map(Map::new()));
                if let Some(own) = service.get_mut(key).and_then(Node::map_mut) {
                    variables.append(own);
                    *own = variables;
                }
            }
        }
        Ok(())
    }

    /// A variable in the file is looked up in the project, then in the service's `environment`, as in Compose.
    fn read_variable_file(&mut self, entry: &Node, environment: Option<&Node>, variables: &mut Map) -> Result<(), Problem> {
        let (host, position) = (self.host, &entry.position);
        let name = entry.text().unwrap_or_else(|| entry.text_of("path"));
        let source = Source { path: path::resolve(host, position, name)?, name: name.to_owned(), named_at: position.clone() };
        let text = if entry.text_of("required") == "false" {
            self.read_optional(&source)?
        } else {
            path::read_text(host, position, &source.path)?
        };
        self.budget.spend(text.len(), position)?;
        let lookup = |name: &str| position.scope.variable(host, name).or_else(|| environment?.get(name)?.text().map(str::to_owned));
        let mut reader = DotenvReader { lookup: &lookup, is_for_service: true, budget: &mut self.budget, diagnostics: self.diagnostics };
        let file = Position::of_file(name, &position.scope);
        match entry.text_of("format") {
            "" => reader.read(&text, &file, variables),
            "raw" => reader.read_raw(&text, &file, variables),
            other => Err(position.problem(format!("unknown format `{other}`"), "use raw, or leave `format` out")),
        }
    }
}

fn complete_service(service: &mut Node, directory: &Path) {
    if service.is_null() {
        service.value = Value::Map(Map::new());
    }
    for (_, dependency) in service.get_mut("depends_on").into_iter().flat_map(Node::entries_mut) {
        dependency.set_default("condition", Value::Text("service_started".to_owned()));
        dependency.set_default("required", Value::Literal("true".to_owned()));
    }
    for key in ["env_file", "label_file"] {
        for entry in service.get_mut(key).into_iter().flat_map(Node::children_mut) {
            match entry.get_mut("path") {
                Some(path) => rebase(path, directory),
                None => rebase(entry, directory),
            }
        }
    }
    if let Some(context) = service.get_mut("build").and_then(|build| build.get_mut("context")) {
        rebase(context, directory);
    }
}

/// These paths are printed as they were written, unless they come from a file in another directory.
fn rebase(node: &mut Node, project: &Path) {
    let directory = &node.position.scope.directory;
    if let Some(text) = node.text().filter(|text| directory != project && !text.starts_with(['~', '$']) && !text.contains(':')) {
        node.value = Value::Text(path::join(directory, Path::new(text)).display().to_string());
    }
}

/// Gives an external object its `name`, also from the older form `external: {name: …}`.
fn complete_object(key: &str, object: &mut Node) {
    if object.is_null() {
        object.value = Value::Map(Map::new());
    }
    let Some(external) = object.get_mut("external").filter(|external| external.is_map() || external.text() == Some("true")) else { return };
    let name = external.get("name").and_then(Node::text).unwrap_or(key).to_owned();
    external.value = Value::Literal("true".to_owned());
    object.set_default("name", Value::Text(name));
}
