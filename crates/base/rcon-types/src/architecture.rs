//! The names of processor architectures. OCI uses Go's, and `uname -m` prints the kernel's.

/// OCI's names, each with its aliases. The first of those is the kernel's name, which QEMU uses too.
const NAMES: [(&str, &[&str]); 7] = [
    ("amd64", &["x86_64", "x86-64"]),
    ("arm64", &["aarch64"]),
    ("386", &["i386", "i486", "i586", "i686", "x86"]),
    ("arm", &["arm", "armv5l", "armv5tel", "armv6l", "armv7l", "armv8l", "armhf", "armel"]),
    ("loong64", &["loongarch64"]),
    ("mips64le", &["mips64el"]),
    // Rust's name has no byte order.
    ("ppc64le", &["ppc64le", "ppc64el", "powerpc64"]),
];

/// OCI's name of an architecture. An unknown name stays as it is.
#[must_use]
pub fn oci_name(name: &str) -> &str {
    NAMES.iter().find(|(_, aliases)| aliases.iter().any(|alias| alias.eq_ignore_ascii_case(name))).map_or(name, |&(oci, _)| oci)
}

/// The kernel's name of an architecture. An unknown name stays as it is.
#[must_use]
pub fn kernel_name(name: &str) -> &str {
    NAMES.iter().find(|(oci, _)| *oci == oci_name(name)).map_or(name, |&(_, aliases)| aliases[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_has_one_name_of_either_kind() {
        assert_eq!(["X86_64", "amd64", "armv7l", "ppc64el", "s390x"].map(oci_name), ["amd64", "amd64", "arm", "ppc64le", "s390x"]);
        assert_eq!(["amd64", "aarch64", "arm", "ppc64el", "s390x"].map(kernel_name), ["x86_64", "aarch64", "arm", "ppc64le", "s390x"]);
    }
}
