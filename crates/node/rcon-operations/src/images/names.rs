//! The names of images: parsing them, and the tags and digests that this host has in a repository.

use rcon_compat::image::api::Name;
use rcon_image::{ImageName, RepositoryDigest, has_no_tag};
use rcon_types::Failure;

use super::{Images, bad_name};

impl Images {
    /// Validates and normalises `NAME[:TAG][@DIGEST]`.
    pub fn parse_name(text: &str) -> Result<Name, Failure> {
        let ImageName { reference, digest } = text.parse().map_err(bad_name)?;
        let repository = reference.repository();
        Ok(Name {
            repository: repository.to_string(),
            host: repository.host().to_owned(),
            path: repository.path().to_owned(),
            tag: (digest.is_none() && !has_no_tag(text)).then(|| reference.tag().to_owned()),
            digest: digest.map(|digest| digest.to_string()),
        })
    }

    /// The tags that this host's images have in the repository of `name`, sorted.
    pub async fn local_tags(&self, name: &Name) -> Result<Vec<String>, Failure> {
        let images = self.ask(|images| Ok(images.list())).await?;
        let references = images.iter().flat_map(|image| &image.references);
        let own = references.filter(|reference| reference.repository().to_string() == name.repository);
        let mut tags: Vec<String> = own.map(|reference| reference.tag().to_owned()).collect();
        tags.sort();
        Ok(tags)
    }

    /// Takes the name `REPOSITORY@DIGEST` from the image that has it. The image stays.
    pub async fn forget_digest(&self, name: &str) -> Result<(), Failure> {
        let digest: RepositoryDigest = name.parse().map_err(bad_name)?;
        self.ask(move |images| images.forget_digest(&digest)).await
    }
}
