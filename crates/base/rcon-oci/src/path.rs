//! The masked and read-only paths of a runtime specification.

pub use rcon_types::system_paths::{MASKED_PATHS, READ_ONLY_PATHS};

/// [`MASKED_PATHS`] and the `thermal_throttle` directories of the first `cpus` processors.
pub(crate) fn masked(cpus: u32) -> Vec<String> {
    let thermal = (0..cpus).map(|cpu| format!("/sys/devices/system/cpu/cpu{cpu}/thermal_throttle"));
    MASKED_PATHS.iter().map(|path| (*path).to_owned()).chain(thermal).collect()
}

/// [`READ_ONLY_PATHS`], owned.
pub(crate) fn read_only() -> Vec<String> {
    READ_ONLY_PATHS.iter().map(|path| (*path).to_owned()).collect()
}
