//! An image made of another one and a layer on top: what a container has become.

use std::io::Write;

use crate::{
    changes,
    digest::{Digest, ImageId, chain_id},
    documents::{blobs, diff_ids, document, parse, read_configuration, read_manifest, spec_error},
    error::ImageError,
    image::{Defaults, configuration, descriptor, manifest, with_docker_fields},
    pack::{Compressor, Packing},
    reference::Reference,
    store::{ImageStore, Imported, Names},
};

/// What to make of a container.
#[derive(Debug, Clone)]
pub struct CommitRequest {
    /// The image it was made of.
    pub parent: ImageId,
    /// What containers of the new image do by default.
    pub defaults: Defaults,
    /// Dockerfile instructions on top of that.
    pub changes: Vec<String>,
    /// The name to give; none: the image has only an id.
    pub reference: Option<String>,
    /// Who made it.
    pub author: String,
    /// A remark for the image's history.
    pub message: String,
    /// The command that made the layer, for the history too.
    pub created_by: String,
}

impl ImageStore {
    /// Makes an image of a container's image and a layer, which `pack` writes as a tar stream.
    ///
    /// Nothing is visible of one that fails.
    ///
    /// # Errors
    /// When the parent is gone, the request is bad, `pack` fails, or the disk is full.
    pub fn commit_layer<E: From<ImageError>>(
        &self,
        request: CommitRequest,
        pack: impl FnOnce(&mut dyn Write) -> Result<(), E>,
    ) -> Result<Imported, E> {
        let reference = request.reference.as_deref().map(str::parse::<Reference>).transpose().map_err(ImageError::from)?;
        let mut defaults = request.defaults;
        changes::apply(&mut defaults, &request.changes).map_err(ImageError::from)?;
        let parent = self.resolve(&request.parent.to_string())?;
        let pins = self.pins();
        let below = read_manifest(&self.content, &parent.manifest)?;
        for digest in blobs(&below).into_iter().chain(parent.layers.iter().copied()) {
            self.pin(&pins, digest);
        }

        let mut blob = self.content.writer()?;
        let path = blob.path().to_owned();
        let written = |error| ImageError::io("write", &path)(error);
        let mut layer = Compressor::new(Packing::Gzip, &mut blob).map_err(written)?;
        pack(&mut layer)?;
        layer.finish().map_err(|error| ImageError::io("write", &path)(error))?;
        let (digest, bytes) = self.commit(&pins, blob, None)?;

        let unpacked = self.layers.unpack(self.content.open_blob(&digest)?, &[])?;
        let report = unpacked.report.clone();
        self.verified_layers().insert((digest, report.diff_id));
        let mut next = read_configuration(&self.content, &parent.id)?;
        let mut diffs = diff_ids(&next)?;
        diffs.push(report.diff_id);
        if let Some(chain_id) = chain_id(&diffs).pop() {
            self.pin(&pins, chain_id);
            self.layers.commit(unpacked, &chain_id)?;
        }

        let created_ms = rcon_clock::now_ms();
        let own = configuration(&defaults, &report.diff_id, created_ms, &request.message);
        let mut history = next.history().clone().unwrap_or_default();
        history.extend(own.history().clone().unwrap_or_default());
        if let Some(step) = history.last_mut() {
            step.set_created_by(Some(request.created_by).filter(|command| !command.is_empty()));
        }
        let mut rootfs = next.rootfs().clone();
        rootfs.set_diff_ids(diffs.iter().map(ToString::to_string).collect());
        next.set_created(own.created().clone()).set_config(own.config().clone()).set_history(Some(history)).set_rootfs(rootfs);
        next.set_author(Some(request.author).filter(|author| !author.is_empty()));
        let mut fields = self.with_shell(with_docker_fields(&next, &defaults), &parent.id)?;
        fields["parent"] = parent.id.to_string().into();
        let text = document(&fields)?;
        let id = self.put(&pins, &text)?;
        let described = |media_type: &str, digest, bytes| descriptor(media_type, digest, bytes).map_err(spec_error);
        let mut layers = below.layers().clone();
        layers.push(described(&report.media_type, &digest, bytes)?);
        let config = described("application/vnd.oci.image.config.v1+json", &id, text.len() as u64)?;
        let manifest = self.put(&pins, &document(&manifest(config, layers).map_err(spec_error)?)?)?;
        let names = Names { references: reference.iter().cloned().collect(), ..Names::default() };
        let published = self.publish(&pins, &manifest, names)?;
        Ok(Imported { id: published.image.id, reference, replaced: published.replaced.first().copied() })
    }

    /// A configuration with its parent's `Shell`, a field of Docker's that only builders read.
    fn with_shell(&self, mut next: serde_json::Value, parent: &Digest) -> Result<serde_json::Value, ImageError> {
        let old: serde_json::Value = parse(&self.content.document(parent)?, || format!("configuration {parent}"))?;
        if let Some(shell) = old["config"].get("Shell") {
            next["config"]["Shell"] = shell.clone();
        }
        Ok(next)
    }
}
