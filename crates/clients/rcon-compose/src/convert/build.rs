//! `build`

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use rcon_compat::container::names::stored_host;
use rcon_proto::v1::{self, SecretKind};

use super::{Converter, field::Field, security};
use crate::{Build, Building, Dockerfile, build::BuildSecret, path, schema::parse_flag};

impl<'a> Converter<'a> {
    /// The name of the image that is built for a service; `None` if none is built.
    pub(super) fn built_image(&self, key: &str, service: Field<'a>) -> Option<String> {
        service.peek("build")?;
        let image = service.get("image");
        match image.text().filter(|name| !name.is_empty()) {
            None => Some(self.scoped(key).to_lowercase()),
            Some(_) if self.building == Building::WithoutImage => None,
            Some(name) => {
                if name.contains('@') {
                    image.error("a built image cannot be named by a digest", "remove the digest, or deploy without --build");
                }
                Some(name.to_owned())
            }
        }
    }

    /// `platform` is that of the service, if it names one.
    pub(super) fn build(&mut self, build: Field<'a>, image: String, platform: Option<&String>) -> Build {
        refuse_unsupported(build);
        let context = self.context(build.get("context"));
        let head = v1::BuildHead {
            tags: std::iter::once(image.clone()).chain(list(build.get("tags")).into_iter().map(Field::string)).collect(),
            target: build.get("target").string(),
            build_args: self.arguments(build.get("args")),
            labels: build.get("labels").pairs(),
            network: build.get("network").string(),
            extra_hosts: build
                .get("extra_hosts")
                .items()
                .filter_map(|item| item.parse("NAME=ADDRESS, such as db=10.0.0.5", stored_host))
                .collect(),
            no_cache: flag(build.get("no_cache")),
            pull: flag(build.get("pull")),
            platform: one_platform(build.get("platforms"), platform),
            ulimits: build.get("ulimits").entries().filter_map(|(name, limit)| ulimit(name, limit)).collect(),
            shm_size_bytes: build.get("shm_size").bytes().filter(|bytes| *bytes > 0),
            ..Default::default()
        };
        let secrets = list(build.get("secrets")).into_iter().filter_map(|item| self.build_secret(item)).collect();
        Build { position: build.position.clone(), image, dockerfile: dockerfile(build, &context), context, head, secrets }
    }

    fn context(&self, field: Field<'a>) -> PathBuf {
        let text = field.text().filter(|text| !text.is_empty()).unwrap_or(".");
        if text.contains("://") || text.starts_with("git@") {
            field.error("a context cannot be a URL", "clone or download it, and name the directory");
        }
        path::resolve(self.host, field.position, text).unwrap_or_else(|problem| {
            field.error(problem.message, problem.hint);
            PathBuf::new()
        })
    }

    /// An argument without a value takes that of the variable; without one, the Dockerfile's default applies.
    fn arguments(&self, arguments: Field<'a>) -> BTreeMap<String, String> {
        let value =
            |name: &str, field: Field<'a>| field.text().map(str::to_owned).or_else(|| field.position.scope.variable(self.host, name));
        arguments.entries().filter_map(|(name, field)| Some((name.to_owned(), value(name, field)?))).collect()
    }

    fn build_secret(&mut self, item: Field<'a>) -> Option<BuildSecret> {
        let key = item.text().or_else(|| item.require("source"))?;
        let id = item.get("target").text().filter(|target| !target.is_empty()).unwrap_or(key).to_owned();
        let definition = self.root.get("secrets").get(key);
        self.build_secrets.insert(key);
        if !definition.is_present() {
            item.error(format!("`{key}` is not defined"), format!("add `{key}:` under the top-level `secrets`"));
            return None;
        }
        if definition.get("external").is_true() {
            item.error("a build cannot read a secret of the cluster", format!("give `{key}` a `file` or an `environment`"));
            return None;
        }
        Some(BuildSecret { id, position: definition.position.clone(), source: self.source(definition, SecretKind::Secret)? })
    }
}

/// Without these a build would fail, or worse, take an image of the same name from a registry.
fn refuse_unsupported(build: Field<'_>) {
    for (key, hint) in [
        ("additional_contexts", "widen `context` to a directory that has all files, or name an image in `COPY --from`"),
        ("ssh", "pass a deploy key under `secrets`, and mount it with `RUN --mount=type=secret`"),
    ] {
        if build.peek(key).is_some() {
            build.get(key).error("it is not supported", hint);
        }
    }
}

fn dockerfile(build: Field<'_>, context: &Path) -> Dockerfile {
    let inline = build.get("dockerfile_inline");
    match (build.get("dockerfile").text().filter(|name| !name.is_empty()), inline.text()) {
        (None, None) => Dockerfile::Default,
        (Some(name), None) => Dockerfile::File(context.join(name)),
        (name, Some(text)) => {
            if name.is_some() {
                inline.error("`dockerfile` is set too", "remove one of them");
            }
            Dockerfile::Text(text.as_bytes().to_vec())
        }
    }
}

/// A node stores one platform of an image. Empty means that of the node that builds.
fn one_platform(field: Field<'_>, of_service: Option<&String>) -> String {
    match (&list(field)[..], of_service) {
        ([], _) => of_service.cloned().unwrap_or_default(),
        ([only], None) => only.string(),
        (_, None) => {
            field.ignore("only the platform of the building node is built");
            String::new()
        }
        (listed, Some(platform)) => {
            if listed.iter().any(|item| item.text() != Some(platform)) {
                field.ignore("only the service's `platform` is built");
            }
            platform.clone()
        }
    }
}

// The schema does not examine the keys that follow, so that a file whose `build` is not used loads whatever they hold.

/// A scalar stands for a list of one.
fn list(field: Field<'_>) -> Vec<Field<'_>> {
    if field.node().is_some_and(|node| node.is_map()) {
        field.error("expected a list", "start each item with `- `");
    }
    if field.text().is_some() { vec![field] } else { field.items().collect() }
}

fn flag(field: Field<'_>) -> bool {
    field.parse("true or false", parse_flag).unwrap_or(false)
}

fn ulimit(name: &str, field: Field<'_>) -> Option<v1::Ulimit> {
    let limit = security::ulimit(name, field);
    if limit.is_none() {
        field.error("the limit is not a whole number", "write one, or `soft` and `hard`");
    }
    limit
}
