//! Additional contexts (`--build-context NAME=SOURCE`). One replaces the image or the stage of its name.

use std::collections::BTreeMap;

use rcon_types::{
    Failure,
    registry::{ImageParts, check_image},
};

use super::remote::{self, GitFlags};
use crate::{
    BUILDX, excerpt,
    graph::{HttpSource, ImageRef, Origin},
    invalid,
    limits::NAMED_CONTEXTS,
};

/// The longest source of a context.
const SOURCE_BYTES: usize = 8 << 10;

/// The additional contexts of a request, with their names.
#[derive(Debug)]
pub(crate) struct NamedContexts(Vec<(String, Origin)>);

impl NamedContexts {
    pub fn parse(contexts: &BTreeMap<String, String>) -> Result<Self, Failure> {
        if contexts.len() > NAMED_CONTEXTS {
            return Err(invalid(format!("a build may have at most {NAMED_CONTEXTS} additional contexts")));
        }
        let mut parsed = Self(Vec::new());
        for (name, source) in contexts {
            let origin = parsed.check_name(name).and_then(|()| parse_source(name, source));
            parsed.0.push((name.clone(), origin.map_err(|failure| failure.during(format!("invalid build context `{}`", excerpt(name))))?));
        }
        Ok(parsed)
    }

    /// Names are compared as those of images: `alpine` is `docker.io/library/alpine:latest`. An image is wanted for `platform`.
    pub fn find(&self, name: &str, platform: &str) -> Option<Origin> {
        let wanted = ImageParts::of(name);
        Some(match &self.0.iter().find(|(known, _)| ImageParts::of(known) == wanted)?.1 {
            Origin::Image(image) => Origin::Image(ImageRef { name: image.name.clone(), platform: platform.to_owned() }),
            other => other.clone(),
        })
    }

    fn check_name(&self, name: &str) -> Result<(), Failure> {
        check_image(name).map_err(invalid)?;
        if ImageParts::of(name) == ImageParts::of("scratch") {
            return Err(invalid("`scratch` cannot be replaced").hint("choose another name"));
        }
        if self.find(name, "").is_some() {
            return Err(invalid("another context has the same name in another spelling"));
        }
        Ok(())
    }
}

/// The repository that is the main context of a build.
///
/// # Errors
/// When the address is malformed, or not that of a Git repository.
pub fn git_context(address: &str) -> Result<Origin, Failure> {
    if address.len() > SOURCE_BYTES || !remote::is_git(address) {
        return Err(invalid("a build context cannot be a URL other than that of a Git repository")
            .hint("end a web address of a repository with `.git`; download and unpack an archive, and name the directory"));
    }
    remote::git(address, GitFlags::default()).map(Origin::Git)
}

/// The files that the name of an image stands for.
pub(super) fn image_origin(name: &str, platform: &str) -> Result<Origin, Failure> {
    if name == "scratch" {
        return Ok(Origin::Empty);
    }
    check_image(name).map_err(|reason| invalid(format!("invalid reference format `{}`: {reason}", excerpt(name))))?;
    Ok(Origin::Image(ImageRef { name: name.to_owned(), platform: platform.to_owned() }))
}

fn parse_source(name: &str, source: &str) -> Result<Origin, Failure> {
    if source.len() > SOURCE_BYTES {
        Err(invalid(format!("its source is longer than {SOURCE_BYTES} bytes")))
    } else if source == "local" {
        Ok(Origin::NamedContext(name.to_owned()))
    } else if let Some(image) = source.strip_prefix("docker-image://") {
        image_origin(image, "")
    } else if remote::is_git(source) {
        remote::git(source, GitFlags::default()).map(Origin::Git)
    } else if remote::is_http(source) {
        Ok(Origin::Http(HttpSource { url: source.to_owned(), file_name: "context".to_owned(), checksum: None }))
    } else {
        Err(invalid("its source is not a directory, `docker-image://IMAGE`, a Git repository or a URL")
            .hint(format!("load an OCI layout with `rconctl image load` and name its image, or use `{BUILDX} --build-context`")))
    }
}
