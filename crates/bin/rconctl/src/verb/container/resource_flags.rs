//! The flags for limits, shared by `create`, `run` and `update`; Docker's names and units.

use clap::Args;
use rcon_proto::v1;
use rcon_types::ByteSize;

/// Limits of a container's cgroup.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Limits")]
pub struct ResourceFlags {
    /// Number of CPUs, e.g. 1.5
    #[arg(long, value_name = "NUMBER", value_parser = nano_cpus)]
    cpus: Option<u64>,
    /// CPU shares (relative weight), 2 to 262144; the default is 1024
    #[arg(short = 'c', long, value_name = "WEIGHT")]
    cpu_shares: Option<u64>,
    /// CPU CFS period in microseconds
    #[arg(long, value_name = "US")]
    cpu_period: Option<u64>,
    /// CPU CFS quota in microseconds per period; -1 for no limit
    #[arg(long, value_name = "US", allow_negative_numbers = true)]
    cpu_quota: Option<i64>,
    /// CPUs on which the container may run, e.g. 0-2,7
    #[arg(long, value_name = "LIST")]
    cpuset_cpus: Option<String>,
    /// NUMA memory nodes that the container may use, e.g. 0,1
    #[arg(long, value_name = "LIST")]
    cpuset_mems: Option<String>,
    /// Memory limit, e.g. 512m; -1 for no limit
    #[arg(short, long, value_name = "SIZE", value_parser = size_or_all, allow_negative_numbers = true)]
    memory: Option<i64>,
    /// Limit of memory plus swap; twice the memory limit by default; -1 for unlimited swap
    #[arg(long, value_name = "SIZE", value_parser = size_or_all, allow_negative_numbers = true)]
    memory_swap: Option<i64>,
    /// Memory soft limit
    #[arg(long, value_name = "SIZE")]
    memory_reservation: Option<ByteSize>,
    /// Limit of processes and threads; -1 for no limit
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    pids_limit: Option<i64>,
    /// Relative block I/O weight, 10 to 1000
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u32>,
    /// Not supported
    #[arg(long = "cpu-rt-period", hide = true, value_name = "US", value_parser = no_real_time, allow_negative_numbers = true)]
    _cpu_rt_period: Option<u64>,
    /// Not supported
    #[arg(long = "cpu-rt-runtime", hide = true, value_name = "US", value_parser = no_real_time, allow_negative_numbers = true)]
    _cpu_rt_runtime: Option<u64>,
}

impl ResourceFlags {
    /// What these flags ask for.
    pub fn into_wire(self) -> v1::ResourceLimits {
        v1::ResourceLimits {
            memory_bytes: self.memory,
            memory_swap_bytes: self.memory_swap,
            memory_reservation_bytes: self.memory_reservation.map(|size| size.0),
            pids: self.pids_limit,
            nano_cpus: self.cpus,
            cpu_shares: self.cpu_shares,
            cpu_period_us: self.cpu_period,
            cpu_quota_us: self.cpu_quota,
            cpuset_cpus: self.cpuset_cpus,
            cpuset_mems: self.cpuset_mems,
            blkio_weight: self.blkio_weight,
            ..Default::default()
        }
    }
}

/// A decimal number of processors as billionths of one.
pub fn nano_cpus(text: &str) -> Result<u64, String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if text.is_empty() || text == "." || !is_number(whole) || !is_number(fraction) {
        return Err("expected a number such as 2 or 0.5".to_owned());
    }
    if fraction.len() > 9 {
        return Err("it may have at most nine decimal places".to_owned());
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().map_err(|_| "it is too large".to_owned())? };
    let billionths: u64 = format!("{fraction:0<9}").parse().map_err(|_| "it is too large".to_owned())?;
    whole.checked_mul(1_000_000_000).and_then(|nano| nano.checked_add(billionths)).ok_or_else(|| "it is too large".to_owned())
}

/// Accepts only 0, which asks for nothing.
fn no_real_time(text: &str) -> Result<u64, &'static str> {
    if text == "0" { Ok(0) } else { Err("real-time CPU limits are not supported, and cgroup v2 has none; use --cpus") }
}

/// A size, or -1 for no limit.
pub fn size_or_all(text: &str) -> Result<i64, String> {
    if text == "-1" {
        return Ok(-1);
    }
    let size: ByteSize = text.parse().map_err(|error: rcon_types::ParseByteSizeError| error.to_string())?;
    i64::try_from(size.0).map_err(|_| "it is too large".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processors_are_decimal_numbers() {
        for (text, nano) in [("2", 2_000_000_000), ("0.5", 500_000_000), (".25", 250_000_000), ("1.", 1_000_000_000), ("0.000000001", 1)] {
            assert_eq!(nano_cpus(text), Ok(nano), "{text}");
        }
        for text in ["", ".", "-1", "1,5", "two", "1e3", "0.0000000001", "99999999999999999999"] {
            assert!(nano_cpus(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_may_be_without_limit() {
        assert_eq!((size_or_all("64m"), size_or_all("-1")), (Ok(64 << 20), Ok(-1)));
        assert!(size_or_all("-2").is_err() && size_or_all("much").is_err());
    }
}
