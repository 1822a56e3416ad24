//! Pinning a service's image to a digest, so that all tasks run the same one.

use clap::Args;
use rcon_compat::image::kept;
use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::{
    Failure, FailureKind,
    registry::{ImageParts, registry_host},
};

use crate::{
    connect::{Agent, answer},
    credentials,
    output::warnings,
    report::Report,
};

/// How the image is found, by this command and by the nodes.
#[derive(Debug, Args)]
pub struct ImageFlags {
    /// Do not pin the image to its current digest
    #[arg(long)]
    pub no_resolve_image: bool,
    /// Store your login for the image's registry in the cluster, so that nodes can pull with it
    #[arg(long)]
    pub with_registry_auth: bool,
}

/// An image as a specification names it.
#[derive(Debug, Clone, Default)]
pub struct Image {
    pub reference: String,
    pub platforms: Vec<String>,
    /// Whether its registry could say what the tag means.
    pub lookup: v1::TagLookup,
    /// It is a copy in the cluster that was never pulled or pushed.
    pub is_local_build: bool,
    /// Why the registry's answer is missing, and what stands in.
    pub warning: Option<String>,
    /// The first part of `warning`.
    pub lookup_error: Option<String>,
    /// Why this is the image that the service has, and not what has the tag.
    pub kept_reason: Option<String>,
    /// A warning that the update passes over a build.
    pub unused_build: Option<String>,
}

impl Image {
    /// Whether an update from `current` to this image may leave the service on an outdated build of the tag: the registry has not said
    /// what the tag means, and nobody has loaded another build.
    pub fn may_be_outdated(&self, current: &str) -> bool {
        let (new, old) = (ImageParts::of(&self.reference), ImageParts::of(current));
        let is_unchanged = new.digest == old.digest && (new.digest.is_some() || new.has_tag_of(&old));
        match self.lookup {
            v1::TagLookup::Settled => false,
            v1::TagLookup::Denied => is_unchanged,
            v1::TagLookup::Failed => is_unchanged || (new.has_tag_of(&old) && !self.is_local_build),
        }
    }

    /// Why the registry's answer is missing, without what stands in.
    pub fn registry_error(&self) -> &str {
        self.lookup_error.as_deref().unwrap_or_default()
    }

    /// Copies it to the managers if no registry has it. Call this before a service is written with it, and not in a dry run.
    ///
    /// It fails if the image is gone. Too few copies are a warning: the service can run from those that exist, and the managers keep trying.
    pub async fn replicate(&self, agent: &Agent) -> Result<(), Report> {
        if !self.is_pinned_build() {
            return Ok(());
        }
        let warning = match answer(agent.images().replicate(v1::PinnedImage { image: self.reference.clone() })).await {
            Ok(replicated) => replicated.warning,
            Err(report) => format!("image {} was not copied to the managers: {}", self.reference, report.summary()),
        };
        if !warning.is_empty() {
            self.require_copy(agent, "nothing was changed").await?;
            warnings(&[printable(&warning)]);
        }
        Ok(())
    }

    /// Fails if it is a build that no node has any more. Prunes spare it only once a service is written with it.
    pub async fn require_copy(&self, agent: &Agent, consequence: &str) -> Result<(), Report> {
        if !self.is_pinned_build() {
            return Ok(());
        }
        match Box::pin(answer(agent.images().keep_copy(v1::PinnedImage { image: self.reference.clone() }))).await {
            Err(report) if report.kind() == FailureKind::NotFound => {
                let message = format!("no node has image `{}` any more; {consequence}", printable(&self.reference));
                let hint = "a prune has removed it, or its node is down; build or load it again, and repeat the command";
                Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into())
            }
            // After any other failure, another node may still have it.
            _ => Ok(()),
        }
    }

    fn is_pinned_build(&self) -> bool {
        self.is_local_build && self.reference.contains('@')
    }

    /// Makes it the image of a service.
    pub fn apply(&self, spec: &mut v1::ServiceSpec) {
        let task = spec.task.get_or_insert_default();
        task.container.get_or_insert_default().image.clone_from(&self.reference);
        task.placement.get_or_insert_default().platforms.clone_from(&self.platforms);
    }
}

impl ImageFlags {
    /// The image with its digest; without one if that is not wanted or cannot be found. Prints its warning, and copies an image
    /// that no registry has to the managers.
    pub async fn resolve(&self, agent: &Agent, image: &str) -> Result<Image, Report> {
        let found = self.look_up(agent, image).await?;
        warnings(found.warning.as_slice());
        found.replicate(agent).await?;
        Ok(found)
    }

    /// The same for a service that runs `current`. Fails if the update might not deploy what the tag means now.
    pub async fn resolve_update(&self, agent: &Agent, image: &str, current: &str) -> Result<Image, Report> {
        let found = self.look_up_for(agent, image, current).await?;
        warnings(found.unused_build.as_slice());
        if let Some(reason) = &found.kept_reason {
            let kind = if found.lookup == v1::TagLookup::Settled { FailureKind::FailedPrecondition } else { FailureKind::Unavailable };
            let failure = Failure::new(kind, reason.clone()).during("the service was not updated");
            return Err(failure.hint("push or build the tag again; or name a digest, as NAME@sha256:…").into());
        }
        if found.may_be_outdated(current) {
            let failure = Failure::new(FailureKind::Unavailable, found.registry_error())
                .during(format!("the service was not updated, because the registry did not say what `{image}` means now"))
                .hint("try again when the registry answers, with `rconctl login` if it denies access; or name a digest, as NAME@sha256:…");
            return Err(failure.into());
        }
        warnings(found.warning.as_slice());
        found.replicate(agent).await?;
        Ok(found)
    }

    /// As [`ImageFlags::resolve`], and leaves the warning to the caller.
    pub async fn look_up(&self, agent: &Agent, image: &str) -> Result<Image, Report> {
        self.look_up_for(agent, image, "").await
    }

    /// Warns if a forced update of a service that runs `current` may not run what the image's tag means now.
    pub async fn warn_if_kept(&self, agent: &Agent, current: &str) {
        let lookup = async {
            let tag = kept::tag_of(current).filter(|_| !self.no_resolve_image)?;
            let credentials = credentials::for_image(tag).await.ok()?;
            let request = v1::ResolveImageRequest { image: tag.to_owned(), credentials, current: current.to_owned() };
            answer(agent.images().resolve(request)).await.ok()
        };
        let found = tokio::time::timeout(kept::LOOKUP, Box::pin(lookup)).await.ok().flatten();
        warnings(kept::not_asked(current, found.as_ref()).as_deref().map(printable).as_slice());
    }

    /// As [`ImageFlags::look_up`], for a service that runs `current`.
    pub async fn look_up_for(&self, agent: &Agent, image: &str, current: &str) -> Result<Image, Report> {
        let unpinned = Image { reference: with_default_tag(image), ..Image::default() };
        if self.no_resolve_image {
            return Ok(Image { platforms: Box::pin(unpinned_platforms(agent, image)).await.unwrap_or_default(), ..unpinned });
        }
        let request = v1::ResolveImageRequest {
            image: image.to_owned(),
            credentials: credentials::for_image(image).await?,
            current: current.to_owned(),
        };
        match answer(agent.images().resolve(request)).await {
            Ok(resolved) => Ok(Image {
                lookup: resolved.lookup(),
                is_local_build: resolved.is_local_build,
                warning: (!resolved.warning.is_empty()).then(|| printable(&resolved.warning)),
                lookup_error: resolved.registry_error.as_deref().map(printable),
                kept_reason: resolved.kept_reason.as_deref().map(printable),
                unused_build: resolved.unused_build.as_deref().map(printable),
                reference: resolved.reference,
                platforms: resolved.platforms,
            }),
            Err(report) if report.kind() == FailureKind::InvalidArgument => Err(report),
            Err(report) => {
                let (name, cause) = (printable(image), printable(report.summary()));
                let error = format!("image {name} could not be pinned to a digest: {cause}");
                let warning = format!("{error}; nodes may run different versions of it");
                let lookup = if image.contains('@') { v1::TagLookup::Settled } else { v1::TagLookup::Failed };
                Ok(Image { lookup, warning: Some(warning), lookup_error: Some(error), ..unpinned })
            }
        }
    }

    /// The login to send with a service that runs `image`.
    pub async fn login(&self, image: &str) -> Result<Option<v1::RegistryLogin>, Report> {
        if !self.with_registry_auth {
            return Ok(None);
        }
        let host = registry_host(image);
        let found = credentials::find(host).await?;
        if found.is_none() {
            warnings(&[format!(
                "--with-registry-auth: there is no login for {0}; run `rconctl login {0}` if it needs one",
                printable(host)
            )]);
        }
        Ok(found.map(|found| v1::RegistryLogin { host: host.to_owned(), user: found.user, secret: found.secret, ..Default::default() }))
    }
}

/// The platforms of an image that is not pinned. The registry is asked only in a cluster of several architectures.
async fn unpinned_platforms(agent: &Agent, image: &str) -> Option<Vec<String>> {
    let cluster = answer(agent.control().get_cluster(v1::GetClusterRequest { stale: true })).await.ok()?;
    let architectures = Some(cluster.architectures).filter(|architectures| !architectures.is_empty())?;
    let credentials = if architectures.len() > 1 { credentials::for_image(image).await.ok().flatten() } else { None };
    let request = v1::FindPlatformsRequest { image: image.to_owned(), credentials, architectures };
    Some(answer(agent.images().find_platforms(request)).await.ok()?.platforms)
}

/// Adds `:latest` to a name without a tag or digest. An image id stays as it is.
pub fn with_default_tag(image: &str) -> String {
    let is_id = image.len() >= 12 && image.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_tagged = image.rsplit('/').next().is_some_and(|last| last.contains(':'));
    if is_id || is_tagged { image.to_owned() } else { format!("{image}:latest") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_that_the_registry_has_not_confirmed_needs_another_tag_or_a_loaded_build() {
        use v1::TagLookup::{Denied, Failed, Settled};
        for (current, found, lookup, is_local_build, is_refused) in [
            ("web:1@sha256:a", "web:1@sha256:a", Settled, false, false),
            ("web:1@sha256:a", "web:1@sha256:a", Failed, false, true),
            ("web:1@sha256:a", "web:1@sha256:a", Failed, true, true),
            ("web:1@sha256:a", "web:2@sha256:a", Failed, false, true),
            ("web:1@sha256:a", "web:1@sha256:b", Failed, false, true),
            ("docker.io/library/web:1@sha256:a", "web:1", Failed, false, true),
            ("web:1@sha256:a", "web:1@sha256:b", Failed, true, false),
            ("web:1@sha256:a", "web:2@sha256:b", Failed, false, false),
            ("web:1", "web:2", Failed, false, false),
            ("web:1@sha256:a", "web:1", Denied, false, false),
            ("web:1", "web:1", Denied, false, true),
        ] {
            let image = Image { reference: found.to_owned(), lookup, is_local_build, ..Image::default() };
            assert_eq!(image.may_be_outdated(current), is_refused, "{current} to {image:?}");
        }
    }

    #[test]
    fn only_a_bare_name_gets_the_default_tag() {
        assert_eq!(["web", "host:5000/web"].map(with_default_tag), ["web:latest", "host:5000/web:latest"]);
        for image in ["web:1", "web@sha256:ab", "sha256:ab", "0123456789ab"] {
            assert_eq!(with_default_tag(image), image);
        }
    }
}
