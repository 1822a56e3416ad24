//! Pinning a service's image to a digest, so that all tasks run the same one.

use clap::Args;
use rcon_compat::text::printable;
use rcon_proto::{services::registry_host, v1};
use rcon_types::FailureKind;

use crate::{
    connect::{Agent, answer},
    credentials,
    output::warnings,
    report::Report,
};

/// How the image is found, by this command and by the nodes.
#[derive(Debug, Args)]
pub struct ImageFlags {
    /// Do not pin the image to its current digest and platforms
    #[arg(long)]
    pub no_resolve_image: bool,
    /// Store your login for the image's registry in the cluster, so that nodes can pull with it
    #[arg(long)]
    pub with_registry_auth: bool,
}

/// An image as a specification names it.
#[derive(Debug)]
pub struct Image {
    pub reference: String,
    pub platforms: Vec<String>,
}

impl Image {
    /// Makes it the image of a service.
    pub fn apply(&self, spec: &mut v1::ServiceSpec) {
        let task = spec.task.get_or_insert_default();
        task.container.get_or_insert_default().image.clone_from(&self.reference);
        task.placement.get_or_insert_default().platforms.clone_from(&self.platforms);
    }
}

impl ImageFlags {
    /// The image with its digest; without one if that is not wanted or cannot be found.
    pub async fn resolve(&self, agent: &Agent, image: &str) -> Result<Image, Report> {
        let unpinned = Image { reference: with_default_tag(image), platforms: Vec::new() };
        if self.no_resolve_image {
            return Ok(unpinned);
        }
        let request = v1::ResolveImageRequest { image: image.to_owned(), credentials: credentials::for_image(image).await? };
        match answer(agent.images().resolve(request)).await {
            Ok(resolved) => {
                if !resolved.warning.is_empty() {
                    warnings(&[printable(&resolved.warning)]);
                }
                Ok(Image { reference: resolved.reference, platforms: resolved.platforms })
            }
            Err(report) if report.kind() == FailureKind::InvalidArgument => Err(report),
            Err(report) => {
                warnings(&[format!(
                    "image {} could not be pinned to a digest, so nodes may run different versions of it\n  caused by: {report}",
                    printable(image)
                )]);
                Ok(unpinned)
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
    fn only_a_bare_name_gets_the_default_tag() {
        assert_eq!(["web", "host:5000/web"].map(with_default_tag), ["web:latest", "host:5000/web:latest"]);
        for image in ["web:1", "web@sha256:ab", "sha256:ab", "0123456789ab"] {
            assert_eq!(with_default_tag(image), image);
        }
    }
}
