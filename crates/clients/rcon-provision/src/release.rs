//! The packages of a published release, as its list of checksums names them.

use crate::Package;

/// One package of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseFile {
    /// Has only letters, digits and `._+~-`, so it is one component of a path.
    pub name: String,
    /// In lowercase hexadecimal.
    pub sha256: String,
    /// What the name says.
    pub package: Package,
}

impl ReleaseFile {
    /// Reads the output of `sha256sum`, and skips the lines that are not about a package.
    #[must_use]
    pub fn list(checksums: &str) -> Vec<Self> {
        checksums.lines().filter_map(Self::parse).collect()
    }

    fn parse(line: &str) -> Option<Self> {
        let (sha256, rest) = line.split_once(' ')?;
        let name = rest.strip_prefix([' ', '*'])?.trim_start_matches("./");
        let is_digest = sha256.len() == 64 && sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "._+~-".contains(c));
        let package = Package::of_file_name(name).filter(|_| is_digest && is_plain)?;
        Some(Self { name: name.to_owned(), sha256: sha256.to_ascii_lowercase(), package })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_lists_only_packages_with_a_digest_and_a_plain_name() {
        let names =
            [" rcon_1+2.g3_arm64.deb", "*./rcon-1-x86_64.tar.gz", " rconctl-1-linux-x86_64.tar.gz", " rcon_1_/../a.deb", " rcon_1_?.deb"];
        let text = names.map(|name| format!("{} {name}\r\n", "A".repeat(64))).concat() + "abc  rcon_1_amd64.deb\n<html>";
        let files = ReleaseFile::list(&text);
        assert_eq!(files.iter().map(|file| file.name.as_str()).collect::<Vec<_>>(), ["rcon_1+2.g3_arm64.deb", "rcon-1-x86_64.tar.gz"]);
        assert_eq!(files[0].sha256, "a".repeat(64));
    }
}
