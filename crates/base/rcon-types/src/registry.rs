//! The parts of an image's name, `[HOST[:PORT]/]PATH[:TAG][@DIGEST]`, and their grammar, by Docker's rules.

/// The registry of a name without a host.
pub const DOCKER_HUB: &str = "docker.io";
/// Most bytes of a `HOST/PATH:TAG`.
pub const REFERENCE_BYTES: usize = 255;
/// Longest tag (OCI distribution specification: `[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}`).
const TAG_BYTES: usize = 128;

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
    /// Splits a name, without validating it.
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

/// Adds `:latest` to a name without a tag or digest. An image id stays as it is.
#[must_use]
pub fn with_default_tag(image: &str) -> String {
    let is_id = image.len() >= 12 && image.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_tagged = image.rsplit('/').next().is_some_and(|last| last.contains(':'));
    if is_id || is_tagged { image.to_owned() } else { format!("{image}:latest") }
}

/// Checks the name of an image. An image id has the form of a name too.
///
/// # Errors
/// Says which part is invalid.
pub fn check_image(image: &str) -> Result<(), &'static str> {
    let ImageParts { host, repository, tag, digest } = ImageParts::of(image);
    let is_sha256 = |hex: &str| hex.len() == 64 && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let library = if host == DOCKER_HUB && !repository.contains('/') { "library/" } else { "" };
    // A node stores the name in full, and with the default tag if it has a digest.
    let stored_bytes = format!("{host}/{library}{repository}:").len() + tag.len().max("latest".len());
    let rules = [
        (is_host(host), "its registry is not HOST or HOST:PORT"),
        (repository.split('/').all(is_path_component), "its name must be lower-case letters and digits, separated by `.`, `_`, `-` or `/`"),
        (!tag.is_empty(), "its tag is empty; name one, or remove the colon"),
        (is_tag(tag), "its tag must be at most 128 letters, digits, `_`, `.` and `-`, and not start with `.` or `-`"),
        (
            digest.is_none_or(|digest| digest.strip_prefix("sha256:").is_some_and(is_sha256)),
            "its digest must be `sha256:` and 64 hex digits",
        ),
        (stored_bytes <= REFERENCE_BYTES, "it has more than 255 bytes with its registry and tag"),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, reason)| Err(reason))
}

/// Whether a text is a registry's `HOST[:PORT]`.
#[must_use]
pub fn is_host(text: &str) -> bool {
    let (name, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, rest)) => {
            let known = address.parse::<std::net::Ipv6Addr>().is_ok();
            return known && (rest.is_empty() || rest.strip_prefix(':').is_some_and(is_port));
        }
        None => text.split_once(':').map_or((text, None), |(name, port)| (name, Some(port))),
    };
    port.is_none_or(is_port)
        && name.split('.').all(|label| {
            !label.is_empty()
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        })
}

fn is_port(text: &str) -> bool {
    !text.is_empty() && text.len() <= 5 && text.bytes().all(|b| b.is_ascii_digit())
}

/// `[a-z0-9]+(([.]|_|__|-+)[a-z0-9]+)*`
#[must_use]
pub fn is_path_component(text: &str) -> bool {
    let word = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let bytes = text.as_bytes();
    if !bytes.first().copied().is_some_and(word) || !bytes.last().copied().is_some_and(word) {
        return false;
    }
    bytes.split(|b| word(*b)).filter(|gap| !gap.is_empty()).all(|gap| matches!(gap, b"." | b"_" | b"__") || gap.iter().all(|b| *b == b'-'))
}

/// Whether a text is a valid tag.
#[must_use]
pub fn is_tag(text: &str) -> bool {
    text.len() <= TAG_BYTES
        && text.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric() || b == b'_')
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_id_is_a_valid_image() {
        for id in ["0123abcd".to_owned(), "a".repeat(64), format!("sha256:{}", "a".repeat(64))] {
            assert_eq!(check_image(&id), Ok(()), "{id}");
        }
    }

    #[test]
    fn only_a_bare_name_gets_the_default_tag() {
        assert_eq!(["web", "host:5000/web"].map(with_default_tag), ["web:latest", "host:5000/web:latest"]);
        for image in ["web:1", "web@sha256:ab", "sha256:ab", "0123456789ab"] {
            assert_eq!(with_default_tag(image), image);
        }
    }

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
