//! What is to be installed.

use crate::Version;

/// The form in which the programs reach a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// A Debian package.
    Deb,
    /// The tarball, which is unpacked in `/`.
    Tarball,
    /// The three programs, of which the host makes one of the two.
    Programs,
}

/// A package, a tarball, or the programs beside `rconctl`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Package {
    /// Its form.
    pub format: Format,
    /// Its version.
    pub version: Version,
    /// As `uname -m` prints it.
    pub architecture: String,
}

impl Package {
    /// The architecture may also have Debian's name.
    #[must_use]
    pub fn new(format: Format, version: &str, architecture: &str) -> Option<Self> {
        let architecture = Some(rcon_types::architecture::kernel_name(architecture)).filter(|name| !name.is_empty())?;
        Some(Self { format, version: Version::parse(version)?, architecture: architecture.to_owned() })
    }

    /// Reads `rcon_VERSION_ARCHITECTURE.deb` or `rcon-VERSION-ARCHITECTURE.tar.gz`.
    #[must_use]
    pub fn of_file_name(name: &str) -> Option<Self> {
        let between = |prefix: &str, suffix: &str| name.strip_prefix(prefix)?.strip_suffix(suffix);
        let (format, (version, architecture)) = match between("rcon_", ".deb") {
            Some(middle) => (Format::Deb, middle.split_once('_')?),
            None => (Format::Tarball, between("rcon-", ".tar.gz")?.rsplit_once('-')?),
        };
        Self::new(format, version, architecture)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_has_the_format_the_version_and_the_architecture() {
        assert_eq!(Package::of_file_name("rcon_0.2.0+7.g1-1_arm64.deb"), Package::new(Format::Deb, "0.2.0+7.g1-1", "aarch64"));
        assert_eq!(Package::of_file_name("rcon-0.2.0-1-x86_64.tar.gz").unwrap().version.to_string(), "0.2.0-1");
        for name in ["rcon.deb", "nginx_1.0_amd64.deb", "rcon-x86_64.tar.gz", "rcon_$(id)_amd64.deb", "rcon_1_.deb"] {
            assert_eq!(Package::of_file_name(name), None, "{name}");
        }
    }
}
