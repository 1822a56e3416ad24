//! The limits of a build request. Clients check them early; the daemon enforces them.

/// The default of the largest context, uncompressed. The daemon's setting `build_context_limit` changes it.
pub const CONTEXT_BYTES: u64 = 4 << 30;

/// The largest Dockerfile.
pub const DOCKERFILE_BYTES: usize = 1 << 20;

/// The largest secret, as in BuildKit.
pub const SECRET_BYTES: usize = 500 << 10;

/// The most secrets of one build.
pub const SECRETS: usize = 64;

/// The default size that the build cache is reduced to. The daemon's setting `build_cache_limit` changes it.
pub const CACHE_BYTES: u64 = 10 << 30;

/// The most tags of one build.
pub const TAGS: usize = 100;

/// The most bytes of all build arguments, and of all labels. The kernel takes no longer argument of a program (`MAX_ARG_STRLEN`).
pub const ARGUMENT_BYTES: usize = 120 << 10;

/// The most stages of a Dockerfile, and the most base images.
pub const STAGES: usize = 256;

/// The most `ARG` variables of a stage, and before the first stage.
pub const VARIABLES: usize = 1000;

/// The most additional contexts of one build.
pub const NAMED_CONTEXTS: usize = 64;

/// The most text that planning may read and produce in total: expanded words, and the variables that each stage and step inherits.
pub const PLAN_BYTES: usize = 64 << 20;
