//! Image names and platforms in query parameters.

use std::fmt;

use rcon_types::{Failure, go_json};
use serde::Deserialize;

use crate::invalid;

/// A valid image name in its parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Name {
    /// The repository as people write it, such as `busybox`.
    pub repository: String,
    /// The registry, such as `docker.io`.
    pub host: String,
    /// The repository's path there, such as `library/busybox`.
    pub path: String,
    /// The tag, if one was given and no digest.
    pub tag: Option<String>,
    /// The digest, if one was given.
    pub digest: Option<String>,
}

impl Name {
    /// Whether it names a whole repository.
    #[must_use]
    pub fn is_repository(&self) -> bool {
        self.tag.is_none() && self.digest.is_none()
    }

    /// The same repository with a tag.
    #[must_use]
    pub fn with_tag(&self, tag: &str) -> Self {
        Self { tag: Some(tag.to_owned()), digest: None, ..self.clone() }
    }

    /// The same with the tag `latest`, if it has neither a tag nor a digest.
    #[must_use]
    pub fn or_latest(self) -> Self {
        if self.is_repository() { self.with_tag("latest") } else { self }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.digest, &self.tag) {
            (Some(digest), _) => write!(f, "{}@{digest}", self.repository),
            (None, Some(tag)) => write!(f, "{}:{tag}", self.repository),
            (None, None) => f.write_str(&self.repository),
        }
    }
}

/// Joins the parameters `repo` and `tag`. The tag may be a digest, and replaces one that `repository` has.
#[must_use]
pub fn join_reference(repository: &str, tag: &str) -> String {
    if repository.is_empty() || tag.is_empty() {
        return repository.to_owned();
    }
    let (name, digest) = repository.split_at(repository.find('@').unwrap_or(repository.len()));
    let name = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name);
    if tag.contains(':') { format!("{name}@{tag}") } else { format!("{name}:{tag}{digest}") }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OciPlatform {
    os: String,
    architecture: String,
    variant: String,
}

/// Converts a platform in the JSON form of the OCI image specification to `OS/ARCHITECTURE[/VARIANT]`.
///
/// # Errors
/// When it is malformed or incomplete.
pub fn platform_text(json: &str) -> Result<String, Failure> {
    let OciPlatform { os, architecture, variant } =
        go_json::from_slice(json.as_bytes()).map_err(|error| invalid(format!("failed to parse platform: {error}")))?;
    if os.is_empty() || architecture.is_empty() {
        return Err(invalid("both OS and Architecture must be provided"));
    }
    Ok(if variant.is_empty() { format!("{os}/{architecture}") } else { format!("{os}/{architecture}/{variant}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_or_a_digest_replaces_the_tag_of_the_repository() {
        for (repository, tag, expected) in [
            ("web", "", "web"),
            ("", "1", ""),
            ("web:1", "2", "web:2"),
            ("r:5000/web", "2", "r:5000/web:2"),
            ("web:1", "sha256:ab", "web@sha256:ab"),
            ("web@sha256:ab", "2", "web:2@sha256:ab"),
        ] {
            assert_eq!(join_reference(repository, tag), expected);
        }
    }

    #[test]
    fn a_platform_needs_its_system_and_architecture() {
        assert_eq!(platform_text(r#"{"os": "linux", "architecture": "arm", "variant": "v7"}"#).unwrap(), "linux/arm/v7");
        assert!(platform_text(r#"{"os": "linux"}"#).is_err() && platform_text("linux/arm").is_err());
    }
}
