//! Platforms in a Dockerfile: the predefined variables, and the emulator that `RUN` needs for another architecture.

use rcon_oci::platform::PlatformName;
use rcon_types::Failure;

use crate::{BUILDX, excerpt, invalid};

/// The platforms of a build.
#[derive(Debug)]
pub(crate) struct Platforms {
    pub host: PlatformName,
    pub requested: Option<PlatformName>,
}

impl Platforms {
    /// `requested` is empty for the host's.
    pub fn new(host: &str, requested: &str) -> Result<Self, Failure> {
        let mut host = parse(host, "")?;
        // An image is for every x86-64 machine, whatever the level of the processor that builds it.
        if host.architecture == "amd64" {
            host.variant.clear();
        }
        let requested = (!requested.is_empty()).then(|| parse(requested, &host.architecture)).transpose()?;
        Ok(Self { host, requested })
    }

    pub fn target(&self) -> &PlatformName {
        self.requested.as_ref().unwrap_or(&self.host)
    }

    /// The platform of the built image. The request overrides the base, but keeps its variant if it names the same architecture.
    pub fn of_result(&self, base: PlatformName) -> PlatformName {
        let without_variant = PlatformName { variant: String::new(), ..base.clone() };
        self.requested.clone().filter(|requested| *requested != without_variant).unwrap_or(base)
    }

    /// `BUILDPLATFORM`, `TARGETARCH` and the like.
    pub fn variables(&self) -> impl Iterator<Item = (String, String)> {
        [("BUILD", &self.host), ("TARGET", self.target())].into_iter().flat_map(|(prefix, platform)| {
            let PlatformName { os, architecture, variant } = platform.clone();
            [("PLATFORM", platform.to_string()), ("OS", os), ("OSVERSION", String::new()), ("ARCH", architecture), ("VARIANT", variant)]
                .map(|(name, value)| (format!("{prefix}{name}"), value))
        })
    }
}

pub(crate) fn parse(text: &str, default_architecture: &str) -> Result<PlatformName, Failure> {
    check_single(text)?;
    PlatformName::parse(text, default_architecture)
        .ok_or_else(|| invalid(format!("`{}` is not a platform such as linux/amd64 or linux/arm/v7", excerpt(text))))
}

pub(crate) fn check_single(text: &str) -> Result<(), Failure> {
    if text.contains(',') {
        return Err(invalid("several platforms in one build are not supported")
            .hint(format!("build each under a tag of its own, or use `{BUILDX} --platform PLATFORMS --push`")));
    }
    Ok(())
}

/// OCI's name for the architecture of a platform, or for what `uname -m` prints.
#[must_use]
pub fn architecture(platform: &str) -> Option<String> {
    PlatformName::parse(platform, "").map(|name| name.architecture)
}

/// The name of the `binfmt_misc` handler without which a host cannot run programs of an architecture; none if it needs none.
#[must_use]
pub fn emulator(host: &str, architecture: &str) -> Option<String> {
    let is_native = host == architecture || matches!((host, architecture), ("amd64", "386") | ("arm64", "arm"));
    (!is_native).then(|| format!("qemu-{}", rcon_types::architecture::kernel_name(architecture)))
}
