//! The images of tasks that have a tag and no digest. As in Swarm, each such task asks the registry, and a copy stands in if that fails.

use rcon_image::{ImageError, ImageName, RegistryError};
use rcon_proto::v1;
use rcon_types::Failure;
use tracing::info;

use super::{Images, is_denied};
use crate::transfers;

impl Images {
    /// The tag that the registry must be asked about before a copy is used. None for a digest or an id, and if there is no copy.
    pub async fn tag_to_check(&self, image: &str) -> Option<ImageName> {
        let name = image.parse().ok().filter(|name: &ImageName| name.digest.is_none() && self.by_id(image).is_none())?;
        self.transfers.may_have_outdated_copy(&name).await.then_some(name)
    }

    /// The tag with the digest that its registry has for it now; none if the registry has no such name.
    pub async fn pin_tag(&self, name: &ImageName, credentials: Option<v1::RegistryCredentials>) -> Result<Option<String>, Failure> {
        let credentials = transfers::credentials(credentials);
        let mut digest = self.transfers.current_digest(name, credentials.as_ref()).await;
        if credentials.is_some() && digest.as_ref().is_err_and(|error| is_denied(error)) {
            // An expired login must not block a public image.
            digest = self.transfers.current_digest(name, None).await.or(digest);
        }
        match digest {
            Ok(digest) => Ok(Some(format!("{}@{digest}", name.reference))),
            Err(error) if matches!(*error, ImageError::Pull { source: RegistryError::Missing(_), .. }) => {
                info!(image = %name, "the registry does not have a task's image; looking for a copy");
                Ok(None)
            }
            Err(error) => Err(error.failure()),
        }
    }

    /// Moves a tag to the image that was fetched for it, as a pull of the tag would.
    pub async fn move_tag(&self, tag: &str, pinned: &str) -> Result<(), Failure> {
        let (tag, pinned) = (tag.to_owned(), pinned.to_owned());
        self.ask(move |images| {
            let id = images.resolve(&pinned)?.id;
            if !images.resolve(&tag).is_ok_and(|image| image.id == id) {
                images.tag_for_task(&pinned, &tag)?;
            }
            Ok(())
        })
        .await
    }
}
