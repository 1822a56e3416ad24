//! Names that people give to things, checked once at the edge.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize};
use thiserror::Error;

/// Why a text cannot be a name.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NameError {
    /// Empty, or longer than the kind of name allows.
    #[error("a {what} must have 1 to {max} characters; this one has {len}")]
    Length {
        /// What kind of name it was to be.
        what: &'static str,
        /// The most characters it may have.
        max: usize,
        /// How many it had.
        len: usize,
    },
    /// A character outside the allowed set.
    #[error("invalid {what} `{text}`: it must start with a letter or digit and contain only letters, digits, `_`, `.` and `-`")]
    Characters {
        /// What kind of name it was to be.
        what: &'static str,
        /// The text that was refused.
        text: String,
    },
    /// A name that could not be printed, typed or put into a URL.
    #[error(
        "invalid network name {0:?}: it must not contain `/` or control characters, begin with `container:`, or begin or end with a space"
    )]
    Unusable(String),
}

fn check(what: &'static str, max: usize, text: &str) -> Result<(), NameError> {
    if text.is_empty() || text.len() > max {
        return Err(NameError::Length { what, max, len: text.chars().count() });
    }
    let starts = text.as_bytes()[0].is_ascii_alphanumeric();
    if starts && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-')) {
        Ok(())
    } else {
        Err(NameError::Characters { what, text: text.to_owned() })
    }
}

/// The name of a network. Parsing takes what an overlay may be called, up to 63 characters as in Swarm; [`NetworkName::parse_local`]
/// takes all names that a local network may have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct NetworkName(String);

/// The name of a container. Parsing takes up to 63 characters, a DNS label (RFC 1035 §2.3.4); [`ContainerName::parse_long`] takes
/// all names that a container may have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct ContainerName(String);

/// The name of a node, its host name: up to 253 characters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct NodeName(String);

/// The name of a volume: up to 200 characters, since it names a directory, and needs room before it for what that is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct VolumeName(String);

impl VolumeName {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
impl NetworkName {
    /// Parses the name of a local network: up to 255 bytes of any printable characters but `/`.
    ///
    /// # Errors
    /// When it is longer, or could not be used to refer to the network.
    pub fn parse_local(text: &str) -> Result<Self, NameError> {
        const MAX: usize = 255;
        if text.is_empty() || text.len() > MAX {
            return Err(NameError::Length { what: "network name", max: MAX, len: text.len() });
        }
        let is_path = text.contains('/') || matches!(text, "." | "..");
        if is_path || text.contains(char::is_control) || text.trim() != text || text.starts_with("container:") {
            return Err(NameError::Unusable(text.to_owned()));
        }
        Ok(Self(text.to_owned()))
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
impl ContainerName {
    /// Parses a name of up to 255 characters, which need not fit a DNS label.
    ///
    /// # Errors
    /// When it is longer, or has characters that no name has.
    pub fn parse_long(text: &str) -> Result<Self, NameError> {
        check("container name", 255, text).map(|()| Self(text.to_owned()))
    }

    /// As [`ContainerName::parse_long`], for what a user typed: Docker prints names with a leading `/`, and takes them back so.
    ///
    /// # Errors
    /// The same.
    pub fn parse_typed(text: &str) -> Result<Self, NameError> {
        Self::parse_long(text.strip_prefix('/').unwrap_or(text))
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
impl NodeName {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for NetworkName {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        check("network name", 63, text).map(|()| Self(text.to_owned()))
    }
}
impl FromStr for ContainerName {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        check("container name", 63, text).map(|()| Self(text.to_owned()))
    }
}
impl FromStr for NodeName {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        check("node name", 253, text).map(|()| Self(text.to_owned()))
    }
}

impl FromStr for VolumeName {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        check("volume name", 200, text).map(|()| Self(text.to_owned()))
    }
}

impl fmt::Display for VolumeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
impl fmt::Display for NetworkName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
impl fmt::Display for ContainerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl<'de> Deserialize<'de> for VolumeName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
impl<'de> Deserialize<'de> for NetworkName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse_local(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
impl<'de> Deserialize<'de> for ContainerName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse_long(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
impl<'de> Deserialize<'de> for NodeName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_docker_are_names_here() {
        for text in ["web", "a", "my_app-1.2", "0x", &"n".repeat(63)] {
            assert!(text.parse::<ContainerName>().is_ok(), "{text}");
        }
    }

    #[test]
    fn the_name_of_a_container_may_be_longer_than_a_label() {
        assert!(ContainerName::parse_long(&"n".repeat(255)).is_ok());
        assert_eq!(ContainerName::parse_typed("/web").unwrap().as_str(), "web");
        assert!(ContainerName::parse_long(&"n".repeat(256)).is_err() && ContainerName::parse_long("a/b").is_err());
    }

    #[test]
    fn names_that_would_hurt_are_refused() {
        for text in ["", "-x", ".x", "_x", "a/b", "a b", "a\0", "naïve", "a\n", &"n".repeat(64)] {
            assert!(text.parse::<ContainerName>().is_err(), "{text:?}");
            assert!(text.parse::<NetworkName>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_local_network_may_have_any_name_that_can_refer_to_it() {
        for text in ["_default", "my net", "job@2", "büro", &"n".repeat(255)] {
            let name = NetworkName::parse_local(text).unwrap();
            assert_eq!(serde_json::from_value::<NetworkName>(text.into()).unwrap(), name, "it is read back after a restart");
        }
        for text in ["", " a", "a ", "a/b", "..", "a\n", "a\u{1b}[0m", "container:web", &"n".repeat(256)] {
            assert!(NetworkName::parse_local(text).is_err(), "{text:?}");
        }
    }
}
