//! Images from an archive of `save`, of `docker save` in any of its ages, or of a tool that writes an OCI layout.
//!
//! The archive is unpacked like a layer, by the same locked-in child, into a directory that nobody else sees. What is in there becomes
//! blobs without being copied.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, Read, Write},
    os::fd::OwnedFd,
    path::Path,
    thread,
};

use oci_spec::image::{Descriptor, ImageIndex};
use rcon_types::{go_json, text::decode_lossy};
use rustix::fs::{FileType, Mode, OFlags, ResolveFlags, fstat, open, openat2};
use serde::Deserialize;

use crate::{
    compression::Compression,
    digest::{Digest, ImageId},
    documents::{diff_ids, document, parse_digest, read_configuration, read_manifest, spec_error},
    error::ImageError,
    image::{descriptor, manifest},
    index_walk::IndexWalk,
    layers::Unpacked,
    limits::{BUILT_INDEX_BYTES, COPY_BYTES, DOCUMENT_BYTES, IMAGES_AN_ARCHIVE},
    pins::Pins,
    platform::{Platform, is_attestation},
    reference::Reference,
    store::{
        ImageStore, Names,
        multi_platform::built_images,
        save::{BUILT_INDEXES, NAME, REF_NAME, blob_path},
    },
};

/// An image that an archive brought.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded {
    /// The image.
    pub id: ImageId,
    /// The names that the archive gives it.
    pub references: Vec<Reference>,
}

/// What a load does with images of other platforms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherPlatforms {
    /// They are loaded, as when the user has named no platform.
    Load,
    /// They are left out, and their tags keep their present images.
    Skip,
}

/// An entry of `manifest.json`, as `docker save` writes it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerImage {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    #[serde(default)]
    layers: Vec<String>,
}

/// An archive that is being taken in.
struct Loading<'store> {
    store: &'store ImageStore,
    pins: Pins,
    archive: Layout,
    platform: &'store Platform,
    others: OtherPlatforms,
    /// The platforms of the images in nested indexes, for the error if no image is left.
    offered: BTreeSet<String>,
    /// Images so far: by id, the manifest and the names.
    found: BTreeMap<ImageId, (Digest, BTreeSet<Reference>)>,
    /// Layers of `manifest.json` so far, by diff id.
    layers: BTreeMap<Digest, Descriptor>,
    /// The documents that [`BUILT_INDEXES`] names.
    built_indexes: Vec<Vec<u8>>,
    /// The manifest under which they list each image.
    aliases: BTreeMap<ImageId, Digest>,
}

impl ImageStore {
    /// Brings the images of an archive (plain, gzip, zstd, bzip2 or xz). Of an image for several machines, the one for `platform` is taken.
    ///
    /// An image of an OCI layout keeps its manifest. One that only `manifest.json` lists gets the blobs that this host has for its layers,
    /// however the archive compresses them.
    ///
    /// # Errors
    /// When the archive is bad or has no images, or the disk is full; no image is kept then that was not there.
    pub fn load(&self, input: &mut dyn Read, platform: &Platform) -> Result<Vec<Loaded>, ImageError> {
        self.load_with(input, platform, OtherPlatforms::Load)
    }

    /// [`ImageStore::load`], with a choice of what happens to images of other platforms.
    ///
    /// # Errors
    /// Also when all images of the archive are skipped.
    pub fn load_with(&self, input: &mut dyn Read, platform: &Platform, others: OtherPlatforms) -> Result<Vec<Loaded>, ImageError> {
        let unpacked = self.unpack_stream(input)?;
        let archive = Layout::open(&unpacked.root())?;
        let mut loading = Loading {
            store: self,
            pins: self.pins(),
            archive,
            platform,
            others,
            offered: BTreeSet::new(),
            found: BTreeMap::new(),
            layers: BTreeMap::new(),
            built_indexes: Vec::new(),
            aliases: BTreeMap::new(),
        };
        loading.take_all()?;
        if others == OtherPlatforms::Skip {
            loading.skip_other_platforms()?;
        }
        // All layers first: an image whose neighbour is bad is not taken either.
        for (manifest, _) in loading.found.values() {
            self.unpack_layers(&loading.pins, manifest)?;
            self.whole_manifest(&loading.pins, manifest)?;
        }
        let mut loaded = Vec::new();
        for (id, (manifest, references)) in loading.found {
            let references: Vec<_> = references.into_iter().collect();
            let alias = loading.aliases.remove(&id).filter(|alias| *alias != manifest);
            self.publish(&loading.pins, &manifest, Names { references: references.clone(), alias, ..Names::default() })?;
            loaded.push(Loaded { id, references });
        }
        loading.built_indexes.iter().try_for_each(|document| self.add_index(document).map(drop))?;
        Ok(loaded)
    }

    /// Unpacks a stream as it comes. A stream that breaks off has no end, whatever the archive looks like up to there.
    fn unpack_stream(&self, input: &mut dyn Read) -> Result<Unpacked, ImageError> {
        let (reader, mut writer) = io::pipe().map_err(ImageError::io("make", "a pipe"))?;
        thread::scope(|scope| {
            let unpacking = scope.spawn(move || self.layers.unpack(File::from(OwnedFd::from(reader)), &[]));
            let mut buffer = vec![0; COPY_BYTES];
            let fed = loop {
                match input.read(&mut buffer) {
                    Ok(0) => break Ok(()),
                    // Whoever reads no more has its reason, which is told below.
                    Ok(read) if writer.write_all(&buffer[..read]).is_err() => break Ok(()),
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => break Err(ImageError::Input(error)),
                }
            };
            drop(writer);
            let unpacked = unpacking.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            fed.and(unpacked)
        })
    }
}

impl Loading<'_> {
    /// Takes the blobs of all images that the archive names, in whichever way.
    fn take_all(&mut self) -> Result<(), ImageError> {
        if let Some(index) = self.archive.document("index.json")? {
            let index: ImageIndex = parse_listing(&index, "index.json")?;
            let (entries, platform) = (limited(index.manifests())?, self.platform);
            let built = self.take_built_indexes(&index)?;
            let is_built = |entry: &Descriptor| parse_digest(entry.digest()).is_ok_and(|digest| built.contains(&digest));
            entries
                .iter()
                .filter(|entry| is_built(entry) || is_wanted(entry, entries, platform))
                .try_for_each(|entry| self.take_oci(entry))?;
        }
        if let Some(images) = self.archive.document("manifest.json")? {
            let images: Vec<DockerImage> = parse_listing(&images, "manifest.json")?;
            limited(&images)?.iter().try_for_each(|image| self.take_docker(image))?;
        }
        if self.found.is_empty() && self.offered.is_empty() {
            return Err(ImageError::Archive("it has neither an index.json nor a manifest.json that names images".into()));
        }
        Ok(())
    }

    /// Drops the images of other platforms. Fails if none is left.
    fn skip_other_platforms(&mut self) -> Result<(), ImageError> {
        let mut skipped = std::mem::take(&mut self.offered);
        for (id, image) in std::mem::take(&mut self.found) {
            let configuration = read_configuration(&self.store.content, &id)?;
            if self.platform.names(&configuration) {
                self.found.insert(id, image);
            } else {
                skipped.insert(Platform::of_configuration(&configuration).to_string());
            }
        }
        if self.found.is_empty() {
            return Err(ImageError::ArchivePlatform { wanted: self.platform.to_string(), available: skipped.into_iter().collect() });
        }
        Ok(())
    }

    /// Reads the indexes of builds for several architectures, and returns the manifests that they list.
    fn take_built_indexes(&mut self, index: &ImageIndex) -> Result<BTreeSet<Digest>, ImageError> {
        let listed = index.annotations().as_ref().and_then(|annotations| annotations.get(BUILT_INDEXES));
        let digests: Vec<Digest> = listed.iter().flat_map(|text| text.split(',')).filter_map(|digest| digest.parse().ok()).collect();
        // A tool that copies the layout may keep the annotation, and drop the blobs that no entry leads to.
        for digest in limited(&digests)? {
            self.built_indexes.extend(self.archive.document(&blob_path(digest))?.filter(|document| document.len() <= BUILT_INDEX_BYTES));
        }
        let listed = self.built_indexes.iter().flat_map(|document| built_images(document)).map(|(manifest, _)| manifest);
        let aliases = self.built_indexes.iter().filter(|document| !is_index(document)).map(|document| Digest::of(document));
        let manifests: Vec<Digest> = listed.chain(aliases).collect();
        for listed in &manifests {
            let Some(document) = self.archive.document(&blob_path(listed))? else { continue };
            let manifest = self.store.put(&self.pins, &document)?;
            self.aliases.insert(parse_digest(read_manifest(&self.store.content, &manifest)?.config().digest())?, manifest);
        }
        Ok(manifests.into_iter().collect())
    }

    /// An image of an OCI layout. An index in the index is an image for several machines.
    fn take_oci(&mut self, entry: &Descriptor) -> Result<(), ImageError> {
        let (digest, bytes) = match self.select(entry) {
            Err(ImageError::Platform { .. }) if self.others == OtherPlatforms::Skip && !self.offered.is_empty() => return Ok(()),
            selected => selected?,
        };
        let found = self.store.put(&self.pins, &bytes)?;
        if found != digest {
            return Err(ImageError::Digest { expected: digest, found });
        }
        let manifest = read_manifest(&self.store.content, &digest)?;
        let id = parse_digest(manifest.config().digest())?;
        self.take_file(&self.archive.file(&blob_path(&id))?, Some(id))?;
        for layer in self.store.plan_layers(&digest)? {
            let path = blob_path(&layer.blob);
            self.store.pin(&self.pins, layer.blob);
            self.store.pin(&self.pins, layer.chain_id);
            let is_here = self.store.content.contains(&layer.blob) || self.store.has_layer(&layer.chain_id);
            if !is_here || self.archive.has_content(&path)? {
                self.take_file(&self.archive.file(&path)?, Some(layer.blob))?;
            }
        }
        self.found.entry(id).or_insert_with(|| (digest, BTreeSet::new())).1.extend(name_of(entry));
        Ok(())
    }

    /// The manifest for our platform that an entry leads to. An archive may have only some of the images that its indexes list.
    fn select(&mut self, entry: &Descriptor) -> Result<(Digest, Vec<u8>), ImageError> {
        let image = name_of(entry).map_or_else(|| entry.digest().to_string(), |name| name.to_string());
        let (mut walk, mut digest, mut missing) = (IndexWalk::new(image, self.platform), parse_digest(entry.digest())?, None);
        loop {
            match self.archive.blob(&digest) {
                Ok(bytes) if is_index(&bytes) => {
                    walk.enter(&bytes)?;
                    self.offered.extend(self.present_platforms(&bytes));
                }
                Ok(bytes) => return Ok((digest, bytes)),
                Err(error) => missing = missing.or(Some(error)),
            }
            match walk.next_entry() {
                Ok(next) => digest = parse_digest(next.digest())?,
                Err(error) => return Err(missing.unwrap_or(error)),
            }
        }
    }

    /// The platforms of an index whose manifests the archive has.
    fn present_platforms(&self, index: &[u8]) -> Vec<String> {
        let has = |entry: &Descriptor| parse_digest(entry.digest()).is_ok_and(|digest| self.archive.file(&blob_path(&digest)).is_ok());
        let index = parse_listing::<ImageIndex>(index, "index").ok();
        let present: Vec<Descriptor> = index.iter().flat_map(ImageIndex::manifests).filter(|entry| has(entry)).cloned().collect();
        Platform::of_index(&present).iter().map(ToString::to_string).collect()
    }

    /// An image as `docker save` writes it: its manifest is made here.
    fn take_docker(&mut self, image: &DockerImage) -> Result<(), ImageError> {
        let missing = || ImageError::Archive(format!("its configuration `{}` is missing", image.config.escape_debug()));
        let configuration = self.archive.document(&image.config)?.ok_or_else(missing)?;
        let id = self.store.put(&self.pins, &configuration)?;
        let names = image.repo_tags.iter().flatten().map(|name| name.parse()).collect::<Result<Vec<Reference>, _>>()?;
        if let Some((_, known)) = self.found.get_mut(&id) {
            known.extend(names);
            return Ok(());
        }
        let diff_ids = diff_ids(&read_configuration(&self.store.content, &id)?)?;
        let mut layers = Vec::new();
        for (position, path) in image.layers.iter().enumerate() {
            layers.push(self.take_layer(path, diff_ids.get(position))?);
        }
        let config = descriptor("application/vnd.oci.image.config.v1+json", &id, configuration.len() as u64).map_err(spec_error)?;
        let manifest = self.store.put(&self.pins, &document(&manifest(config, layers).map_err(spec_error)?)?)?;
        // The archive has no manifest to be true to, and an image that is loaded again keeps its digest.
        let manifest = self.store.stored_manifest(&self.pins, &id).unwrap_or(manifest);
        self.found.insert(id, (manifest, names.into_iter().collect()));
        Ok(())
    }

    /// A layer of `manifest.json`. Its file may be empty or missing if the host or an earlier image of the archive has the layer.
    fn take_layer(&mut self, path: &str, diff_id: Option<&Digest>) -> Result<Descriptor, ImageError> {
        if let Some(diff_id) = diff_id
            && !self.archive.has_content(path)?
            && let Some(known) = self.layers.get(diff_id).cloned().or_else(|| self.store.stored_layer(&self.pins, diff_id))
        {
            return Ok(known);
        }
        let file = self.archive.file(path)?;
        let file_bytes = file.metadata().map_err(ImageError::io("stat", path))?.len();
        // A blob of the same size is likely the same one. It is verified and stored as ever.
        if let Some(stored) = diff_id.and_then(|diff_id| self.store.reusable_layer(&self.pins, diff_id, false))
            && stored.size() != file_bytes
        {
            return Ok(stored);
        }
        let compression = Compression::of(&file).map_err(ImageError::io("read", path))?;
        let (digest, bytes) =
            if compression.has_media_type() { self.take_file(&file, None)? } else { self.store.put_decompressed(&self.pins, &file)? };
        let layer = descriptor(compression.media_type(), &digest, bytes).map_err(spec_error)?;
        self.layers.extend(diff_id.map(|diff_id| (*diff_id, layer.clone())));
        Ok(layer)
    }

    fn take_file(&self, file: &File, expected: Option<Digest>) -> Result<(Digest, u64), ImageError> {
        let blob = self.store.content.adopt(file.try_clone().map_err(ImageError::io("open", "a file of the archive"))?)?;
        self.store.commit(&self.pins, blob, expected)
    }
}

/// Parses a file that lists the images of an archive. It has no digest, so it may have been through an editor.
fn parse_listing<T: serde::de::DeserializeOwned>(bytes: &[u8], name: &str) -> Result<T, ImageError> {
    go_json::from_slice(decode_lossy(bytes).as_bytes()).map_err(|error| ImageError::Archive(format!("its {name} is malformed: {error}")))
}

/// Whether an entry of `index.json` is an image to load: not an attestation, and not one for a platform where the name also has a better
/// one.
fn is_wanted(entry: &Descriptor, entries: &[Descriptor], platform: &Platform) -> bool {
    if is_attestation(entry) || entry.platform().is_none() {
        return !is_attestation(entry);
    }
    let (name, rank) = (name_of(entry), platform.rank(entry));
    let is_better = |other: &Descriptor| platform.rank(other).is_some_and(|theirs| rank.is_none_or(|ours| theirs < ours));
    !entries.iter().any(|other| is_better(other) && name_of(other) == name)
}

fn limited<T>(images: &[T]) -> Result<&[T], ImageError> {
    if images.len() > IMAGES_AN_ARCHIVE {
        return Err(ImageError::Archive(format!("it has {} images; the limit is {IMAGES_AN_ARCHIVE}", images.len())));
    }
    Ok(images)
}

/// Whether a document is an index rather than a manifest, also where it does not say so itself.
pub(crate) fn is_index(bytes: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Probe {
        manifests: Option<serde::de::IgnoredAny>,
    }
    serde_json::from_slice::<Probe>(bytes).is_ok_and(|probe| probe.manifests.is_some())
}

/// What an index calls an image. Some write the whole name where the specification has the tag alone; a mere tag names nothing.
fn name_of(entry: &Descriptor) -> Option<Reference> {
    let annotations = entry.annotations().as_ref()?;
    let whole = annotations.get(NAME).or_else(|| annotations.get(REF_NAME).filter(|text| text.contains([':', '/'])));
    whole.and_then(|name| name.parse().ok())
}

/// An unpacked archive. Its links lead to nowhere but itself, and only regular files are opened.
struct Layout(OwnedFd);

impl Layout {
    fn open(root: &Path) -> Result<Self, ImageError> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        open(root, flags, Mode::empty()).map(Self).map_err(|error| ImageError::io("open", root)(error.into()))
    }

    fn file(&self, path: &str) -> Result<File, ImageError> {
        self.find(path)?.ok_or_else(|| ImageError::Archive(format!("`{}` is missing", path.escape_debug())))
    }

    /// Whether a file is there and not empty.
    fn has_content(&self, path: &str) -> Result<bool, ImageError> {
        let Some(file) = self.find(path)? else { return Ok(false) };
        Ok(file.metadata().map_err(ImageError::io("stat", path))?.len() > 0)
    }

    fn find(&self, path: &str) -> Result<Option<File>, ImageError> {
        let failed = |error: rustix::io::Errno| ImageError::io("open", path)(error.into());
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let found = match openat2(&self.0, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve) {
            Err(rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR) => return Ok(None),
            other => other.map_err(failed)?,
        };
        // Opening a device could do something.
        if FileType::from_raw_mode(fstat(&found).map_err(failed)?.st_mode) != FileType::RegularFile {
            return Err(ImageError::Archive(format!("`{}` is not a regular file", path.escape_debug())));
        }
        let readable = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&found));
        File::options().read(true).write(true).open(readable).map(Some).map_err(ImageError::io("open", path))
    }

    /// A small file; none when it is not there.
    fn document(&self, path: &str) -> Result<Option<Vec<u8>>, ImageError> {
        let Some(file) = self.find(path)? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(DOCUMENT_BYTES + 1).read_to_end(&mut bytes).map_err(ImageError::io("read", path))?;
        if bytes.len() as u64 > DOCUMENT_BYTES {
            return Err(ImageError::Archive(format!("`{}` is too large for a manifest or configuration", path.escape_debug())));
        }
        Ok(Some(bytes))
    }

    fn blob(&self, digest: &Digest) -> Result<Vec<u8>, ImageError> {
        let path = blob_path(digest);
        self.document(&path)?.ok_or_else(|| ImageError::Archive(format!("`{path}` is missing")))
    }
}
