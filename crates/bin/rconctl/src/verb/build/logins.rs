//! The logins that a build gets for its base images.

use std::collections::{BTreeMap, BTreeSet};

use rcon_build::{Planned, Planner, syntax};
use rcon_proto::v1;
use rcon_types::registry::registry_host;

use crate::{credentials, report::Report};

/// The platform of the node is not known here, and a registry is not named after it.
const ANY_PLATFORM: &str = "linux/amd64";

/// The user's logins for the registries that the Dockerfile names. If that is inside an archive, all logins, as Docker's client sends them.
pub async fn for_build(head: &v1::BuildHead) -> Result<BTreeMap<String, v1::RegistryCredentials>, Report> {
    let registries = match &head.dockerfile_text {
        Some(text) => named_registries(text, head),
        None => credentials::registries()?,
    };
    let mut logins = BTreeMap::new();
    for registry in registries {
        let login = credentials::for_registry(&registry).await?;
        logins.extend(login.map(|login| (registry, login)));
    }
    Ok(logins)
}

fn named_registries(dockerfile: &[u8], head: &v1::BuildHead) -> BTreeSet<String> {
    named_images(dockerfile, head).iter().map(|image| registry_host(image).to_owned()).collect()
}

/// The images that a build reads. None for a malformed Dockerfile, which the daemon refuses.
pub fn named_images(dockerfile: &[u8], head: &v1::BuildHead) -> BTreeSet<String> {
    let planned = || Planner::new(&syntax::decode(dockerfile).ok()?, head, ANY_PLATFORM).ok()?.plan().ok();
    let Some(Planned::Needs(images)) = planned() else { return BTreeSet::new() };
    images.iter().map(|needed| needed.image.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_registries_of_the_stages_that_are_built_get_a_login() {
        let dockerfile = b"ARG HOST=default.lan\nFROM unused.lan/a\nFROM $HOST/b AS tools\nFROM busybox\nCOPY --from=tools /a /a\n";
        let head = v1::BuildHead { build_args: [("HOST".to_owned(), "given.lan:5000".to_owned())].into(), ..Default::default() };
        assert_eq!(Vec::from_iter(named_registries(dockerfile, &head)), ["docker.io", "given.lan:5000"]);
        assert!(named_registries(b"not a Dockerfile", &head).is_empty());
    }
}
