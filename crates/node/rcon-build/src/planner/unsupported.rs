//! Warnings for what BuildKit would do and rcon does not.

use std::collections::BTreeMap;

use rcon_types::{boolean, registry::ImageParts};

use crate::{
    BUILDX, excerpt,
    syntax::{Dockerfile, Kind},
};

pub(super) fn warnings(file: &Dockerfile, arguments: &BTreeMap<String, String>) -> Vec<String> {
    let given = |name: &str| arguments.get(name).filter(|value| !value.is_empty());
    let mut warnings = file.warnings.clone();
    if let Some(frontend) = given("BUILDKIT_SYNTAX").or(file.frontend.as_ref()).filter(|frontend| !is_dockerfile_frontend(frontend)) {
        warnings.push(format!("the frontend `{}` is not run, and the file is read as a Dockerfile; `{BUILDX}` runs it", excerpt(frontend)));
    }
    if given("BUILDKIT_DOCKERFILE_CHECK").or(file.check.as_ref()).is_some_and(|options| checks_are_errors(options)) {
        warnings.push(format!("build checks are not run; `{BUILDX} --check` runs them"));
    }
    if given("BUILDKIT_INLINE_CACHE").is_some_and(|value| boolean::parse(value) == Some(true)) {
        warnings.push(format!("the cache is not exported with the image; `{BUILDX} --cache-to type=inline` does that"));
    }
    if declared_names(file).any(|name| name.starts_with("BUILDKIT_SBOM_SCAN_")) {
        warnings.push(format!("no SBOM is attached to the image; `{BUILDX} --sbom=true` does that"));
    }
    warnings
}

/// Docker's own frontend, from any mirror.
fn is_dockerfile_frontend(image: &str) -> bool {
    let repository = ImageParts::of(image).repository.trim_end_matches("-upstream");
    repository == "docker/dockerfile" || repository.ends_with("/docker/dockerfile")
}

fn checks_are_errors(options: &str) -> bool {
    let mut options = options.split(';').filter_map(|option| option.split_once('='));
    options.any(|(name, value)| name.trim() == "error" && boolean::parse(value.trim()) == Some(true))
}

fn declared_names(file: &Dockerfile) -> impl Iterator<Item = &str> {
    let instructions = file.stages.iter().flat_map(|stage| &stage.instructions);
    let in_stages = instructions.filter_map(|instruction| if let Kind::Arg(declared) = &instruction.kind { Some(declared) } else { None });
    file.global_args.iter().map(|(_, declared)| declared).chain(in_stages).flatten().map(|declaration| declaration.name.as_str())
}
