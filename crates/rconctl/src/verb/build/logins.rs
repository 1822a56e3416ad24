//! The logins that a build gets for its base images.

use std::collections::BTreeMap;

use rcon_proto::v1;

use crate::{credentials, report::Report};

/// The user's logins, by registry.
pub async fn for_build(_head: &v1::BuildHead) -> Result<BTreeMap<String, v1::RegistryCredentials>, Report> {
    let mut logins = BTreeMap::new();
    for registry in credentials::registries()? {
        let login = credentials::for_registry(&registry).await?;
        logins.extend(login.map(|login| (registry, login)));
    }
    Ok(logins)
}
