//! The parts of an image's name, `[HOST[:PORT]/]PATH[:TAG][@DIGEST]`, by Docker's rules. Nothing is validated here.

/// The registry of a name without a host.
pub const DOCKER_HUB: &str = "docker.io";

/// An image's name in parts that are equal however the name is spelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageParts<'name> {
    /// The registry's `HOST[:PORT]`.
    pub host: &'name str,
    /// The repository at that registry, without Docker Hub's `library/`.
    pub repository: &'name str,
    /// `latest` if the name has no tag.
    pub tag: &'name str,
    /// What follows the `@`.
    pub digest: Option<&'name str>,
}

impl<'name> ImageParts<'name> {
    /// Splits a name.
    #[must_use]
    pub fn of(image: &'name str) -> Self {
        let (host, rest) = split_host(image);
        let (rest, digest) = rest.split_once('@').map_or((rest, None), |(rest, digest)| (rest, Some(digest)));
        let (path, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        let official = path.strip_prefix("library/").filter(|name| host == DOCKER_HUB && !name.contains('/'));
        Self { host, repository: official.unwrap_or(path), tag, digest }
    }

    /// Whether both name the same tag of the same repository, whatever their digests are.
    #[must_use]
    pub fn has_tag_of(&self, other: &Self) -> bool {
        (self.host, self.repository, self.tag) == (other.host, other.repository, other.tag)
    }
}

/// Splits a name into its registry and the rest. The first component is a host if it has a dot, a colon or an upper-case letter, or is
/// `localhost`.
#[must_use]
pub fn split_host(name: &str) -> (&str, &str) {
    match name.split_once('/') {
        Some(("index.docker.io", rest)) => (DOCKER_HUB, rest),
        Some((first, rest)) if first.contains(['.', ':']) || first == "localhost" || first.bytes().any(|b| b.is_ascii_uppercase()) => {
            (first, rest)
        }
        _ => (DOCKER_HUB, name),
    }
}

/// The registry of an image's name.
#[must_use]
pub fn registry_host(image: &str) -> &str {
    split_host(image).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_of_a_name_is_dockers() {
        for (image, host) in [
            ("busybox", "docker.io"),
            ("team/web:1", "docker.io"),
            ("index.docker.io/team/web", "docker.io"),
            ("localhost/web", "localhost"),
            ("Registry/web", "Registry"),
            ("registry.lan:5000/a/b@sha256:0", "registry.lan:5000"),
        ] {
            assert_eq!(registry_host(image), host);
        }
    }

    #[test]
    fn spellings_of_one_name_have_the_same_parts() {
        for image in ["web:latest", "library/web", "docker.io/library/web:latest", "index.docker.io/web"] {
            assert_eq!(ImageParts::of(image), ImageParts::of("web"));
        }
        let parts = ImageParts::of("r.lan:5000/library/web:1@sha256:0");
        assert_eq!(parts, ImageParts { host: "r.lan:5000", repository: "library/web", tag: "1", digest: Some("sha256:0") });
        assert!(parts.has_tag_of(&ImageParts::of("r.lan:5000/library/web:1")));
        assert!(!parts.has_tag_of(&ImageParts::of("r.lan:5000/library/web")));
    }
}
