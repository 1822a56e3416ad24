//! The address of a collector.

use std::{fmt, net::Ipv6Addr};

use super::Tls;

/// The host of an address that names none, such as `tcp://:514`.
const DEFAULT_HOST: &str = "127.0.0.1";

/// Where a collector listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// The syslog daemon of the node, at `/dev/log`.
    LocalSyslog,
    /// A UDP port.
    Udp(HostPort),
    /// A TCP port.
    Tcp(HostPort),
    /// A TCP port with TLS.
    Tls(HostPort, Tls),
    /// The path of a stream socket.
    Unix(String),
    /// The path of a datagram socket.
    UnixDatagram(String),
}

/// A name or an IP address, with a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    /// An IPv6 address has no brackets here.
    pub host: String,
    /// Never 0.
    pub port: u16,
}

/// The parts of `SCHEME://AUTHORITY/PATH`.
pub(super) struct Url<'a> {
    /// In lower case.
    pub(super) scheme: String,
    authority: &'a str,
    pub(super) path: &'a str,
}

impl<'a> Url<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://").filter(|_| !text.contains(char::is_control))?;
        let rest = rest.split(['?', '#']).next().unwrap_or_default();
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        Some(Self { scheme: scheme.to_ascii_lowercase(), authority, path })
    }

    /// `None` if it is malformed, or has no port and there is no default.
    pub(super) fn host_port(&self, default_port: Option<u16>) -> Option<HostPort> {
        let (host, port) = match self.authority.strip_prefix('[') {
            Some(rest) => {
                let (host, rest) = rest.split_once(']').filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok())?;
                (host, if rest.is_empty() { rest } else { rest.strip_prefix(':')? })
            }
            None => {
                let is_name = |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
                Some(self.authority.split_once(':').unwrap_or((self.authority, ""))).filter(|(host, _)| is_name(host))?
            }
        };
        let port = if port.is_empty() { default_port? } else { port.parse().ok().filter(|port| *port > 0)? };
        Some(HostPort { host: if host.is_empty() { DEFAULT_HOST } else { host }.to_owned(), port })
    }

    /// The path of a socket. `unix://dev/log` has none: its `dev` is a host.
    pub(super) fn socket_path(&self) -> Option<String> {
        (self.authority.is_empty() && !self.path.trim_start_matches('/').is_empty()).then(|| self.path.to_owned())
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocalSyslog => f.write_str("/dev/log"),
            Self::Udp(target) => write!(f, "udp://{target}"),
            Self::Tcp(target) => write!(f, "tcp://{target}"),
            Self::Tls(target, _) => write!(f, "tcp+tls://{target}"),
            Self::Unix(path) => write!(f, "unix://{path}"),
            Self::UnixDatagram(path) => write!(f, "unixgram://{path}"),
        }
    }
}
