//! The directory `build` in the data directory. Everything here blocks.
//!
//! | name | contents |
//! |---|---|
//! | `storage/` | Buildah's images and layers |
//! | `mounts/` | the directories of `RUN --mount=type=cache` |
//! | `used/ID` | written when a build uses that record; has the name of a base image |
//! | `work/` | one workspace for each build |
//! | `damaged` | a builder did not clean up after itself, so the cache is discarded |

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcon_build::cache::{self, CACHE_MOUNTS, StoredImage, StoredLayer};
use rcon_engine::{directory_bytes, remove_directory};
use rcon_image::Digest;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use serde::de::DeserializeOwned;

use super::file_error;

/// The paths of the build cache, and what is read from them.
#[derive(Debug, Clone)]
pub struct Storage(PathBuf);

impl Storage {
    pub const fn new(root: PathBuf) -> Self {
        Self(root)
    }

    pub fn buildah(&self) -> PathBuf {
        self.0.join("storage")
    }

    pub fn mounts(&self) -> PathBuf {
        self.0.join("mounts")
    }

    pub fn work(&self) -> PathBuf {
        self.0.join("work")
    }

    pub fn damage_marker(&self) -> PathBuf {
        self.0.join("damaged")
    }

    pub fn images(&self) -> Result<Vec<StoredImage>, Failure> {
        self.index("overlay-images/images.json")
    }

    /// The configuration of an image, checked against its id.
    pub fn configuration(&self, id: &Digest) -> Result<Vec<u8>, Failure> {
        let path = self.configuration_file(&id.hex());
        let bytes = fs::read(&path).map_err(file_error("read", &path))?;
        if Digest::of(&bytes) != *id {
            return Err(damaged(&path, "it does not have its digest"));
        }
        Ok(bytes)
    }

    /// All records, in the order in which they were added.
    pub fn records(&self) -> Result<Vec<v1::BuildCacheRecord>, Failure> {
        let (images, layers) = (self.images()?, self.index::<StoredLayer>("overlay-layers/layers.json")?);
        let mut records = Vec::new();
        for (image, size_bytes) in images.iter().zip(cache::sizes(&images, &layers)) {
            let configuration = self.configuration_file(&image.id);
            let mut record = v1::BuildCacheRecord { size_bytes, ..self.record(&image.id, "regular", &configuration) };
            if record.description.is_empty() {
                record.description = cache::last_instruction(&fs::read(configuration).unwrap_or_default());
            }
            records.push(record);
        }
        cache::inherit_use(&images, &layers, &mut records);
        let size_bytes = directory_bytes(&self.mounts());
        if size_bytes > 0 {
            let description = "RUN --mount=type=cache".to_owned();
            records.push(v1::BuildCacheRecord { size_bytes, description, ..self.record(CACHE_MOUNTS, "exec.cachemount", &self.mounts()) });
        }
        Ok(records)
    }

    /// Notes that a build has used these records, each with its description if it is a base image. They get the same time.
    pub fn note_use(&self, records: &[(String, String)]) -> io::Result<()> {
        let (directory, now) = (self.0.join("used"), std::time::SystemTime::now());
        fs::create_dir_all(&directory)?;
        for (id, description) in records {
            let mut file = fs::File::create(directory.join(id))?;
            io::Write::write_all(&mut file, description.as_bytes())?;
            file.set_modified(now)?;
        }
        Ok(())
    }

    /// Removes the notes of records that are gone.
    pub fn forget(&self, ids: &[String]) {
        for id in ids {
            // A record that no later build has used has none.
            let _ = fs::remove_file(self.0.join("used").join(id));
        }
    }

    /// Removes the whole cache. No builder may run.
    pub fn clear(&self) -> Result<(), Failure> {
        let marker = self.damage_marker();
        // An interrupted removal is repeated. On a full disk there may be no room to say so.
        let _ = fs::write(&marker, "");
        for directory in [self.buildah(), self.mounts(), self.0.join("used")] {
            remove_directory(&directory).map_err(file_error("remove", &directory))?;
        }
        crate::file::remove(&marker).map_err(file_error("remove", &marker))
    }

    fn record(&self, id: &str, kind: &str, created: &Path) -> v1::BuildCacheRecord {
        let used = self.0.join("used").join(id);
        let created_ms = modified_ms(created);
        v1::BuildCacheRecord {
            id: id.to_owned(),
            kind: kind.to_owned(),
            description: fs::read_to_string(&used).unwrap_or_default(),
            created_ms,
            last_used_ms: modified_ms(&used).max(created_ms),
            ..Default::default()
        }
    }

    /// containers/storage names an image's documents by their keys, in base64 where a key has a colon.
    fn configuration_file(&self, id: &str) -> PathBuf {
        self.buildah().join("overlay-images").join(id).join(format!("={}", STANDARD.encode(format!("sha256:{id}"))))
    }

    fn index<T: DeserializeOwned>(&self, name: &str) -> Result<Vec<T>, Failure> {
        let path = self.buildah().join(name);
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(file_error("read", &path)(error)),
            Ok(bytes) => {
                serde_json::from_slice::<Option<Vec<T>>>(&bytes).map(Option::unwrap_or_default).map_err(|error| damaged(&path, error))
            }
        }
    }
}

fn damaged(path: &Path, reason: impl ToString) -> Failure {
    Failure::new(FailureKind::Internal, reason.to_string())
        .during(format!("`{}` of the build cache is damaged", path.display()))
        .hint("discard the cache with `rconctl builder prune`")
}

fn modified_ms(path: &Path) -> u64 {
    let since = fs::metadata(path).and_then(|file| file.modified()).ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    since.and_then(|since| u64::try_from(since.as_millis()).ok()).unwrap_or(0)
}
