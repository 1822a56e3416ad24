//! What a command sends so that the managers can pin a service's image, and its nodes can pull it.

use clap::Args;
use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::registry::registry_host;
pub use rcon_types::registry::with_default_tag;

use crate::{credentials, output::warnings, report::Report};

/// How the image is found, by the managers and by the nodes.
#[derive(Debug, Args)]
pub struct ImageFlags {
    /// Do not pin the image to its current digest
    #[arg(long)]
    pub no_resolve_image: bool,
    /// Store your login for the image's registry in the cluster, so that nodes can pull with it
    #[arg(long)]
    pub with_registry_auth: bool,
}

impl ImageFlags {
    /// How the managers pin an image that the command names.
    pub fn source(&self) -> v1::ImageSource {
        let resolution = if self.no_resolve_image { v1::ImageResolution::Verbatim } else { v1::ImageResolution::Always };
        v1::ImageSource { resolution: resolution.into(), ..Default::default() }
    }

    /// The login to store with a service that runs `image`.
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
        Ok(found.map(|found| login_for(image, found)))
    }

    /// The login that only serves the lookup of `image`. With `--with-registry-auth`, the stored one does.
    pub async fn lookup_login(&self, image: &str) -> Result<Option<v1::RegistryLogin>, Report> {
        if self.no_resolve_image || self.with_registry_auth { Ok(None) } else { lookup_login(image).await }
    }
}

/// The user's login for the registry of an image. A credential helper that fails gives none.
pub async fn lookup_login(image: &str) -> Result<Option<v1::RegistryLogin>, Report> {
    Ok(credentials::for_image(image).await?.map(|found| login_for(image, found)))
}

fn login_for(image: &str, found: v1::RegistryCredentials) -> v1::RegistryLogin {
    v1::RegistryLogin { host: registry_host(image).to_owned(), user: found.user, secret: found.secret, ..Default::default() }
}
