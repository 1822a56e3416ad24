//! Images as an archive that others read: an OCI layout, which also has the `manifest.json` of `docker save`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
    sync::Arc,
};

use serde_json::{Value, json};

use crate::{
    digest::Digest,
    documents::{blobs, document, parse_digest, read_manifest},
    error::ImageError,
    image::Image,
    reference::{ImageName, Reference, has_no_tag},
    store::{ImageStore, find, multi_platform::built_images},
};

/// The containerd project's annotation for a whole name; the image specification's has the tag alone.
pub(super) const NAME: &str = "io.containerd.image.name";
/// Image specification, annotations.md.
pub(super) const REF_NAME: &str = "org.opencontainers.image.ref.name";
/// In `index.json`: the digests of the indexes of [`ImageStore::create_index`] that are among the blobs, and of the aliases by
/// which images were named. Other tools ignore them.
pub(super) const BUILT_INDEXES: &str = "rcon.build.indexes";
/// The media type of a manifest that does not say its own.
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// An image with the names that it is saved under.
type Chosen = (Arc<Image>, BTreeSet<Reference>);

impl ImageStore {
    /// Writes images with all that belongs to them as a tar archive. An image named without a tag comes with all its tags; one named by
    /// its id without names. One that was built for several architectures comes with the others, and with their index.
    ///
    /// # Errors
    /// When there is no such image, or the archive cannot be written.
    pub fn save(&self, images: &[String], output: &mut dyn Write) -> Result<(), ImageError> {
        let pins = self.pins();
        let (chosen, built) = self.choose(images)?;
        let mut archive = tar::Builder::new(output);
        let mut written = BTreeSet::new();
        let (mut index, mut manifests) = (Vec::new(), Vec::new());
        for directory in ["blobs/", "blobs/sha256/"] {
            append(&mut archive, directory, 0, &mut io::empty())?;
        }
        for (image, names) in chosen.values() {
            let image = &Image { manifest: self.whole_manifest(&pins, &image.manifest)?, ..(**image).clone() };
            let manifest = read_manifest(&self.content, &image.manifest)?;
            for blob in std::iter::once(image.manifest).chain(blobs(&manifest)) {
                self.pin(&pins, blob);
                if written.insert(blob) {
                    let mut file = self.content.open_blob(&blob)?;
                    append(&mut archive, &blob_path(&blob), self.content.size(&blob)?, &mut file)?;
                }
            }
            let media_type = manifest.media_type().as_ref().map_or(MANIFEST.to_owned(), ToString::to_string);
            index.extend(descriptors(image, names, &media_type, self.content.size(&image.manifest)?));
            let layers = manifest.layers().iter().map(|layer| Ok(blob_path(&parse_digest(layer.digest())?)));
            manifests.push(json!({
                "Config": blob_path(&image.id),
                "RepoTags": names.iter().map(ToString::to_string).collect::<Vec<_>>(),
                "Layers": layers.collect::<Result<Vec<_>, ImageError>>()?,
            }));
        }
        let mut index = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": index});
        for digest in &built {
            // It may list an image under an alias.
            let listed = built_images(&self.content.document(digest)?).into_iter().map(|(manifest, _)| manifest);
            for blob in listed.chain([*digest]).filter(|blob| self.content.contains(blob) && written.insert(*blob)) {
                let bytes = self.content.document(&blob)?;
                append(&mut archive, &blob_path(&blob), bytes.len() as u64, &mut &bytes[..])?;
            }
        }
        if !built.is_empty() {
            index["annotations"] = json!({BUILT_INDEXES: Vec::from_iter(built.iter().map(ToString::to_string)).join(",")});
        }
        let documents =
            [("index.json", index), ("manifest.json", Value::Array(manifests)), ("oci-layout", json!({"imageLayoutVersion": "1.0.0"}))];
        for (name, value) in documents {
            let bytes = document(&value)?;
            append(&mut archive, name, bytes.len() as u64, &mut &bytes[..])?;
        }
        archive.finish().map_err(ImageError::Output)
    }

    /// The images that are meant, by id, and the indexes of their builds, the latest last.
    fn choose(&self, texts: &[String]) -> Result<(BTreeMap<Digest, Chosen>, Vec<Digest>), ImageError> {
        let images = self.images();
        let mut chosen: BTreeMap<Digest, Chosen> = BTreeMap::new();
        for text in texts {
            let named = text.parse::<Reference>().ok().filter(|_| has_no_tag(text));
            let repository = named.as_ref().map(Reference::repository);
            let mut found = false;
            for image in images.values() {
                let names = image.references.iter().filter(|name| Some(name.repository()) == repository);
                for name in names {
                    found = true;
                    chosen.entry(image.id).or_insert_with(|| (image.clone(), BTreeSet::new())).1.insert(name.clone());
                }
            }
            if !found {
                let (image, name) = find(&images, text)?;
                chosen.entry(image.id).or_insert_with(|| (image, BTreeSet::new())).1.extend(name);
            }
        }
        let named = texts.iter().filter_map(|text| text.parse::<ImageName>().ok()?.digest);
        let indexes: BTreeSet<Digest> =
            chosen.values().filter_map(|(image, _)| image.indexes.last().copied()).chain(named.clone()).collect();
        let successors =
            |index: &Digest| chosen.values().filter_map(|(image, _)| image.indexes.iter().rev().position(|own| own == index)).max();
        let mut built: Vec<Digest> = indexes.into_iter().filter(|index| successors(index).is_some()).collect();
        built.sort_by_key(|index| std::cmp::Reverse(successors(index)));
        for image in images.values().filter(|image| image.indexes.iter().any(|index| built.contains(index))) {
            chosen.entry(image.id).or_insert_with(|| (image.clone(), BTreeSet::new()));
        }
        built.extend(
            named.filter(|digest| self.content.contains(digest) && chosen.values().any(|(image, _)| image.aliases.contains(digest))),
        );
        Ok((chosen, built))
    }
}

/// One entry of the index a name, or one without.
fn descriptors(image: &Image, names: &BTreeSet<Reference>, media_type: &str, size: u64) -> Vec<Value> {
    let mut descriptor = json!({
        "mediaType": media_type,
        "digest": image.manifest,
        "size": size,
        "platform": {"os": image.platform.os(), "architecture": image.platform.architecture()},
    });
    if !image.platform.variant().is_empty() {
        descriptor["platform"]["variant"] = image.platform.variant().into();
    }
    if names.is_empty() {
        return vec![descriptor];
    }
    let named = |name: &Reference| {
        let mut descriptor = descriptor.clone();
        descriptor["annotations"] = json!({NAME: name.canonical(), REF_NAME: name.tag()});
        descriptor
    };
    names.iter().map(named).collect()
}

/// Where an OCI layout has a blob.
pub(super) fn blob_path(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

/// Adds a file, or a directory where the name ends with a slash. Without times: the same images make the same archive.
fn append(archive: &mut tar::Builder<&mut dyn Write>, name: &str, size: u64, data: &mut dyn io::Read) -> Result<(), ImageError> {
    let mut header = tar::Header::new_ustar();
    let is_directory = name.ends_with('/');
    header.set_entry_type(if is_directory { tar::EntryType::Directory } else { tar::EntryType::Regular });
    header.set_mode(if is_directory { 0o755 } else { 0o644 });
    header.set_size(size);
    header.set_mtime(0);
    archive.append_data(&mut header, name, data).map_err(ImageError::Output)
}
