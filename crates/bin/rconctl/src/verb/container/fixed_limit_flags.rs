//! The flags for limits that `create` and `run` take and `update` does not.

use clap::Args;
use rcon_proto::v1::{self, block_io_limit::Kind};
use rcon_types::ByteSize;

use crate::output::warnings;

/// Limits that are fixed when a container is created.
#[derive(Debug, Args)]
#[command(next_help_heading = "Limits")]
pub struct FixedLimitFlags {
    /// Memory swappiness, 0 to 100; cgroup v1 only
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1..=100))]
    memory_swappiness: Option<i32>,
    /// Has no effect: kernel memory counts towards --memory
    #[arg(long, hide = true, value_name = "SIZE")]
    kernel_memory: Option<ByteSize>,
    /// Relative block I/O weight of a device, e.g. /dev/sda:200 (repeatable)
    #[arg(long, value_name = "DEVICE:WEIGHT", value_parser = device_number)]
    blkio_weight_device: Vec<(String, u64)>,
    /// Limit the read rate from a device in bytes per second, e.g. /dev/sda:10m (repeatable)
    #[arg(long, value_name = "DEVICE:SIZE", value_parser = device_size)]
    device_read_bps: Vec<(String, u64)>,
    /// Limit the write rate to a device in bytes per second (repeatable)
    #[arg(long, value_name = "DEVICE:SIZE", value_parser = device_size)]
    device_write_bps: Vec<(String, u64)>,
    /// Limit the read rate from a device in operations per second, e.g. /dev/sda:1000 (repeatable)
    #[arg(long, value_name = "DEVICE:NUMBER", value_parser = device_number)]
    device_read_iops: Vec<(String, u64)>,
    /// Limit the write rate to a device in operations per second (repeatable)
    #[arg(long, value_name = "DEVICE:NUMBER", value_parser = device_number)]
    device_write_iops: Vec<(String, u64)>,
}

impl FixedLimitFlags {
    /// Adds what these flags ask for to the other limits.
    pub fn apply(self, limits: &mut v1::ResourceLimits) {
        if self.kernel_memory.is_some() {
            warnings(&["--kernel-memory has no effect, as in Docker: kernel memory counts towards --memory".to_owned()]);
        }
        // -1 is Docker's value for "as the host".
        limits.memory_swappiness = self.memory_swappiness.and_then(|swappiness| u32::try_from(swappiness).ok());
        for (kind, devices) in [
            (Kind::Weight, self.blkio_weight_device),
            (Kind::ReadBps, self.device_read_bps),
            (Kind::WriteBps, self.device_write_bps),
            (Kind::ReadIops, self.device_read_iops),
            (Kind::WriteIops, self.device_write_iops),
        ] {
            limits.block_io.extend(devices.into_iter().map(|(path, value)| v1::BlockIoLimit { kind: kind.into(), path, value }));
        }
    }
}

fn device_number(text: &str) -> Result<(String, u64), &'static str> {
    device_value(text, |number| number.parse().ok()).ok_or("expected a device and a number, such as /dev/sda:200")
}

fn device_size(text: &str) -> Result<(String, u64), &'static str> {
    device_value(text, |size| size.parse::<ByteSize>().ok().map(|size| size.0)).ok_or("expected a device and a size, such as /dev/sda:10m")
}

/// Splits at the last colon: names in `/dev/disk/by-path` have colons of their own.
fn device_value(text: &str, parse: impl Fn(&str) -> Option<u64>) -> Option<(String, u64)> {
    let (path, value) = text.rsplit_once(':').filter(|(path, _)| path.starts_with('/'))?;
    Some((path.to_owned(), parse(value)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_follows_the_last_colon() {
        assert_eq!(device_size("/dev/disk/by-path/pci-0000:00:1f.2:1mb"), Ok(("/dev/disk/by-path/pci-0000:00:1f.2".to_owned(), 1 << 20)));
        for text in ["/dev/sda", "sda:1", "/dev/sda:", "/dev/sda:-1", "/dev/sda:1k"] {
            assert!(device_number(text).is_err(), "{text}");
        }
    }
}
