//! Requests to registries and web servers that store nothing.

use rcon_compat::image::api::{Distribution, Search};
use rcon_image::ImageName;
use rcon_proto::v1;
use rcon_types::Failure;
use serde_json::Value;

use super::{Images, bad_name};
use crate::{Upload, transfers};

impl Images {
    /// What the registry of an image has under its name.
    pub async fn distribution(&self, image: &str, credentials: Option<v1::RegistryCredentials>) -> Result<Distribution, Failure> {
        let name: ImageName = image.parse().map_err(bad_name)?;
        let found = self.transfers.remote_manifest(&name, transfers::credentials(credentials).as_ref()).await;
        let found = found.map_err(|error| error.failure())?;
        Ok(Distribution {
            media_type: found.media_type,
            digest: found.digest.to_string(),
            size_bytes: found.size_bytes,
            platforms: found.platforms.iter().map(ToString::to_string).collect(),
        })
    }

    /// Searches a registry for repositories.
    pub async fn search(&self, search: &Search, credentials: Option<v1::RegistryCredentials>) -> Result<Value, Failure> {
        let answer = self.transfers.search(&search.host, &search.term, search.limit, transfers::credentials(credentials).as_ref()).await;
        search.results(&answer.map_err(|error| error.failure())?)
    }

    /// Opens the archive at an `http` or `https` URL, for [`Images::import`].
    pub async fn download(&self, url: &str) -> Result<Upload, Failure> {
        self.transfers.download(url).await.map_err(|error| error.failure())
    }
}
