//! Every limit of this crate, in one place.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Longest path in an archive, in bytes: the kernel's `PATH_MAX` (include/uapi/linux/limits.h).
pub const PATH_BYTES: usize = 4096;
/// Longest name of one file, in bytes: `NAME_MAX` (include/uapi/linux/limits.h).
pub const NAME_BYTES: usize = 255;
/// Deepest directory below the root of a layer. Real trees stay below 100; a deeper one exhausts whoever walks it.
pub const DEPTH: u32 = 256;
/// Most bytes of one PAX header, or of one GNU long name, held in memory.
pub const EXTENSION_BYTES: u64 = 1024 * 1024;
/// Most extents of one sparse file; a file of 64 GiB with a hole in every 64 KiB has as many.
pub const EXTENTS: usize = 1 << 20;
/// Longest value of one extended attribute: `XATTR_SIZE_MAX` (include/uapi/linux/limits.h).
pub const XATTR_BYTES: usize = 64 * 1024;
/// Largest window a zstd frame may ask for, as a power of two: what `zstd --long=27` makes, and Docker accepts.
pub const ZSTD_WINDOW_LOG: u32 = 27;
/// Bytes moved at a time.
pub const COPY_BYTES: usize = 128 * 1024;
/// Most bytes that a child that unpacks may say about its outcome.
pub const REPORT_BYTES: u64 = 64 * 1024;
/// Largest image configuration, manifest or index, in bytes (the OCI distribution specification's advice for manifests).
pub const DOCUMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Most bytes of a `NAME:TAG`.
pub const REFERENCE_BYTES: usize = rcon_types::registry::REFERENCE_BYTES;
/// Most instructions of one import.
pub const CHANGES: usize = 256;

/// Most layers of an image, as Docker's: overlayfs takes them all from one page of options.
pub const LAYERS: usize = 127;
/// Most indexes that are read to find the manifest of one image.
pub const NESTED_INDEXES: usize = 16;
/// In a file of a layer that has at least this many bytes, zeros become holes and do not count towards [`UnpackLimits::ratio`].
pub const SPARSE_FILE_BYTES: u64 = 256 << 20;
/// Most images that one archive may bring.
pub const IMAGES_AN_ARCHIVE: usize = 1000;
/// The longest index of a build for several architectures that is read from an archive.
pub(crate) const BUILT_INDEX_BYTES: usize = 16 << 10;
/// An interrupted transfer that nobody has taken up again for this long is removed when the daemon starts.
pub const PARTIAL_LIFE: Duration = Duration::from_secs(7 * 24 * 3600);

/// Blobs on their way to or from registries at a time; Docker has 3 and 5.
pub const TRANSFERS: usize = 6;
/// Pieces of a blob between the network and the disk.
pub const SINK_PIECES: usize = 16;
/// Attempts at a blob that bring nothing before its transfer is given up.
pub const FETCH_ATTEMPTS: u32 = 5;
/// Damaged copies of one blob before its registry is believed to have no good one.
pub const TRUSTED_FAULTS: u32 = 3;
/// How long a registry may take to be connected to.
pub const REGISTRY_CONNECT: Duration = Duration::from_secs(10);
/// How long a registry may say nothing within an answer.
pub const REGISTRY_SILENCE: Duration = Duration::from_secs(30);
/// How long an upload may make no progress, and how long its answer may take: a registry may copy or scan a blob first.
pub const UPLOAD_SILENCE: Duration = Duration::from_secs(300);
/// How long the answer to a blob's download may take to begin: a cache may fetch the whole blob first. TCP keepalive notices a dead peer.
pub const BLOB_ANSWER: Duration = Duration::from_secs(15 * 60);
/// How long the answer to a HEAD request, a login or a mirror's manifest may take to begin. Other requests have [`UPLOAD_SILENCE`].
pub const QUICK_ANSWER: Duration = Duration::from_secs(60);
/// Most redirects of one request, as in Go.
pub const REDIRECTS: u32 = 10;
/// Most other origins whose challenges a client answers.
pub const CHALLENGING_ORIGINS: usize = 16;
/// Most prefixes of a malformed challenge that are tried.
pub const CHALLENGE_PREFIXES: usize = 64;
/// Attempts at a HEAD request before another method is tried.
pub const HEAD_ATTEMPTS: u32 = 2;
/// Attempts at a request that a registry answers with 429 or 5xx, or that breaks off.
pub const REGISTRY_ATTEMPTS: u32 = 6;
/// The same for a mirror.
pub const MIRROR_ATTEMPTS: u32 = 3;
/// How long after the first attempt at a request another one may begin.
pub const RETRY_TIME: Duration = Duration::from_secs(120);
/// The longest `Retry-After` that is waited for.
pub const RETRY_AFTER: Duration = Duration::from_secs(60);
/// Largest answer of a token service, in bytes.
pub const TOKEN_BYTES: u64 = 1024 * 1024;
/// Largest body of an error that is read for its message, in bytes.
pub const ERROR_BYTES: u64 = 64 * 1024;
/// Most tags of a repository that are listed.
pub const TAGS: usize = 10_000;
/// Most repositories from which a push tries to mount a blob; Docker tries as many.
pub const MOUNT_SOURCES: usize = 3;
/// Most memory of an xz decoder, in KiB. `xz -9` needs 65 MiB.
pub const XZ_MEMORY_KIB: u32 = 256 * 1024;
/// How long a command waits for a name's digest, all addresses and retries together. One that is silent has [`REGISTRY_CONNECT`] or
/// [`REGISTRY_SILENCE`].
pub const RESOLVE_REGISTRY: Duration = Duration::from_secs(150);
/// How long it then waits for the image's platforms.
pub const RESOLVE_PLATFORMS: Duration = Duration::from_secs(60);
/// How long a task waits for a tag's digest before a copy in the cluster stands in.
pub const TASK_TAG_LOOKUP: Duration = Duration::from_secs(60);
/// Most manifests and configurations that are kept in memory for names that were resolved.
pub const CACHED_DOCUMENTS: usize = 2048;
/// Most bytes in all of them.
pub const CACHED_DOCUMENT_BYTES: usize = 16 << 20;
/// How long the other nodes are searched for a name that is being resolved.
pub const RESOLVE_PEERS: Duration = Duration::from_secs(15);
/// The same where only the platform is wanted, and the user has asked for no lookup.
pub const RESOLVE_BUILD: Duration = Duration::from_secs(1);
/// How long another node may take to send a manifest, an index or a configuration.
pub const PEER_DOCUMENT: Duration = Duration::from_secs(10);
/// How long a registry is asked alone for a pinned image, before all nodes are searched too.
pub const REGISTRY_HEAD_START: Duration = Duration::from_secs(2);

/// How much one archive may become.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnpackLimits {
    /// Most entries of the archive.
    pub entries: u64,
    /// Most bytes of the archive after decompression.
    pub unpacked_bytes: u64,
    /// Most bytes after decompression for each byte before, once `ratio_free_bytes` have been unpacked.
    pub ratio: u64,
    /// Bytes that may be unpacked whatever the ratio.
    pub ratio_free_bytes: u64,
}

impl UnpackLimits {
    /// For archives of the host's owner: the disk is the limit.
    pub const NONE: Self = Self { entries: u64::MAX, unpacked_bytes: u64::MAX, ratio: u64::MAX, ratio_free_bytes: u64::MAX };
}

impl Default for UnpackLimits {
    fn default() -> Self {
        Self { entries: 4_000_000, unpacked_bytes: 256 << 30, ratio: 200, ratio_free_bytes: 1 << 30 }
    }
}
