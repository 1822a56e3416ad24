//! The names of platforms, `OS/ARCHITECTURE[/VARIANT]`, in Go's spelling as the image specification requires.

use std::fmt;

use rcon_types::architecture::oci_name;

/// The values of Go's `GOOS` and `GOARCH`. A platform of one word must be one of them, as in Docker.
const SYSTEMS: &str = "aix android darwin dragonfly freebsd hurd illumos ios js linux nacl netbsd openbsd plan9 solaris windows zos";
const ARCHITECTURES: &str = "386 amd64 amd64p32 arm armbe arm64 arm64be loong64 mips mipsle mips64 mips64le mips64p32 mips64p32le ppc ppc64 \
    ppc64le riscv riscv64 s390 s390x sparc sparc64 wasm";
/// Added to the distance of a 32-bit image on a 64-bit host; more than any difference of levels.
const OTHER_WIDTH: u16 = 256;

/// The canonical name of a platform.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PlatformName {
    /// Such as `linux`.
    pub os: String,
    /// Such as `amd64`.
    pub architecture: String,
    /// Such as `v7`; empty where the architecture needs none.
    pub variant: String,
}

impl PlatformName {
    /// Replaces aliases such as `x86_64`, as containerd's platforms package does.
    #[must_use]
    pub fn new(os: &str, architecture: &str, variant: &str) -> Self {
        let (os, architecture, variant) = (os.to_lowercase(), architecture.to_lowercase(), variant.to_lowercase());
        let (architecture, variant) = match (oci_name(&architecture), variant.as_str()) {
            (name @ "amd64", "v1") | (name @ "arm64", "8" | "v8") | (name @ "386", _) => (name, ""),
            ("arm", "") if ["armel", "armv6l"].contains(&architecture.as_str()) => ("arm", "v6"),
            ("arm", "") if architecture.starts_with("armv5") => ("arm", "v5"),
            ("arm", "" | "7") => ("arm", "v7"),
            ("arm", "6") => ("arm", "v6"),
            ("arm", "5") => ("arm", "v5"),
            other => other,
        };
        Self { os, architecture: architecture.to_owned(), variant: variant.to_owned() }
    }

    /// Reads `linux/arm64`, `linux/arm/v7`, or a known system or architecture alone.
    #[must_use]
    pub fn parse(text: &str, default_architecture: &str) -> Option<Self> {
        let parts: Vec<&str> = text.split('/').collect();
        if parts.iter().any(|part| part.is_empty() || !part.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'))) {
            return None;
        }
        let is_in = |list: &str, word: &str| list.split(' ').any(|known| known.eq_ignore_ascii_case(word));
        match parts[..] {
            [os] if is_in(SYSTEMS, os) => Some(Self::new(os, default_architecture, "")),
            [word] => Some(Self::new("linux", word, "")).filter(|name| is_in(ARCHITECTURES, &name.architecture)),
            [os, architecture] => Some(Self::new(os, architecture, "")),
            [os, architecture, variant] => Some(Self::new(os, architecture, variant)),
            _ => None,
        }
    }

    /// How far an image for `self` is from the best for `wanted`; none where it cannot run there.
    #[must_use]
    pub fn distance(&self, wanted: &Self) -> Option<u16> {
        if self.os != wanted.os {
            return None;
        }
        let level = |variant: &str| u16::from(variant.strip_prefix('v').and_then(|digits| digits.parse::<u8>().ok()).unwrap_or(0));
        match (wanted.architecture.as_str(), self.architecture.as_str()) {
            // A processor runs the images of lower variants.
            (ours, theirs) if ours == theirs => level(&wanted.variant).checked_sub(level(&self.variant)),
            ("amd64", "386") => Some(OTHER_WIDTH),
            ("arm64", "arm") => Some(OTHER_WIDTH + 8_u16.checked_sub(level(&self.variant))?),
            _ => None,
        }
    }

    /// Whether `wanted` names an image for `self`: it has the same architecture, and no variant or one that can run the image.
    /// `linux/amd64` does not name `linux/386`, although it can run it.
    #[must_use]
    pub fn is_named_by(&self, wanted: &Self) -> bool {
        (&self.os, &self.architecture) == (&wanted.os, &wanted.architecture)
            && (wanted.variant.is_empty() || self.distance(wanted).is_some())
    }
}

impl fmt::Display for PlatformName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        if self.variant.is_empty() { Ok(()) } else { write!(f, "/{}", self.variant) }
    }
}
