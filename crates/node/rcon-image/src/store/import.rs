//! An image of a root file system.

use std::{
    fs::File,
    io::{self, BufReader, Read, Seek, Write},
};

use crate::{
    changes,
    compression::{Compression, decompress},
    content::BlobWriter,
    digest::{Digest, ImageId, chain_id},
    documents::{document, spec_error},
    error::ImageError,
    image::{Defaults, configuration, descriptor, manifest, with_docker_fields},
    limits::{COPY_BYTES, UnpackLimits},
    pins::Pins,
    platform::Platform,
    reference::Reference,
    store::{ImageStore, Names, Retention},
    unpack::UnpackReport,
};

/// What to make of an archive.
#[derive(Debug, Clone, Default)]
pub struct ImportRequest {
    /// The name to give; none: the image has only an id.
    pub reference: Option<String>,
    /// Dockerfile instructions: CMD, ENTRYPOINT, ENV, WORKDIR, USER, LABEL, EXPOSE, STOPSIGNAL, VOLUME.
    pub changes: Vec<String>,
    /// A remark for the image's history.
    pub message: String,
    /// The machine that it is for; none: this host's.
    pub platform: Option<Platform>,
    /// How long it stays when nothing needs it.
    pub retention: Retention,
}

/// The outcome of an import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Imported {
    /// The new image.
    pub id: ImageId,
    /// Its name, if one was asked for.
    pub reference: Option<Reference>,
    /// The image that lost the name, if any.
    pub replaced: Option<ImageId>,
}

impl ImageStore {
    /// Makes an image of a root file system as a tar stream (plain, gzip, zstd, bzip2 or xz).
    ///
    /// Nothing is visible of an import that fails. Blocks for as long as the stream takes.
    ///
    /// # Errors
    /// When the request or the archive is bad, or the disk is full.
    pub fn import(&self, request: &ImportRequest, input: &mut dyn Read) -> Result<Imported, ImageError> {
        let reference = request.reference.as_deref().map(str::parse::<Reference>).transpose()?;
        let mut defaults = Defaults::default();
        changes::apply(&mut defaults, &request.changes)?;

        let pins = self.pins();
        let mut blob = self.content.writer()?;
        copy(input, &mut blob)?;
        let blob = self.commit(&pins, blob, None)?;
        let is_stored_as_it_came = self.compression_of(&blob.0)?.has_media_type();
        let made = self.make_image(&pins, blob, &defaults, request);
        let imported = made.and_then(|manifest| {
            let names = Names { references: reference.iter().cloned().collect(), retention: request.retention, ..Names::default() };
            let published = self.publish(&pins, &manifest, names)?;
            Ok(Imported { id: published.image.id, reference, replaced: published.replaced.first().copied() })
        });
        drop(pins);
        if imported.is_err() || !is_stored_as_it_came {
            self.forget_unless_needed(&blob.0);
        }
        imported
    }

    /// Unpacks a blob and writes the documents around it. Returns the manifest's digest.
    fn make_image(
        &self,
        pins: &Pins,
        (blob, bytes): (Digest, u64),
        defaults: &Defaults,
        request: &ImportRequest,
    ) -> Result<Digest, ImageError> {
        let UnpackReport { diff_id, media_type, .. } = self.unpack_unknown(pins, &blob)?;
        let is_portable = self.compression_of(&blob)?.has_media_type();
        let (blob, bytes) = if is_portable { (blob, bytes) } else { self.put_decompressed(pins, &self.content.open_blob(&blob)?)? };
        self.verified_layers().insert((blob, diff_id));
        let created_ms = rcon_clock::now_ms();
        let comment = if request.message.is_empty() { "imported from a root file system" } else { &request.message };
        let mut configuration = configuration(defaults, &diff_id, created_ms, comment);
        if let Some(platform) = &request.platform {
            let variant = Some(platform.variant().to_owned()).filter(|variant| !variant.is_empty());
            configuration.set_os(platform.os().into()).set_architecture(platform.architecture().into()).set_variant(variant);
        }
        let configuration = document(&with_docker_fields(&configuration, defaults))?;
        let id = self.put(pins, &configuration)?;
        let described = |media_type: &str, digest: &Digest, bytes| descriptor(media_type, digest, bytes).map_err(spec_error);
        let config = described("application/vnd.oci.image.config.v1+json", &id, configuration.len() as u64)?;
        let layer = described(&media_type, &blob, bytes)?;
        self.put(pins, &document(&manifest(config, vec![layer]).map_err(spec_error)?)?)
    }

    pub(super) fn compression_of(&self, blob: &Digest) -> Result<Compression, ImageError> {
        Compression::of(&self.content.open_blob(blob)?).map_err(ImageError::io("read", self.content.path(blob)))
    }

    /// Stores a layer decompressed, for a compression that has no media type.
    pub(super) fn put_decompressed(&self, pins: &Pins, mut archive: &File) -> Result<(Digest, u64), ImageError> {
        archive.rewind().map_err(ImageError::Input)?;
        let (_, plain) = decompress(BufReader::new(archive)).map_err(ImageError::Input)?;
        let mut blob = self.content.writer()?;
        // One byte too many has the layer refused when it is unpacked.
        copy(&mut plain.take(UnpackLimits::default().unpacked_bytes + 1), &mut blob)?;
        self.commit(pins, blob, None)
    }

    /// Unpacks the only layer of an image whose digest after decompression nobody knows yet.
    fn unpack_unknown(&self, pins: &Pins, blob: &Digest) -> Result<UnpackReport, ImageError> {
        let unpacked = self.layers.unpack(self.content.open_blob(blob)?, &[])?;
        let report = unpacked.report.clone();
        let chain_id = chain_id(&[report.diff_id])[0];
        self.pin(pins, chain_id);
        self.layers.commit(unpacked, &chain_id)?;
        Ok(report)
    }
}

/// Copies a stream into a blob, and tells the caller's failure from ours.
fn copy(input: &mut dyn Read, blob: &mut BlobWriter<'_>) -> Result<(), ImageError> {
    let mut buffer = vec![0; COPY_BYTES];
    loop {
        let read = match input.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(ImageError::Input(error)),
        };
        blob.write_all(&buffer[..read]).map_err(ImageError::io("write", blob.path()))?;
    }
}
