//! What managers, nodes and clients must agree on about secrets and configs: limits, defaults and paths.

use rcon_types::{Id, id::Kind};

use crate::v1::{self, SecretKind};

/// The longest name.
const MAX_NAME: usize = 64;
/// Default of `SecretReference.mode`.
pub const DEFAULT_MODE: u32 = 0o444;
/// The only template driver.
pub const TEMPLATE_DRIVER: &str = "golang";

/// Marks [`SecretId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretIdKind;

impl Kind for SecretIdKind {
    const NAME: &'static str = "secret";
}

/// The id of a secret or config, through all its versions.
pub type SecretId = Id<SecretIdKind>;

/// Checks a name by Swarm's rule, which also makes it a safe file name.
///
/// # Errors
/// The rule, for people.
pub fn check_name(kind: SecretKind, name: &str) -> Result<(), String> {
    check_safe_name(kind.noun(), name, MAX_NAME)
}

/// The rule of [`check_name`], for any kind of object.
pub(crate) fn check_safe_name(noun: &str, name: &str, max_bytes: usize) -> Result<(), String> {
    let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
    let has_ends = name.starts_with(is_alphanumeric) && name.ends_with(is_alphanumeric);
    if has_ends && name.len() <= max_bytes && name.chars().all(|character| is_alphanumeric(character) || "-_.".contains(character)) {
        return Ok(());
    }
    Err(format!(
        "the name of a {noun} has at most {max_bytes} letters, digits, `-`, `_` and `.`, and starts and ends with a letter or digit"
    ))
}

/// Checks the size of one version.
///
/// # Errors
/// What is wrong, for people.
pub fn check_size(kind: SecretKind, bytes: usize) -> Result<(), String> {
    match bytes {
        0 => Err(format!("the data of the {} is empty", kind.noun())),
        _ if bytes > kind.max_bytes() => Err(format!("a {} has at most {} KiB", kind.noun(), kind.max_bytes() >> 10)),
        _ => Ok(()),
    }
}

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
    /// The id, once a manager has filled it in.
    #[must_use]
    pub fn id(&self) -> Option<SecretId> {
        SecretId::from_slice(&self.secret_id).ok()
    }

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

    /// The same specification with another version of one secret or config.
    #[must_use]
    pub fn with_secret_version(&self, id: SecretId, data_version: u64) -> Self {
        let mut spec = self.clone();
        for used in spec.task.iter_mut().flat_map(|task| &mut task.secrets).filter(|used| used.id() == Some(id)) {
            used.data_version = data_version;
        }
        spec
    }

    /// The same specification with version 0 of every secret and config, for comparisons that ignore their versions.
    #[must_use]
    pub fn without_secret_versions(&self) -> Self {
        let mut spec = self.clone();
        spec.task.iter_mut().flat_map(|task| &mut task.secrets).for_each(|used| used.data_version = 0);
        spec
    }
}

impl v1::Template {
    /// The secrets and configs of its tasks.
    #[must_use]
    pub fn secrets(&self) -> &[v1::SecretReference] {
        self.task.as_ref().map_or(&[], |task| &task.secrets)
    }
}
