//! The limits of a build request. Clients check them early; the daemon enforces them.

/// The default of the largest context, uncompressed. The daemon's setting `build_context_limit` changes it.
pub const CONTEXT_BYTES: u64 = 4 << 30;

/// The largest Dockerfile.
pub const DOCKERFILE_BYTES: usize = 1 << 20;

/// The largest secret, as in BuildKit.
pub const SECRET_BYTES: usize = 500 << 10;

/// The most secrets of one build.
pub const SECRETS: usize = 64;
