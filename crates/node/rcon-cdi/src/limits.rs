//! Limits on what is read.

/// The largest specification file. NVIDIA's has about 30 KiB.
pub const MAX_FILE_BYTES: usize = 1 << 20;
/// The most specification files of one directory.
pub const MAX_FILES: usize = 256;
/// The most devices of a host.
pub const MAX_DEVICES: usize = 1024;
/// The most YAML values of a file, with its aliases expanded.
pub const MAX_VALUES: usize = 100_000;
/// The most text of a file, with its aliases expanded.
pub const MAX_EXPANDED_BYTES: usize = 4 << 20;
/// For a `poststop` hook without a timeout. A container's exit is recorded only after it.
pub const POSTSTOP_TIMEOUT_S: u32 = 10;
