//! What the Docker Engine API shows of a container beyond its view.

use std::collections::BTreeMap;

use rcon_compat::container::api::Size;
use rcon_proto::{Bytes, v1};
use rcon_types::Failure;

use super::Containers;
use crate::streams;

impl Containers {
    /// The contents of a running container's accounting files, by name.
    pub async fn counters(&self, container: &str) -> Result<BTreeMap<&'static str, String>, Failure> {
        Ok(self.engine.counters(self.target(container)?).await?)
    }

    /// [`Containers::inspect`] after a start that is under way.
    pub async fn inspect_after_start(&self, container: &str) -> Result<v1::ContainerView, Failure> {
        Ok(self.view(self.engine.inspect_after_start(self.target(container)?).await?))
    }

    /// Measures a container's files.
    pub async fn size(&self, container: &str) -> Result<Size, Failure> {
        let (written_bytes, image_bytes) = self.engine.size(self.target(container)?).await?;
        Ok(Size { written_bytes, image_bytes })
    }

    /// Sets the size of a running container's terminal.
    pub async fn resize(&self, container: &str, size: v1::WindowSize) -> Result<(), Failure> {
        Ok(self.engine.resize(self.target(container)?, streams::window(size)).await?)
    }

    /// Refuses a `USER[:GROUP]` that a running container does not have.
    pub async fn check_user(&self, container: &str, user: &str) -> Result<(), Failure> {
        Ok(self.engine.check_user(self.target(container)?, user).await?)
    }

    /// The id and the default command of the image that a name refers to now.
    pub fn resolve_image(&self, name: &str) -> Option<(String, Vec<String>)> {
        self.engine.images().resolve(name).ok().map(|image| (image.id.to_string(), image.defaults.command.clone()))
    }

    /// The paths that an image declares as volumes; `None` if this host does not have it.
    pub fn image_volumes(&self, image: &str) -> Option<Vec<String>> {
        self.engine.images().resolve(image).ok().map(|image| image.defaults.volumes.clone())
    }

    /// Gives a stopped container an endpoint without addresses for each network of this host that it joins when it starts.
    pub fn add_inactive_endpoints(&self, view: &mut v1::ContainerView) {
        if !view.endpoints.is_empty() {
            return;
        }
        let networks = view.networks.iter().filter_map(|requested| self.networking.locals.find(&requested.network));
        view.endpoints.extend(networks.map(|network| v1::EndpointView {
            network: network.name.to_string(),
            network_id: Bytes::copy_from_slice(&network.id.to_bytes()),
            ..Default::default()
        }));
    }

    /// Records an event of a container, if it still exists.
    pub fn record_event(&self, container: &str, action: &str, attributes: &[(&str, &str)]) {
        let Ok(record) = self.target(container).and_then(|id| Ok(self.engine.inspect(id)?)) else { return };
        let own = [("image", record.image.as_str()), ("name", record.name.as_str())];
        let attributes = own.iter().chain(attributes).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        self.events.tell("container", action, record.id.to_string(), record.labels.clone().into_iter().chain(attributes));
    }
}
