//! The image build of a service.

use std::path::PathBuf;

use rcon_proto::{Bytes, v1};

use crate::{Diagnostics, Host, Position, Stack, path, stack::Source};

/// Which services with `build` are built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Building {
    /// Those without `image`.
    WithoutImage,
    /// All of them, as with `--build`.
    All,
}

/// What the key `build` of a service asks for.
pub struct Build {
    /// Where the key is.
    pub position: Position,
    /// The name of the result, which is the image of the service.
    pub image: String,
    /// The directory of the context; absolute.
    pub context: PathBuf,
    /// Where the instructions are.
    pub dockerfile: Dockerfile,
    /// Without the Dockerfile, the secrets and the logins.
    pub(crate) head: v1::BuildHead,
    pub(crate) secrets: Vec<BuildSecret>,
}

/// The source of a build's instructions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dockerfile {
    /// `Dockerfile` in the context.
    Default,
    /// An absolute path, which may be outside the context.
    File(PathBuf),
    /// The instructions themselves.
    Text(Vec<u8>),
}

/// A secret that `RUN --mount=type=secret` can mount.
pub(crate) struct BuildSecret {
    pub id: String,
    pub position: Position,
    pub source: Source,
}

impl Build {
    /// The settings of the build with its secrets, each of at most `secret_limit_bytes`. The caller adds the Dockerfile and the logins.
    pub fn head(&self, host: &dyn Host, secret_limit_bytes: usize, diagnostics: &mut Diagnostics) -> v1::BuildHead {
        let mut head = self.head.clone();
        for secret in &self.secrets {
            let data = match &secret.source {
                Source::External => None,
                Source::Text(text) => Some(text.clone().into_bytes()),
                Source::File(file) => {
                    diagnostics.check(host.read(file, secret_limit_bytes).map_err(|error| path::unreadable(&secret.position, file, &error)))
                }
            };
            head.secrets.extend(data.map(|data| (secret.id.clone(), Bytes::from(data))));
        }
        head
    }
}

impl Stack {
    /// The builds of its services. A service's dependencies come first, so that its Dockerfile can start from their images.
    #[must_use]
    pub fn builds(&self) -> Vec<&Build> {
        let mut services: Vec<_> = self.services.iter().collect();
        services.sort_by_key(|service| service.level);
        services.into_iter().filter_map(|service| service.build.as_ref()).collect()
    }
}
