//! The log drivers that forward a container's output to a collector: their options and tags, as in Docker.
//!
//! Clients, managers and nodes all validate with [`Forwarding::parse`]. Whatever depends on a node, such as its files or the
//! collector itself, is not checked here.

mod address;
mod drivers;
mod tag;
#[cfg(test)]
mod tests;
mod values;

use std::{collections::BTreeMap, time::Duration};

use rcon_types::Failure;

pub use address::{Address, HostPort};
pub use tag::{Origin, check_tag};
pub(crate) use values::check_selectors;

use crate::invalid;
use values::Values;

/// The drivers that forward.
pub const FORWARDING_DRIVERS: [&str; 3] = ["syslog", "gelf", "fluentd"];

/// The options of every driver that select labels and variables by a regular expression.
pub const SELECTORS: [&str; 2] = ["labels-regex", "env-regex"];

/// The options that all forwarding drivers have.
const COMMON_OPTIONS: [&str; 11] = [
    "tag",
    "labels",
    "labels-regex",
    "env",
    "env-regex",
    "mode",
    "max-buffer-size",
    "cache-disabled",
    "cache-max-size",
    "cache-max-file",
    "cache-compress",
];

/// Where and how a container's output is forwarded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forwarding {
    /// The collector.
    pub address: Address,
    /// The format of messages.
    pub protocol: Protocol,
    /// Timeouts and intervals of the connection.
    pub timing: Timing,
    /// The size of a file of the local copy, from `cache-max-size`.
    pub cache_max_bytes: Option<u64>,
    /// The number of these files, from `cache-max-file`.
    pub cache_max_files: Option<u32>,
    /// How much output may wait for a slow disk, from `mode` and `max-buffer-size`. With 0 the container waits.
    pub buffer_bytes: u64,
}

/// A driver with the options that shape its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Syslog.
    Syslog {
        /// The facility's number, 0 to 23.
        facility: u8,
        /// The layout of the header.
        format: SyslogFormat,
    },
    /// The Graylog Extended Log Format.
    Gelf {
        /// How datagrams are compressed. Messages over TCP never are.
        compression: Compression,
        /// 0 to 9.
        level: u32,
    },
    /// Fluentd's Forward protocol.
    Fluentd {
        /// Whether the collector acknowledges each message.
        request_ack: bool,
        /// Whether times have nanoseconds.
        sub_second_precision: bool,
    },
}

/// The values of `syslog-format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyslogFormat {
    /// The default: RFC 3164 without the host name.
    Unix,
    /// RFC 3164.
    Rfc3164,
    /// RFC 5424, with times in seconds.
    Rfc5424,
    /// RFC 5424, with times in microseconds.
    Rfc5424Micro,
}

/// The values of `gelf-compression-type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// RFC 1952, the default.
    Gzip,
    /// RFC 1950.
    Zlib,
    /// Plain JSON.
    None,
}

/// Timeouts and intervals that options can set. `None` leaves the choice to the node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    /// The first delay before connecting again.
    pub retry_wait: Option<Duration>,
    /// How long one write may take.
    pub write_timeout: Option<Duration>,
    /// How long an acknowledgement may take.
    pub read_timeout: Option<Duration>,
    /// The age at which a connection is replaced, which resolves the collector's name again.
    pub reconnect_interval: Option<Duration>,
}

/// The settings of a TLS connection. Paths are on the node that runs the container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tls {
    /// Authorities that are trusted besides the system's.
    pub ca_certificate: Option<String>,
    /// The client's certificate and its key.
    pub client: Option<(String, String)>,
    /// Whether any certificate of the collector is accepted.
    pub skip_verify: bool,
}

/// All options of a forwarding driver; `None` for any other driver.
#[must_use]
pub fn option_names(driver: &str) -> Option<Vec<&'static str>> {
    Some(drivers::own_options(driver)?.iter().copied().chain(COMMON_OPTIONS).collect())
}

impl Forwarding {
    /// Reads the options of one of [`FORWARDING_DRIVERS`].
    ///
    /// # Errors
    /// When the driver is another one, or an option is unknown, missing or malformed.
    pub fn parse(driver: &str, options: &BTreeMap<String, String>) -> Result<Self, Failure> {
        let names = option_names(driver).ok_or_else(|| invalid(format!("the log driver `{}` has no collector", driver.escape_debug())))?;
        if let Some(key) = options.keys().find(|key| !names.contains(&key.as_str())) {
            let hint = match key.as_str() {
                "max-size" | "max-file" => format!("cache-{key} limits the local copy of the log"),
                _ => format!("valid options: {}", names.join(", ")),
            };
            return Err(invalid(format!("--log-opt: unknown log opt '{}' for {driver} log driver", key.escape_debug())).hint(hint));
        }
        let values = Values::new(options)?;
        check_selectors(options)?;
        let (address, protocol, timing) = match driver {
            "syslog" => drivers::syslog(&values)?,
            "gelf" => drivers::gelf(&values)?,
            _ => drivers::fluentd(&values)?,
        };
        // The local copy is the queue for the collector, so it can be neither disabled nor compressed.
        values.boolean("cache-disabled")?;
        values.boolean("cache-compress")?;
        let cache_max_bytes = values.parse("cache-max-size", "a size such as 10m", |text| values::size(text).filter(|size| *size > 0))?;
        let cache_max_files = values.number("cache-max-file", 1..=1000)?;
        let mode = ["mode", "max-buffer-size"].into_iter().filter_map(|key| Some((key, values.get(key)?)));
        let buffer_bytes = crate::container::options::log_settings("", mode)?.buffer_bytes;
        Ok(Self { address, protocol, timing, cache_max_bytes, cache_max_files, buffer_bytes })
    }
}
