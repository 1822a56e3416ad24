//! Images in a cluster whose nodes have several architectures.

use std::collections::BTreeSet;

use futures::future::join_all;
use rcon_image::{Digest, INDEX_IMAGES, ImageName, Platform, Resolved, Search};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use super::{Images, bad_name, needed::pinned};
use crate::transfers;

impl Images {
    /// Fetches images from the nodes that have built them, and joins them in an index.
    pub async fn create_index(&self, asked: v1::CreateIndexRequest) -> Result<v1::CreateIndexResponse, Failure> {
        let invalid =
            || Failure::new(FailureKind::InvalidArgument, format!("an index needs 1 to {INDEX_IMAGES} images of different platforms"));
        if !(1..=INDEX_IMAGES).contains(&asked.images.len()) {
            return Err(invalid());
        }
        let names = asked.images.iter().map(pinned).collect::<Result<Vec<_>, _>>()?;
        let (store, mut platforms, mut protected) = (self.engine.images(), BTreeSet::new(), Vec::new());
        for name in &names {
            self.copies.keep(name).await?;
            let image = store.resolve(&name.canonical()).map_err(|error| error.failure())?;
            protected.push(store.protect(image.id));
            if !platforms.insert(image.platform.clone()) {
                return Err(invalid());
            }
        }
        Ok(v1::CreateIndexResponse { digest: self.ask(move |store| store.create_index(&names)).await?.to_string() })
    }

    /// The platforms on which tasks can get an image; none if that is not known.
    pub async fn find_platforms(&self, asked: v1::FindPlatformsRequest) -> Result<Vec<String>, Failure> {
        if let [only] = &asked.architectures[..] {
            // This keeps a build off the nodes of another architecture that join later. A foreign one is left to an emulator.
            let native = self.transfers.platform_of_build(&asked.image).await.filter(|platform| platform.architecture() == only);
            return Ok(native.iter().map(ToString::to_string).collect());
        }
        if let Some(image) = self.by_id(&asked.image) {
            return Ok(vec![image.platform.to_string()]);
        }
        let name: ImageName = asked.image.parse().map_err(bad_name)?;
        let credentials = transfers::credentials(asked.credentials);
        let Ok(resolved) = self.transfers.resolve(&name, credentials.as_ref(), Search::Everywhere).await else { return Ok(Vec::new()) };
        let mut platforms = BTreeSet::from_iter(resolved.platforms.iter().cloned());
        if resolved.is_local_build() && name.digest.is_none() {
            // Nodes of each architecture may have an image of their own under the tag.
            let others: Vec<Platform> = asked.architectures.iter().take(INDEX_IMAGES).filter_map(|name| name.parse().ok()).collect();
            let searches: Vec<_> = others.iter().map(|platform| self.transfers.is_on_peers(&name, platform)).collect();
            let found = join_all(searches).await;
            platforms.extend(others.into_iter().zip(found).filter_map(|(platform, is_found)| is_found.then_some(platform)));
        }
        Ok(platforms.iter().map(ToString::to_string).collect())
    }

    /// A node's tag names the image of one architecture, and a service needs the index of all that were built with it. That is the
    /// latest whose images are all here. A node without the tag may have got the indexes in any order, and prefers the `current` one.
    pub(super) fn prefer_index(&self, tag: &ImageName, current: Option<&ImageName>, resolved: &mut Resolved) {
        let manifest = resolved.digest;
        if !resolved.is_local_build() || current.is_some_and(|current| current.digest == Some(manifest)) {
            return;
        }
        let (store, pin) = (self.engine.images(), |digest: Digest| ImageName { digest: Some(digest), ..tag.clone() });
        let latest =
            || store.resolve(&pin(manifest).canonical()).ok()?.indexes.iter().rev().copied().map(pin).find(|index| store.has_all_of(index));
        let kept = || current.filter(|current| self.is_in_index(current, manifest)).cloned();
        let has_tag = store.resolve(&tag.canonical()).is_ok();
        if let Some(index) = if has_tag { latest().or_else(kept) } else { kept().or_else(latest) } {
            (resolved.digest, resolved.platforms) = (index.digest.unwrap_or(manifest), store.index_platforms(&index));
        }
    }

    /// Whether `index` is pinned to an index that has the image of a manifest.
    fn is_in_index(&self, index: &ImageName, manifest: Digest) -> bool {
        let image = self.engine.images().resolve(&ImageName { digest: Some(manifest), ..index.clone() }.canonical());
        image.is_ok_and(|image| index.digest.is_some_and(|index| image.indexes.contains(&index)))
    }
}
