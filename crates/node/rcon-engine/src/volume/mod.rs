//! Volumes of this host: what they are, where they lie, and who uses them.
//!
//! A volume is a record in the store and a directory `volumes/<name>/` with its files in `_data`. The directory's name says how far its
//! making or its removal has come, so that [`VolumePaths::repair`] can finish or undo it after a crash; files of a volume that has a
//! record are never removed by a repair.

mod baseline;
mod bind;
pub(crate) mod copy;
mod directory;
mod driver;
mod file_system;
mod filter;
mod host_path;
pub mod labels;
mod layered;
mod marks;
mod one_moment;
mod open_writers;
mod paths;
mod record;
mod size;
pub(crate) mod staging;
pub(crate) mod stamp;
mod subpath;
mod table;
pub(crate) mod uses;

pub(crate) use baseline::Baseline;
pub(crate) use bind::BindReader;
pub(crate) use copy::copy_content;
pub(crate) use directory::{has_files, is_mount_point};
pub(crate) use driver::Driver;
pub use driver::volume_drivers;
pub(crate) use file_system::{covers_files, mount_below};
pub(crate) use filter::Filters;
pub use host_path::{PathContent, PathReader};
pub(crate) use layered::{changed_bytes, copy_changes, copy_layer, copy_upper};
pub(crate) use marks::Marks;
pub(crate) use one_moment::read_at_one_moment;
pub(crate) use open_writers::refuse_writers;
pub(crate) use paths::{VolumePaths, exchange, is_empty, remove as remove_files, spare_covered_files};
pub(crate) use record::LOCAL;
pub use record::{VolumeContent, VolumeInfo, VolumeRecord, VolumeRequest, VolumeSummary};
pub(crate) use size::{size_of, size_until};
pub(crate) use subpath::Subpath;
pub(crate) use table::{Volume, VolumeTable};
pub use uses::VolumeUse;

#[cfg(test)]
pub(crate) mod tests {
    use super::VolumeRecord;

    /// A volume of that name without options.
    pub(crate) fn volume(name: &str) -> VolumeRecord {
        VolumeRecord {
            name: name.parse().unwrap(),
            driver: super::LOCAL.into(),
            options: std::collections::BTreeMap::new(),
            labels: std::collections::BTreeMap::new(),
            anonymous: false,
            created_ms: 1,
        }
    }
}
