//! Where images of one kind live: `[HOST[:PORT]/]PATH`, normalised as Docker's names are.

use std::{fmt, str::FromStr};

use rcon_types::registry::{DOCKER_HUB, is_host, is_path_component, split_host};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::reference::ReferenceError;

/// The host that a name without one means.
pub(crate) const DEFAULT_HOST: &str = DOCKER_HUB;
const OFFICIAL: &str = "library";

/// A host and a path on it, e.g. `docker.io/library/busybox`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Repository {
    host: String,
    path: String,
}

impl Repository {
    /// The registry's host, with its port where the name has one.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The path on that host.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The whole name, e.g. `docker.io/library/busybox`.
    #[must_use]
    pub fn canonical(&self) -> String {
        format!("{}/{}", self.host, self.path)
    }
}

/// The name as people write it: without the default host and `library/`.
impl fmt::Display for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host != DEFAULT_HOST {
            return write!(f, "{}/{}", self.host, self.path);
        }
        f.write_str(self.path.strip_prefix("library/").filter(|rest| !rest.contains('/')).unwrap_or(&self.path))
    }
}

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.canonical())
    }
}

impl FromStr for Repository {
    type Err = ReferenceError;

    fn from_str(text: &str) -> Result<Self, ReferenceError> {
        let refuse = |part| ReferenceError::Part { text: text.to_owned(), part };
        let (host, path) = split_host(text);
        if !is_host(host) {
            return Err(refuse("host"));
        }
        let path = if host == DEFAULT_HOST && !path.contains('/') { format!("{OFFICIAL}/{path}") } else { path.to_owned() };
        if !path.split('/').all(is_path_component) {
            return Err(refuse("path"));
        }
        Ok(Self { host: host.to_owned(), path })
    }
}

impl Serialize for Repository {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.canonical())
    }
}

impl<'de> Deserialize<'de> for Repository {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
