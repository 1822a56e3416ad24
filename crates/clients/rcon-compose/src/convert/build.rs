//! `build`

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use rcon_proto::v1::{self, BuildPolicy, ImageResolution, SecretKind};
use rcon_rules::container::names::stored_host;

use super::{Converter, field::Field, security};
use crate::{Build, Building, Diagnostics, Dockerfile, build::BuildSecret, is_remote_context, path, schema::parse_flag};

impl<'a> Converter<'a> {
    /// The name of the image of a service with `build`.
    pub(super) fn built_image(&self, key: &str, service: Field<'a>) -> Option<String> {
        service.peek("build")?;
        Some(service.get("image").text().filter(|name| !name.is_empty()).map_or_else(|| self.scoped(key).to_lowercase(), str::to_owned))
    }

    /// The build of a service, unless it never runs. `platform` is that of the service, if it names one.
    pub(super) fn build(&mut self, service: Field<'a>, image: String, platform: Option<&String>) -> Option<Build> {
        let policy = self.build_policy(service);
        if policy == BuildPolicy::Always {
            if image.contains('@') {
                service.get("image").error("a built image cannot be named by a digest", "remove the digest, or do not build the service");
            }
            return Some(self.settings(service.get("build"), image, platform));
        }
        // A machine that only deploys may lack the sources and secrets of a build whose image the registry has.
        let (build, deferred) = service.apart(|| self.settings(service.get("build"), image, platform));
        (policy == BuildPolicy::IfMissing).then_some(Build { policy, deferred, ..build })
    }

    /// By the section "Using `build` and `image`" of the Compose Specification.
    fn build_policy(&self, service: Field<'a>) -> BuildPolicy {
        let named = pull_policy(service).map(|resolution| match resolution {
            ImageResolution::Always => BuildPolicy::Never,
            ImageResolution::Changed => BuildPolicy::IfMissing,
            // Without the registry, the build is the only source.
            ImageResolution::Never | ImageResolution::Verbatim => BuildPolicy::Always,
        });
        let image = service.get("image").text().unwrap_or_default();
        match named.unwrap_or(BuildPolicy::IfMissing) {
            _ if image.is_empty() || self.building == Building::All => BuildPolicy::Always,
            BuildPolicy::IfMissing if image.contains('@') => BuildPolicy::Never,
            policy => policy,
        }
    }

    fn settings(&mut self, build: Field<'a>, image: String, platform: Option<&String>) -> Build {
        let source = build.get("context").text().filter(|text| !text.is_empty()).unwrap_or(".");
        let remote_context = is_remote_context(source).then(|| source.to_owned());
        let context = if remote_context.is_some() { PathBuf::new() } else { self.build_path(build.get("context"), source) };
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
            // The cache is used for all stages or for none.
            no_cache: flag(build.get("no_cache")) | !list(build.get("no_cache_filter")).is_empty(),
            pull: flag(build.get("pull")),
            platform: one_platform(build.get("platforms"), platform),
            ulimits: build.get("ulimits").entries().filter_map(|(name, limit)| ulimit(name, limit)).collect(),
            shm_size_bytes: build.get("shm_size").bytes().filter(|bytes| *bytes > 0),
            ..Default::default()
        };
        let secrets = list(build.get("secrets")).into_iter().filter_map(|item| self.build_secret(item)).collect();
        let mut converted = Build {
            position: build.position.clone(),
            image,
            policy: BuildPolicy::Always,
            dockerfile: dockerfile(build, &context),
            context,
            remote_context,
            directories: BTreeMap::new(),
            service_contexts: BTreeMap::new(),
            ssh: self.ssh(build.get("ssh")),
            head,
            secrets,
            deferred: Diagnostics::default(),
        };
        self.additional_contexts(build.get("additional_contexts"), &mut converted);
        converted
    }

    fn additional_contexts(&self, contexts: Field<'a>, build: &mut Build) {
        for (name, (source, field)) in named_values(contexts) {
            if source.is_empty() {
                field.error("the context has no source", "write NAME=DIRECTORY, NAME=docker-image://IMAGE or NAME=service:SERVICE");
            } else if let Some(key) = source.strip_prefix("service:") {
                let service = self.root.get("services").get(key);
                if service.peek("build").is_none() {
                    field.error(format!("there is no service `{key}` with `build`"), "enable its profile, or write docker-image://IMAGE");
                }
                let image = self.built_image(key, service).unwrap_or_else(|| service.get("image").string());
                build.service_contexts.insert(name.to_owned(), image.clone());
                build.head.contexts.insert(name.to_owned(), format!("docker-image://{image}"));
            } else if is_remote_context(source) {
                build.head.contexts.insert(name.to_owned(), source.to_owned());
            } else {
                build.directories.insert(name.to_owned(), self.build_path(field, source));
            }
        }
    }

    fn ssh(&self, agents: Field<'a>) -> BTreeMap<String, Option<PathBuf>> {
        let agents = named_values(agents).into_iter();
        agents.map(|(id, (path, field))| (id.to_owned(), (!path.is_empty()).then(|| self.build_path(field, path)))).collect()
    }

    fn build_path(&self, field: Field<'a>, text: &str) -> PathBuf {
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

/// When the registry is asked. With an interval, that is at each deploy.
pub fn pull_policy(service: Field<'_>) -> Option<ImageResolution> {
    let expected = "one of missing, if_not_present, build, never, always, daily, weekly, every_DURATION";
    service.get("pull_policy").text().filter(|text| !text.is_empty())?;
    service.get("pull_policy").parse(expected, |text| match text {
        "missing" | "if_not_present" => Some(ImageResolution::Changed),
        "build" | "never" => Some(ImageResolution::Never),
        "always" | "daily" | "weekly" | "refresh" => Some(ImageResolution::Always),
        _ => text.starts_with("every_").then_some(ImageResolution::Always),
    })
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

/// Empty means those of the nodes on which the service may run.
fn one_platform(field: Field<'_>, of_service: Option<&String>) -> String {
    match (&list(field)[..], of_service) {
        ([], _) => of_service.cloned().unwrap_or_default(),
        ([only], None) => only.string(),
        (_, None) => {
            field.ignore("the image is built for the nodes on which the service may run");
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

/// A mapping, or a list of `NAME[=VALUE]` in which the last of a name counts. A missing value is empty.
fn named_values(field: Field<'_>) -> BTreeMap<&str, (&str, Field<'_>)> {
    let mut values: BTreeMap<_, _> = field.entries().map(|(name, value)| (name, (value.text().unwrap_or_default(), value))).collect();
    for item in field.text().map(|_| field).into_iter().chain(field.items()) {
        let text = item.text().unwrap_or_default();
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        values.insert(name, (value, item));
    }
    values.retain(|name, (_, item)| {
        let is_valid = !name.is_empty() && item.node().is_some_and(|node| node.is_null() || node.text().is_some());
        if !is_valid {
            item.error("expected a name with one value", "write `- NAME=VALUE` or `NAME: VALUE`");
        }
        is_valid
    });
    values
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
