//! Pins the images of a stack to digests, and finds the logins for their registries.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, ValueEnum};
use rcon_compose::{Cluster, Diagnostics, Service, Stack};
use rcon_proto::{services::registry_host, v1};
use rcon_types::FailureKind;

use super::apply::{Logins, concurrently};
use crate::{
    connect::Agent,
    report::Report,
    verb::service::image::{Image, ImageFlags, with_default_tag},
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
    pub async fn pin(&self, agent: &Agent, stack: &mut Stack, cluster: &Cluster, diagnostics: &mut Diagnostics) -> Result<(), Report> {
        let flags = &ImageFlags { no_resolve_image: self.resolve_image == Resolve::Never, with_registry_auth: false };
        let is_looked_up = |service: &&Service| self.resolve_image == Resolve::Always || current_image(cluster, service).is_none();
        let names: BTreeSet<String> = stack.services.iter().filter(is_looked_up).map(|service| service.image().to_owned()).collect();
        let lookups = names.iter().map(|name| async move {
            match flags.resolve(agent, name).await {
                Err(failure) if failure.kind() != FailureKind::InvalidArgument => Err(failure),
                outcome => Ok((name.as_str(), outcome)),
            }
        });
        let found: BTreeMap<&str, Result<Image, Report>> = concurrently(lookups).await?.into_iter().collect();
        for service in &mut stack.services {
            let current = current_image(cluster, service);
            let looked_up = found.get(service.image()).filter(|_| self.resolve_image == Resolve::Always || current.is_none());
            let image = match looked_up {
                Some(Ok(image)) if image.reference.contains('@') || current.is_none() => Some(image),
                Some(Err(refusal)) => {
                    diagnostics.errors.insert(service.position_of("--image").refusal(refusal.failure()));
                    None
                }
                _ => current.as_ref(),
            };
            image.into_iter().for_each(|image| apply(image, &mut service.spec));
        }
        Ok(())
    }

    /// Credential helpers are asked once for each registry, and one at a time, since they may prompt.
    pub async fn logins(&self, stack: &Stack) -> Result<Logins, Report> {
        let flags = ImageFlags { no_resolve_image: true, with_registry_auth: self.with_registry_auth };
        let registries: BTreeMap<&str, &str> =
            stack.services.iter().map(|service| (registry_host(service.image()), service.image())).collect();
        let mut logins = Logins::new();
        for (registry, image) in registries {
            logins.extend(flags.login(image).await?.map(|login| (registry.to_owned(), login)));
        }
        Ok(logins)
    }
}

/// The image that the service has, if that is the one that the file names.
fn current_image(cluster: &Cluster, service: &Service) -> Option<Image> {
    let task = cluster.service(&service.spec.name)?.task.as_ref()?;
    let reference = &task.container.as_ref()?.image;
    let is_same =
        reference.strip_prefix(&with_default_tag(service.image())).is_some_and(|digest| digest.is_empty() || digest.starts_with('@'));
    let platforms = task.placement.as_ref().map(|placement| placement.platforms.clone()).unwrap_or_default();
    is_same.then(|| Image { reference: reference.clone(), platforms })
}

/// A `platform` in the file wins over those that the image has.
fn apply(image: &Image, spec: &mut v1::ServiceSpec) {
    let asked = spec.task.as_ref().and_then(|task| task.placement.as_ref()).map(|placement| placement.platforms.clone());
    let platforms = asked.filter(|platforms| !platforms.is_empty()).unwrap_or_else(|| image.platforms.clone());
    Image { reference: image.reference.clone(), platforms }.apply(spec);
}
