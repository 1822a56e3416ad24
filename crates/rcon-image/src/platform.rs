//! What machine an image is for: `OS/ARCHITECTURE[/VARIANT]`, with Go's names as the image specification wants them.

use std::{fmt, str::FromStr};

use oci_spec::image::{Descriptor, ImageConfiguration};
use thiserror::Error;

/// A text that is no platform.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("`{0}` is not a platform such as linux/amd64 or linux/arm/v7")]
pub struct ParsePlatformError(String);

/// A machine that an image is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Platform {
    os: String,
    architecture: String,
    /// Empty where the architecture needs none.
    variant: String,
}

impl Platform {
    /// That of this host.
    #[must_use]
    pub fn host() -> Self {
        Self::normal("linux", std::env::consts::ARCH, "")
    }

    /// `linux`.
    #[must_use]
    pub fn os(&self) -> &str {
        &self.os
    }

    /// `amd64`, `arm64` and so on.
    #[must_use]
    pub fn architecture(&self) -> &str {
        &self.architecture
    }

    /// `v7`; empty where there is none.
    #[must_use]
    pub fn variant(&self) -> &str {
        &self.variant
    }

    /// The names that the world uses for one thing are one here (containerd's platforms package has the same table).
    fn normal(os: &str, architecture: &str, variant: &str) -> Self {
        let (os, architecture, variant) = (os.to_lowercase(), architecture.to_lowercase(), variant.to_lowercase());
        let (architecture, variant) = match (architecture.as_str(), variant.as_str()) {
            ("x86_64" | "x86-64" | "amd64", "" | "v1") => ("amd64", ""),
            ("x86_64" | "x86-64", variant) => ("amd64", variant),
            ("i386" | "i486" | "i586" | "i686" | "x86", _) => ("386", ""),
            ("aarch64" | "arm64", "" | "8" | "v8") => ("arm64", ""),
            ("aarch64", variant) => ("arm64", variant),
            ("armhf", _) | ("arm", "" | "7") => ("arm", "v7"),
            ("armel", _) | ("arm", "6") => ("arm", "v6"),
            ("arm", "5") => ("arm", "v5"),
            ("powerpc64", _) => ("ppc64le", ""),
            other => other,
        };
        Self { os, architecture: architecture.to_owned(), variant: variant.to_owned() }
    }

    /// What an image's configuration says that it is for.
    pub(crate) fn of_configuration(configuration: &ImageConfiguration) -> Self {
        let variant = configuration.variant().as_deref().unwrap_or("");
        Self::normal(&configuration.os().to_string(), &configuration.architecture().to_string(), variant)
    }

    /// The platforms that an index has images for, without the attestations' `unknown/unknown`.
    pub(crate) fn of_index(manifests: &[Descriptor]) -> Vec<Self> {
        let named = manifests.iter().filter_map(|manifest| manifest.platform().as_ref());
        let normal = named.map(|found| {
            Self::normal(&found.os().to_string(), &found.architecture().to_string(), found.variant().as_deref().unwrap_or(""))
        });
        let distinct: std::collections::BTreeSet<Self> = normal.filter(|platform| platform.os != "unknown").collect();
        distinct.into_iter().collect()
    }

    /// Whether an image for `self` is what somebody who asks for `wanted` means.
    #[must_use]
    pub fn fits(&self, wanted: &Self) -> bool {
        self.distance(wanted).is_some()
    }

    /// How far an image for `self` is from the best for `wanted`; none where it cannot run there.
    fn distance(&self, wanted: &Self) -> Option<u8> {
        if (&self.os, &self.architecture) != (&wanted.os, &wanted.architecture) {
            return None;
        }
        let level = |variant: &str| variant.strip_prefix('v').and_then(|digits| digits.parse::<u8>().ok()).unwrap_or(0);
        // A machine runs what was made for its elders.
        level(&wanted.variant).checked_sub(level(&self.variant))
    }

    /// The entry of an index for this platform.
    pub(crate) fn choose<'index>(&self, manifests: &'index [Descriptor]) -> Option<&'index Descriptor> {
        let distance = |manifest: &Descriptor| {
            let found = manifest.platform().as_ref()?;
            let found = Self::normal(&found.os().to_string(), &found.architecture().to_string(), found.variant().as_deref().unwrap_or(""));
            found.distance(self)
        };
        let best = manifests.iter().filter_map(|manifest| Some((distance(manifest)?, manifest))).min_by_key(|(distance, _)| *distance);
        match best {
            Some((_, manifest)) => Some(manifest),
            // Without platforms there is nothing to choose by; an index of one is that one.
            None => manifests.first().filter(|only| manifests.len() == 1 && only.platform().is_none()),
        }
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        if self.variant.is_empty() { Ok(()) } else { write!(f, "/{}", self.variant) }
    }
}

impl FromStr for Platform {
    type Err = ParsePlatformError;

    /// `linux/arm64`, `linux/arm/v7`, or the architecture alone.
    fn from_str(text: &str) -> Result<Self, ParsePlatformError> {
        let parts: Vec<&str> = text.split('/').collect();
        if parts.iter().any(|part| part.is_empty() || !part.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'))) {
            return Err(ParsePlatformError(text.chars().take(64).collect()));
        }
        match parts[..] {
            ["linux"] => Ok(Self::host()),
            [architecture] => Ok(Self::normal("linux", architecture, "")),
            [os, architecture] => Ok(Self::normal(os, architecture, "")),
            [os, architecture, variant] => Ok(Self::normal(os, architecture, variant)),
            _ => Err(ParsePlatformError(text.chars().take(64).collect())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn platform(text: &str) -> Platform {
        text.parse().unwrap()
    }

    #[test]
    fn the_names_of_the_world_are_one_here() {
        for (text, shown) in [
            ("x86_64", "linux/amd64"),
            ("linux/aarch64", "linux/arm64"),
            ("linux/arm64/v8", "linux/arm64"),
            ("armhf", "linux/arm/v7"),
            ("linux/arm/v6", "linux/arm/v6"),
            ("Linux/AMD64", "linux/amd64"),
        ] {
            assert_eq!(platform(text).to_string(), shown);
        }
        for text in ["", "/", "linux/", "a/b/c/d", "linux/a b"] {
            assert!(text.parse::<Platform>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_machine_takes_the_best_of_an_index_and_nothing_that_it_cannot_run() {
        let index: Vec<Descriptor> = serde_json::from_value(serde_json::json!([
            {"mediaType": "m", "digest": format!("sha256:{}", "1".repeat(64)), "size": 1, "platform": {"os": "unknown", "architecture": "unknown"}},
            {"mediaType": "m", "digest": format!("sha256:{}", "2".repeat(64)), "size": 2, "platform": {"os": "linux", "architecture": "arm", "variant": "v5"}},
            {"mediaType": "m", "digest": format!("sha256:{}", "3".repeat(64)), "size": 3, "platform": {"os": "linux", "architecture": "arm", "variant": "v6"}},
            {"mediaType": "m", "digest": format!("sha256:{}", "4".repeat(64)), "size": 4, "platform": {"os": "linux", "architecture": "amd64"}},
        ]))
        .unwrap();
        let chosen = |text: &str| platform(text).choose(&index).map(Descriptor::size);
        assert_eq!((chosen("amd64"), chosen("armhf"), chosen("arm/v5"), chosen("linux/arm/v5")), (Some(4), Some(3), None, Some(2)));
        assert_eq!(chosen("arm64"), None);
    }
}
