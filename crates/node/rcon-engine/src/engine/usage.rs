//! How much room images, containers and volumes take.

use std::{collections::BTreeMap, sync::Arc};

use rcon_image::{Digest, Image};

use crate::{
    engine::{Engine, blocking},
    error::EngineError,
    record::ContainerRecord,
    request::ListFilter,
    root::ContainerRoot,
    volume::{Driver, VolumeInfo, size_of},
};

/// What takes room on this host's disk.
#[derive(Debug, Clone, Default)]
pub struct DiskUsage {
    /// All images.
    pub images: Vec<ImageUsage>,
    /// All containers, with the bytes that each has written itself.
    pub containers: Vec<(ContainerRecord, u64)>,
    /// All volumes, with the bytes of their files; nothing for those whose files are elsewhere.
    pub volumes: Vec<(VolumeInfo, u64)>,
    /// Bytes of all layers, each counted once.
    pub layers_bytes: u64,
}

/// An image and its share.
#[derive(Debug, Clone)]
pub struct ImageUsage {
    /// The image.
    pub image: Arc<Image>,
    /// Bytes of the layers that other images have, too.
    pub shared_bytes: u64,
    /// How many containers are made of it.
    pub containers: usize,
}

impl Engine {
    /// Measures images, containers and perhaps volumes; takes as long as it takes to look at every file.
    ///
    /// # Errors
    /// When the engine is shutting down.
    pub async fn disk_usage(&self, with_volumes: bool) -> Result<DiskUsage, EngineError> {
        let records = self.list(ListFilter::All);
        let roots: Vec<ContainerRoot> = records.iter().map(|record| self.inner.root(record)).collect();
        let volumes = if with_volumes { self.volumes(&[])? } else { Vec::new() };
        let images = self.images();
        blocking(move || {
            let listed = images.list();
            let mut layers: BTreeMap<Digest, (u64, usize)> = BTreeMap::new();
            for chain_id in listed.iter().flat_map(|image| &image.layers) {
                layers.entry(*chain_id).or_insert_with(|| (images.layer_bytes(chain_id), 0)).1 += 1;
            }
            let is_shared = |layer: &&Digest| layers.get(layer).is_some_and(|(_, users)| *users > 1);
            let shared = |image: &Image| -> u64 { image.layers.iter().filter(is_shared).map(|layer| images.layer_bytes(layer)).sum() };
            let images = listed.iter().map(|image| ImageUsage {
                image: image.clone(),
                shared_bytes: shared(image),
                containers: records.iter().filter(|record| record.image_id == image.id).count(),
            });
            let is_here = |volume: &VolumeInfo| Driver::of(&volume.record).is_ok_and(|driver| !driver.mounts());
            let size = |volume: VolumeInfo| {
                let bytes = if is_here(&volume) { size_of(&volume.mountpoint) } else { 0 };
                (volume, bytes)
            };
            Ok(DiskUsage {
                images: images.collect(),
                layers_bytes: layers.values().map(|(bytes, _)| bytes).sum(),
                containers: records.iter().cloned().zip(roots.iter().map(ContainerRoot::size)).collect(),
                volumes: volumes.into_iter().map(size).collect(),
            })
        })
        .await
    }
}
