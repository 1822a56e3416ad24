//! The options that each forwarding driver has of its own.

use std::time::Duration;

use rcon_types::Failure;

use super::{
    Address, Compression, Protocol, SyslogFormat, Timing, Tls,
    address::Url,
    values::{Values, size},
};
use crate::invalid;

const SYSLOG_OPTIONS: &[&str] = &[
    "syslog-address",
    "syslog-facility",
    "syslog-format",
    "syslog-tls-ca-cert",
    "syslog-tls-cert",
    "syslog-tls-key",
    "syslog-tls-skip-verify",
];
const GELF_OPTIONS: &[&str] =
    &["gelf-address", "gelf-compression-type", "gelf-compression-level", "gelf-tcp-max-reconnect", "gelf-tcp-reconnect-delay"];
const FLUENTD_OPTIONS: &[&str] = &[
    "fluentd-address",
    "fluentd-async",
    "fluentd-async-connect",
    "fluentd-async-reconnect-interval",
    "fluentd-buffer-limit",
    "fluentd-max-retries",
    "fluentd-read-timeout",
    "fluentd-request-ack",
    "fluentd-retry-wait",
    "fluentd-sub-second-precision",
    "fluentd-write-timeout",
];

/// The names of the facilities 0 to 11 (`syslog.h`). 16 to 23 are `local0` to `local7`.
const FACILITIES: [&str; 12] = ["kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp"];
const DAEMON_FACILITY: u8 = 3;
const SYSLOG_PORT: u16 = 514;
const FLUENTD_PORT: u16 = 24224;

type Driver = (Address, Protocol, Timing);

pub(super) fn own_options(driver: &str) -> Option<&'static [&'static str]> {
    match driver {
        "syslog" => Some(SYSLOG_OPTIONS),
        "gelf" => Some(GELF_OPTIONS),
        "fluentd" => Some(FLUENTD_OPTIONS),
        _ => None,
    }
}

pub(super) fn syslog(values: &Values<'_>) -> Result<Driver, Failure> {
    let tls = syslog_tls(values)?;
    let has_certificates = tls.ca_certificate.is_some() || tls.client.is_some();
    let expected = "an address such as udp://HOST:514, tcp://HOST:514, tcp+tls://HOST:6514, unix:///PATH or unixgram:///PATH";
    let address = values.parse("syslog-address", expected, |text| {
        let url = Url::parse(text)?;
        match url.scheme.as_str() {
            "udp" => url.host_port(Some(SYSLOG_PORT)).map(Address::Udp),
            "tcp" => url.host_port(Some(SYSLOG_PORT)).map(Address::Tcp),
            "tcp+tls" => url.host_port(Some(SYSLOG_PORT)).map(|target| Address::Tls(target, tls)),
            "unix" => url.socket_path().map(Address::Unix),
            "unixgram" => url.socket_path().map(Address::UnixDatagram),
            _ => None,
        }
    })?;
    // Docker ignores them, and sends in cleartext.
    if has_certificates && matches!(address, Some(Address::Udp(_) | Address::Tcp(_))) {
        return Err(invalid("--log-opt: syslog-address has no TLS, so the log would be sent in cleartext in spite of its certificates")
            .hint("use tcp+tls://HOST:PORT, or remove the syslog-tls options"));
    }
    let facility = values.parse("syslog-facility", "a facility such as daemon or local0, or a number from 0 to 23", facility)?;
    let format = values.parse("syslog-format", "rfc3164, rfc5424 or rfc5424micro", |text| match text {
        "rfc3164" => Some(SyslogFormat::Rfc3164),
        "rfc5424" => Some(SyslogFormat::Rfc5424),
        "rfc5424micro" => Some(SyslogFormat::Rfc5424Micro),
        _ => None,
    })?;
    let protocol = Protocol::Syslog { facility: facility.unwrap_or(DAEMON_FACILITY), format: format.unwrap_or(SyslogFormat::Unix) };
    Ok((address.unwrap_or(Address::LocalSyslog), protocol, Timing::default()))
}

fn facility(text: &str) -> Option<u8> {
    let named = (0..).zip(FACILITIES).find(|(_, name)| *name == text).map(|(number, _)| number);
    let local = (0..8).find(|number| text == format!("local{number}")).map(|number: u8| 16 + number);
    named.or(local).or_else(|| text.parse().ok().filter(|number| *number <= 23))
}

fn syslog_tls(values: &Values<'_>) -> Result<Tls, Failure> {
    let path = |key: &str| values.parse(key, "an absolute path", |text| text.starts_with('/').then(|| text.to_owned()));
    let client = match (path("syslog-tls-cert")?, path("syslog-tls-key")?) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => return Err(invalid("--log-opt: a client certificate needs both syslog-tls-cert and syslog-tls-key")),
    };
    // Docker skips the verification whatever the value is, even for `false`.
    let skip_verify = values.boolean("syslog-tls-skip-verify")?.unwrap_or(values.has("syslog-tls-skip-verify"));
    Ok(Tls { ca_certificate: path("syslog-tls-ca-cert")?, client, skip_verify })
}

pub(super) fn gelf(values: &Values<'_>) -> Result<Driver, Failure> {
    let address = values.parse("gelf-address", "an address such as udp://HOST:12201 or tcp://HOST:12201", |text| {
        let url = Url::parse(text)?;
        match url.scheme.as_str() {
            "udp" => url.host_port(None).map(Address::Udp),
            "tcp" => url.host_port(None).map(Address::Tcp),
            _ => None,
        }
    })?;
    let missing = || invalid("--log-opt: gelf-address is a required parameter").hint("add --log-opt gelf-address=udp://HOST:12201");
    let address = address.ok_or_else(missing)?;
    let (foreign, transport) = match address {
        Address::Udp(_) => (["gelf-tcp-max-reconnect", "gelf-tcp-reconnect-delay"], "TCP"),
        _ => (["gelf-compression-type", "gelf-compression-level"], "UDP"),
    };
    if let Some(key) = foreign.into_iter().find(|key| values.has(key)) {
        return Err(invalid(format!("--log-opt: {key} is only valid for {transport}")).hint("remove it, or change gelf-address"));
    }
    let compression = values.parse("gelf-compression-type", "gzip, zlib or none", |text| match text {
        "gzip" => Some(Compression::Gzip),
        "zlib" => Some(Compression::Zlib),
        "none" => Some(Compression::None),
        _ => None,
    })?;
    // Docker's default is the fastest level; -1 is the default of zlib.
    let level = values.number("gelf-compression-level", -1..=9_i32)?.map_or(1, |level| u32::try_from(level).unwrap_or(6));
    values.number("gelf-tcp-max-reconnect", 0..=i64::MAX)?;
    let delay_s = values.number("gelf-tcp-reconnect-delay", 0..=u64::from(u32::MAX))?;
    let timing = Timing { retry_wait: delay_s.filter(|seconds| *seconds > 0).map(Duration::from_secs), ..Timing::default() };
    Ok((address, Protocol::Gelf { compression: compression.unwrap_or(Compression::Gzip), level }, timing))
}

pub(super) fn fluentd(values: &Values<'_>) -> Result<Driver, Failure> {
    let expected = "an address such as HOST:24224, tcp://HOST:24224, tls://HOST:24224 or unix:///PATH";
    let address = values.parse("fluentd-address", expected, fluentd_address)?;
    let address = address.or_else(|| fluentd_address("")).ok_or_else(|| invalid("--log-opt: fluentd-address is missing"))?;
    // Messages are always sent asynchronously, and retried for as long as the local copy has them.
    values.boolean("fluentd-async")?;
    values.boolean("fluentd-async-connect")?;
    values.parse("fluentd-buffer-limit", "a size such as 1m", size)?;
    values.number("fluentd-max-retries", 0..=u32::MAX)?;
    let timing = Timing {
        retry_wait: values.duration("fluentd-retry-wait")?,
        write_timeout: values.duration("fluentd-write-timeout")?,
        read_timeout: values.duration("fluentd-read-timeout")?,
        reconnect_interval: values.duration("fluentd-async-reconnect-interval")?,
    };
    if timing.reconnect_interval.is_some_and(|interval| !(100..=10_000).contains(&interval.as_millis())) {
        return Err(invalid("--log-opt: fluentd-async-reconnect-interval must be between 100ms and 10s"));
    }
    let protocol = Protocol::Fluentd {
        request_ack: values.boolean("fluentd-request-ack")?.unwrap_or(false),
        sub_second_precision: values.boolean("fluentd-sub-second-precision")?.unwrap_or(false),
    };
    Ok((address, protocol, timing))
}

fn fluentd_address(text: &str) -> Option<Address> {
    let text = if text.contains("://") { text.to_owned() } else { format!("tcp://{text}") };
    let url = Url::parse(&text)?;
    let target = url.host_port(Some(FLUENTD_PORT)).filter(|_| url.path.is_empty());
    match url.scheme.as_str() {
        "tcp" => target.map(Address::Tcp),
        "tls" => target.map(|target| Address::Tls(target, Tls::default())),
        "unix" => url.socket_path().map(Address::Unix),
        _ => None,
    }
}
