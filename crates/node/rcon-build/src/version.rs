//! Buildah's version, and what depends on it.

use std::fmt;

/// The instruction flags that Debian 12's Buildah lacks, with the release that has each.
const FLAGS: [(&str, Version); 5] = [
    ("--network", Version(1, 30)),
    ("--checksum", Version(1, 33)),
    ("--exclude", Version(1, 38)),
    ("--parents", Version(1, 40)),
    ("--link", Version(1, 41)),
];

/// The major and minor version of Buildah.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub u32, pub u32);

impl Version {
    /// The oldest that has all options of [`crate::command`].
    pub const OLDEST: Self = Self(1, 28);
    /// The first that reads here-documents.
    pub(crate) const HERE_DOCUMENTS: Self = Self(1, 33);
    /// The first whose cache is known to notice a change in the source of `RUN --mount=type=bind`.
    pub(crate) const TRACKS_BIND_MOUNTS: Self = Self(1, 43);
    /// The first that is known to take the latest of several cached results of a step, and not the earliest.
    pub const PREFERS_LATEST_STEP: Self = Self(1, 43);

    /// Reads the output of `buildah --version`.
    #[must_use]
    pub fn parse(output: &str) -> Option<Self> {
        let number = output.split_whitespace().skip_while(|word| *word != "version").nth(1)?;
        let mut parts = number.split(['.', '-']).map(str::parse);
        Some(Self(parts.next()?.ok()?, parts.next()?.ok()?))
    }

    /// The remedy for an instruction that has failed, if it has a flag of a later release.
    pub(crate) fn remedy(self, instruction: &str) -> Option<String> {
        let flags = instruction.split_whitespace().skip(1).take_while(|word| word.starts_with("--"));
        let mut known = flags.filter_map(|flag| FLAGS.iter().find(|(name, _)| flag.split('=').next() == Some(*name)));
        known.find(|(_, since)| self < *since).map(|(name, since)| self.upgrade(&format!("`{name}`"), *since))
    }

    pub(crate) fn upgrade(self, feature: &str, since: Self) -> String {
        format!("{feature} needs Buildah {since} or later, and this node has {self}; the setting `builder` of rcond selects another")
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_and_ordered_as_numbers() {
        assert_eq!(Version::parse("buildah version 1.28.2 (image-spec 1.1.0-rc2, runtime-spec 1.0.2-dev)"), Some(Version(1, 28)));
        assert!(Version::parse("buildah version 1.100-dev").unwrap() > Version(1, 43));
        assert_eq!(Version::parse("usage: true"), None);
    }

    #[test]
    fn only_a_flag_of_the_instruction_that_is_too_new_gets_a_remedy() {
        assert!(Version(1, 28).remedy("COPY --chown=1 --link a /").unwrap().starts_with("`--link` needs Buildah 1.41"));
        assert_eq!(Version(1, 43).remedy("COPY --link a /"), None);
        assert_eq!(Version(1, 28).remedy("RUN tar --exclude=x"), None);
    }
}
