//! What managers, nodes and clients must agree on about secrets and configs: limits, defaults and paths.

use crate::v1::{self, SecretKind};

/// The feature level that brought secrets and configs.
pub const SECRETS_LEVEL: u32 = 4;
/// The longest name.
pub const MAX_NAME: usize = 64;
/// Default of `SecretReference.mode`.
pub const DEFAULT_MODE: u32 = 0o444;
/// The only template driver.
pub const TEMPLATE_DRIVER: &str = "golang";

impl SecretKind {
    /// `secret` or `config`, as in messages and verbs.
    #[must_use]
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// The most bytes of one version. These are Swarm's limits.
    #[must_use]
    pub const fn max_bytes(self) -> usize {
        match self {
            Self::Secret => 500 << 10,
            Self::Config => 1_000 << 10,
        }
    }
}

impl v1::SecretReference {
    /// The absolute path of the file in the container.
    #[must_use]
    pub fn path(&self) -> String {
        let target = if self.target.is_empty() { &self.name } else { &self.target };
        match self.kind() {
            _ if target.starts_with('/') => target.clone(),
            SecretKind::Secret => format!("/run/secrets/{target}"),
            SecretKind::Config => format!("/{target}"),
        }
    }
}

impl v1::ServiceSpec {
    /// The secrets and configs of its tasks.
    #[must_use]
    pub fn secrets(&self) -> &[v1::SecretReference] {
        self.task.as_ref().map_or(&[], |task| &task.secrets)
    }
}

impl v1::Template {
    /// The secrets and configs of its tasks.
    #[must_use]
    pub fn secrets(&self) -> &[v1::SecretReference] {
        self.task.as_ref().map_or(&[], |task| &task.secrets)
    }
}
