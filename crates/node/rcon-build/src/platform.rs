//! Platforms in a Dockerfile: the predefined variables, and the emulator that `RUN` needs for another architecture.

/// `BUILDPLATFORM`, `TARGETARCH` and the like, for platforms of the form `OS/ARCHITECTURE[/VARIANT]`.
pub(crate) fn variables(host: &str, target: &str) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (prefix, platform) in [("BUILD", host), ("TARGET", target)] {
        let values = std::iter::once(platform).chain(platform.split('/')).chain(std::iter::repeat(""));
        let names = ["PLATFORM", "OS", "ARCH", "VARIANT"].iter().map(|name| format!("{prefix}{name}"));
        variables.extend(names.zip(values.map(str::to_owned)));
    }
    variables
}

/// The name of the `binfmt_misc` handler without which a host cannot run programs of an architecture; none if it needs none.
#[must_use]
pub fn emulator(host: &str, architecture: &str) -> Option<String> {
    let name = match (host, architecture) {
        _ if host == architecture => return None,
        ("amd64", "386") | ("arm64", "arm") => return None,
        (_, "amd64") => "x86_64",
        (_, "386") => "i386",
        (_, "arm64") => "aarch64",
        (_, "loong64") => "loongarch64",
        (_, "mips64le") => "mips64el",
        (_, other) => other,
    };
    Some(format!("qemu-{name}"))
}
