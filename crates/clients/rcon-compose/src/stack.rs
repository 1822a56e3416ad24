//! A stack as the files describe it: the objects that the cluster is to have.

use std::{collections::BTreeMap, path::PathBuf};

pub use rcon_proto::services::STACK_LABEL;
use rcon_proto::{Bytes, v1};

use crate::{Build, Diagnostics, Host, Position, path, variables::Variables};

/// The label of a service that holds its image as the file names it.
pub const IMAGE_LABEL: &str = "com.docker.stack.image";

/// The result of [`Project::convert`](crate::Project::convert).
pub struct Stack {
    /// The value of [`STACK_LABEL`].
    pub name: String,
    /// Only those that a service uses.
    pub networks: Vec<Network>,
    /// Secrets and configs; external ones only if a service uses them.
    pub secrets: Vec<Secret>,
    /// By name.
    pub services: Vec<Service>,
    pub(crate) variables: Variables,
}

/// An overlay network.
pub struct Network {
    /// Where it is defined.
    pub position: Position,
    /// Only the name, if it is external.
    pub spec: v1::NetworkSpec,
    /// Whether it must exist already.
    pub is_external: bool,
}

/// A secret or a config.
pub struct Secret {
    /// Where it is defined.
    pub position: Position,
    /// Which of the two it is.
    pub kind: v1::SecretKind,
    /// Its name in the cluster.
    pub name: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) template_driver: String,
    pub(crate) source: Source,
}

pub(crate) enum Source {
    External,
    File(PathBuf),
    Text(String),
}

/// A service.
pub struct Service {
    /// Where it is defined.
    pub position: Position,
    /// With the image as the file names it, and without the defaults that managers fill in.
    pub spec: v1::ServiceSpec,
    /// How its image is built, if it may be.
    pub build: Option<Build>,
    /// The binds of `spec` whose sources the files give as relative paths, with `target` and `path`.
    pub relative_binds: Vec<v1::RelativeBind>,
    /// When its image may be looked up, by `pull_policy`.
    pub(crate) resolution: v1::ImageResolution,
    /// Whether the files exclude it from automatic rollbacks.
    pub(crate) is_kept_on_failure: bool,
    /// The length of its longest chain of dependencies.
    pub(crate) level: usize,
    /// Where the settings are that managers can name in a refusal.
    pub(crate) settings: Vec<(v1::ServiceField, Position)>,
}

impl Secret {
    /// Whether it must exist already.
    #[must_use]
    pub const fn is_external(&self) -> bool {
        matches!(self.source, Source::External)
    }

    /// Reads its data into the request that creates or replaces it. There is none for an external one, or after an error.
    pub fn request(&self, host: &dyn Host, diagnostics: &mut Diagnostics) -> Option<v1::PutSecretRequest> {
        let data = match &self.source {
            Source::External => return None,
            Source::Text(text) => text.clone().into_bytes(),
            Source::File(file) => {
                let data = host.read(file, self.kind.max_bytes());
                diagnostics.check(data.map_err(|error| path::unreadable(&self.position, file, &error)))?
            }
        };
        if data.is_empty() || data.len() > self.kind.max_bytes() {
            let hint = format!("a {} has from 1 byte to {} KiB", self.kind.noun(), self.kind.max_bytes() >> 10);
            diagnostics.errors.insert(self.position.problem(if data.is_empty() { "it is empty" } else { "it is too large" }, hint));
            return None;
        }
        Some(v1::PutSecretRequest {
            kind: self.kind.into(),
            name: self.name.clone(),
            data: Some(Bytes::from(data)),
            template_driver: Some(self.template_driver.clone()),
            labels: self.labels.clone(),
            ..Default::default()
        })
    }
}

impl Service {
    /// The image as the file names it.
    #[must_use]
    pub fn image(&self) -> &str {
        self.spec.labels.get(IMAGE_LABEL).map_or("", String::as_str)
    }

    pub(crate) fn container(&mut self) -> &mut v1::CreateContainerRequest {
        self.spec.task.get_or_insert_default().container.get_or_insert_default()
    }

    /// Where a field is set; the service's own position if the files do not set it.
    #[must_use]
    pub fn position_of_field(&self, field: v1::ServiceField) -> &Position {
        self.settings.iter().find(|(known, _)| *known == field).map_or(&self.position, |(_, position)| position)
    }
}
