//! Pins an image name to a digest, for a service.

use rcon_image::{ImageName, Resolved, Search};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use super::{Images, bad_name};
use crate::transfers;

impl Images {
    /// Finds the digest and the platforms of an image.
    ///
    /// # Errors
    /// When neither its registry nor an image that was built or loaded tells them, or that image may be older than the service's.
    pub async fn resolve(&self, asked: v1::ResolveImageRequest) -> Result<v1::ResolveImageResponse, Failure> {
        if let Some(image) = self.by_id(&asked.image) {
            // Other nodes fetch an image by its manifest, under any name.
            let name = image.references.first().map_or_else(|| format!("{}:latest", image.id.short()), ToString::to_string);
            let reference = format!("{name}@{}", image.pinned_manifest());
            let (platforms, is_local_build) = (vec![image.platform.to_string()], image.digests.is_empty());
            return Ok(v1::ResolveImageResponse { reference, platforms, is_local_build, warnings: Vec::new() });
        }
        let name: ImageName = asked.image.parse().map_err(bad_name)?;
        let search = match asked.search() {
            v1::ImageSearch::Everywhere => Search::Everywhere,
            v1::ImageSearch::Registry => Search::Registry,
            v1::ImageSearch::Nodes => Search::Nodes,
        };
        let credentials = transfers::credentials(asked.credentials);
        let mut resolved = self.transfers.resolve(&name, credentials.as_ref(), search).await.map_err(|error| error.failure())?;
        let (mut reference, mut warnings) = (asked.image, Vec::new());
        if name.digest.is_none() {
            if search == Search::Everywhere {
                warnings = self.tag_warnings(&name, &resolved);
            }
            let current = asked.current.parse::<ImageName>().ok().filter(|old| old.digest.is_some() && old.reference == name.reference);
            self.prefer_index(&name, current.as_ref(), &mut resolved);
            reference = format!("{}@{}", name.reference, resolved.digest);
            if let Some(current) = &current
                && self.transfers.may_precede(&resolved, current, credentials.as_ref()).await
            {
                let why = format!("the cluster's copy `{reference}` may be older than the service's image");
                let failure =
                    Failure { causes: Vec::from_iter(registry_error(&resolved)), ..Failure::new(FailureKind::FailedPrecondition, why) };
                return Err(failure.hint("push, build or load the tag again; to deploy the older image, name its digest"));
            }
        }
        let platforms = resolved.platforms.iter().map(ToString::to_string).collect();
        Ok(v1::ResolveImageResponse { reference, platforms, warnings, is_local_build: resolved.is_local_build() })
    }

    fn tag_warnings(&self, tag: &ImageName, resolved: &Resolved) -> Vec<String> {
        let (name, mut warnings) = (&tag.reference, Vec::new());
        if resolved.is_local_build() {
            let why = registry_error(resolved).unwrap_or_else(|| format!("`{name}` was loaded or imported, so Docker Hub was not asked"));
            warnings.push(format!("{why}; using the cluster's copy"));
        }
        if let Ok(own) = self.engine.images().resolve(&tag.canonical())
            && own.digests.is_empty()
            && own.pinned_manifest() != resolved.digest
        {
            let why = if resolved.is_local_build() { "another node has a newer build" } else { "the registry has that tag" };
            warnings.push(format!("the manager's `{name}` is not used, because {why}; to deploy it, name the image {}", own.id.short()));
        }
        warnings
    }
}

fn registry_error(resolved: &Resolved) -> Option<String> {
    let Failure { message, causes, .. } = resolved.registry_error.as_ref()?.failure();
    Some([vec![message], causes].concat().join(": "))
}
