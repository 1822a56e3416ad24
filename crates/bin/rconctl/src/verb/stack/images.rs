//! Pins the images of a stack to digests, and finds the logins for their registries.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, ValueEnum};
use rcon_compat::image::kept;
use rcon_compose::{Cluster, Diagnostics, Service, Stack};
use rcon_oci::platform::PlatformName;
use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::{
    FailureKind,
    registry::{ImageParts, registry_host},
};

use super::{
    apply::{Logins, concurrently},
    builds::Builds,
};
use crate::{
    connect::Agent,
    output::warnings,
    report::Report,
    verb::service::{
        image::{Image, ImageFlags},
        image_volumes,
    },
};

/// How images are found, by this command and by the nodes.
#[derive(Debug, Args)]
pub struct ImageOptions {
    /// When to look up the digest and the platforms of an image
    #[arg(long, value_name = "WHEN", default_value = "always")]
    resolve_image: Resolve,
    /// Store your logins for the images' registries in the cluster, so that nodes can pull with them
    #[arg(long)]
    with_registry_auth: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Resolve {
    /// On every deploy
    Always,
    /// When the image in the file differs from the service's
    Changed,
    /// Never
    Never,
}

impl ImageOptions {
    /// Gives each service its image. One that gets no new digest keeps the one it has, so a registry that is down replaces no task.
    /// Returns the images that were given.
    pub async fn pin(
        &self,
        agent: &Agent,
        services: Vec<&mut Service>,
        cluster: &Cluster,
        diagnostics: &mut Diagnostics,
    ) -> Result<Vec<Image>, Report> {
        let flags = &ImageFlags { no_resolve_image: self.resolve_image == Resolve::Never, with_registry_auth: false };
        let is_looked_up = |service: &&Service| self.resolve_image == Resolve::Always || current_image(cluster, service).is_none();
        let key = |service: &Service| (service.image().to_owned(), current_image(cluster, service).unwrap_or_default().reference);
        let keys: BTreeSet<(String, String)> = services.iter().map(|service| &**service).filter(is_looked_up).map(key).collect();
        let lookups = keys.iter().map(|key| async move {
            let (name, current) = key;
            match flags.look_up_for(agent, name, current).await {
                Err(failure) if failure.kind() != FailureKind::InvalidArgument => Err(failure),
                outcome => Ok((key.clone(), outcome)),
            }
        });
        let found: BTreeMap<(String, String), Result<Image, Report>> = concurrently(lookups).await?.into_iter().collect();
        let (mut notes, mut images) = (BTreeSet::new(), Vec::new());
        for service in services {
            let current = current_image(cluster, service);
            let looked_up = found.get(&key(service)).filter(|_| self.resolve_image == Resolve::Always || current.is_none());
            notes.extend(looked_up.and_then(|found| found.as_ref().ok()?.unused_build.clone()));
            notes.extend(looked_up.and_then(|found| missing_platform(found.as_ref().ok()?, &service.spec)));
            let image = match (looked_up, current) {
                (Some(Err(refusal)), _) => {
                    diagnostics.errors.insert(service.position_of_field(v1::ServiceField::Image).refusal(refusal.failure()));
                    continue;
                }
                (Some(Ok(found)), Some(current)) if !replaces(found, &current) => {
                    if let Some(reason) = &found.kept_reason {
                        notes.insert(kept::not_replaced(&service.spec.name, reason));
                    } else if found.warning.is_some() {
                        notes.insert(format!("{}; service {} keeps the image that it has", found.registry_error(), service.spec.name));
                    }
                    current
                }
                (Some(Ok(found)), _) => found.clone(),
                (None, Some(current)) => current,
                (None, None) => continue,
            };
            notes.extend(image.warning.clone());
            apply(&image, &mut service.spec);
            images.push(image);
        }
        warnings(&Vec::from_iter(notes));
        Ok(images)
    }

    /// Warns of images whose `VOLUME` would hold data outside the named volumes.
    pub async fn check_volumes(&self, agent: &Agent, stack: &Stack) {
        let specs: Vec<&v1::ServiceSpec> = stack.services.iter().map(|service| &service.spec).collect();
        image_volumes::warn(agent, &specs, self.resolve_image == Resolve::Never).await;
    }

    /// Credential helpers are asked once for each registry, and one at a time, since they may prompt.
    pub async fn logins(&self, stack: &Stack, builds: &Builds) -> Result<Logins, Report> {
        let flags = ImageFlags { no_resolve_image: true, with_registry_auth: self.with_registry_auth };
        let pulled = stack.services.iter().map(Service::image).filter(|image| !builds.makes(image));
        let registries: BTreeMap<&str, &str> = pulled.map(|image| (registry_host(image), image)).collect();
        let mut logins = Logins::new();
        for (registry, image) in registries {
            logins.extend(flags.login(image).await?.map(|login| (registry.to_owned(), login)));
        }
        Ok(logins)
    }
}

/// Copies those of the images that no registry has to the managers, each once.
pub async fn replicate(agent: &Agent, images: &[Image]) -> Result<(), Report> {
    for image in distinct(images) {
        image.replicate(agent).await?;
    }
    Ok(())
}

/// Fails if one of those has been removed since.
pub async fn require_copies(agent: &Agent, images: &[Image], consequence: &str) -> Result<(), Report> {
    for image in distinct(images) {
        image.require_copy(agent, consequence).await?;
    }
    Ok(())
}

fn distinct(images: &[Image]) -> Vec<&Image> {
    images.iter().map(|image| (image.reference.as_str(), image)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Gives a service the result of its build. Until there is one, as in a dry run, it keeps the image that it has.
pub fn pin_built(service: &mut Service, builds: &Builds, cluster: &Cluster) {
    if let Some(image) = builds.result(service.image()).or_else(|| current_image(cluster, service)) {
        apply(&image, &mut service.spec);
    }
}

/// The image that the service has, if that is the one that the file names.
fn current_image(cluster: &Cluster, service: &Service) -> Option<Image> {
    let task = cluster.service(&service.spec.name)?.task.as_ref()?;
    let reference = &task.container.as_ref()?.image;
    let (wanted, has) = (ImageParts::of(service.image()), ImageParts::of(reference));
    let is_same = wanted.has_tag_of(&has) && (wanted.digest.is_none() || wanted.digest == has.digest);
    let platforms = task.placement.as_ref().map(|placement| placement.platforms.clone()).unwrap_or_default();
    is_same.then(|| Image { reference: reference.clone(), platforms, ..Image::default() })
}

/// Whether what was found for a tag replaces the image that a service has under that tag.
fn replaces(found: &Image, current: &Image) -> bool {
    let adds_nothing = found.reference == current.reference && found.platforms.is_empty();
    found.reference.contains('@') && !adds_nothing && !found.may_be_outdated(&current.reference)
}

/// A warning if the `platform` in the file can run none of those that the image is known to have.
fn missing_platform(image: &Image, spec: &v1::ServiceSpec) -> Option<String> {
    let wanted = spec.task.as_ref()?.placement.as_ref()?.platforms.first()?;
    let runs = |image: PlatformName| {
        // Placement compares no variants. Naming the 64-bit platform is how a 32-bit image gets scheduled on such nodes.
        let any_variant = PlatformName { variant: String::new(), ..image };
        PlatformName::parse(wanted, &any_variant.architecture).is_some_and(|wanted| any_variant.distance(&wanted).is_some())
    };
    if image.platforms.is_empty() || image.platforms.iter().filter_map(|platform| PlatformName::parse(platform, "")).any(runs) {
        return None;
    }
    let (name, available) = (&spec.name, image.platforms.join(", "));
    Some(printable(&format!(
        "service {name} has `platform: {wanted}`, but its image is only for {available}; correct `platform`, or build the image for it"
    )))
}

/// A `platform` in the file wins over those that the image has.
fn apply(image: &Image, spec: &mut v1::ServiceSpec) {
    let asked = spec.task.as_ref().and_then(|task| task.placement.as_ref()).map(|placement| placement.platforms.clone());
    let platforms = asked.filter(|platforms| !platforms.is_empty()).unwrap_or_else(|| image.platforms.clone());
    Image { reference: image.reference.clone(), platforms, ..Image::default() }.apply(spec);
}
