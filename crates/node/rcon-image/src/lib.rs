//! The images of this host: content-addressed blobs, what they are called, and their layers unpacked on disk.
//!
//! In flow root file systems and archives as tar streams; out flow an [`Image`] with its defaults, and directories that the engine
//! stacks with overlayfs. Everything that comes from an archive is hostile until proven otherwise: it is parsed and
//! written in a child process that can touch nothing but the directory it fills (see [`unpack`]).
//!
//! The store blocks (call it from a thread that may), never mounts, and knows nothing of
//! containers: whether an image is in use is answered by a callback.

mod acl;
pub mod changes;
mod compression;
mod content;
mod digest;
mod disk;
mod documents;
mod error;
mod health;
mod image;
mod index;
mod index_walk;
mod intents;
mod layers;
mod limits;
mod omissions;
mod owners;
mod pack;
mod pins;
mod platform;
mod reference;
pub mod remove_tree;
mod repository;
mod room;
mod store;
mod transfer;
mod turns;
pub mod unpack;
mod xattrs;

pub use content::ContentStore;
pub use digest::{Digest, DigestWriter, ImageId, ParseDigestError, chain_id};
pub use error::ImageError;
pub use health::ImageHealth;
pub use image::{Defaults, Image};
pub use layers::NewLayer;
pub use limits::UnpackLimits;
pub use omissions::Omissions;
pub use owners::act_as_root_of;
pub use pack::{Compressor, PackError, PackStyle, Packer, Packing, is_opaque, names};
pub use platform::{ParsePlatformError, Platform};
pub use reference::{ImageName, Reference, ReferenceError, RepositoryDigest, has_no_tag};
pub use repository::Repository;
pub use store::{
    BuildContent, CachedStep, Chain, Collected, CommitRequest, FinishedStep, Garbage, INDEX_IMAGES, ImageDetails, ImageStore,
    ImageStoreOptions, ImportRequest, Imported, Loaded, Names, OtherPlatforms, ProtectedImage, PruneFilter, Pruned, Removed, Retention,
    Step, StepUsage, UnindexedImage, Usage, unindexed_images,
};
#[cfg(fuzzing)]
pub use transfer::fuzzing;
pub use transfer::{
    BlobStream, Credentials, Duties, Duty, Offer, Part, PartStep, PeerImage, Peers, Progress, PullRequest, Pulled, Pushed, Reach,
    RegistryError, RegistrySettings, RemoteManifest, Resolved, Search, TlsFiles, Transfers, Update, WebServer,
};
pub use unpack::{Purpose, UnpackReport, Unpacker, unpack_main};
pub use xattrs::{copy_special_attributes, of_name as read_attributes};
