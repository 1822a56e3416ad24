//! Routes as managers, nodes and clients must agree on them: their normal form, their text form and their limits.

mod parse;

use std::fmt;

pub use self::parse::{from_fields, normalise, parse, parse_key, take_label};
use crate::v1;

/// The feature level that brought routes.
pub const ROUTES_LEVEL: u32 = 6;
/// The TCP ports on which ingress nodes serve HTTP and HTTPS.
pub const INGRESS_PORTS: [u16; 2] = [80, 443];
/// The longest text in a node's report of its proxy.
pub const MAX_PROBLEM_BYTES: usize = 1024;
/// The most routes whose faults a node reports.
pub const MAX_ROUTE_FAULTS: usize = 128;
/// The most routes that a node reports as connected.
pub const MAX_CONNECTED_ROUTES: usize = 4096;
/// The feature level from which nodes report them.
pub const CONNECTED_ROUTES_LEVEL: u32 = 7;
/// The most routes of a service.
pub const MAX_SERVICE_ROUTES: usize = 100;
/// The service label that stands for routes in Docker's formats. It is never stored as a label.
pub const ROUTES_LABEL: &str = "rcon.routes";
/// Default of `IngressSettings.acme_directory`.
pub const DEFAULT_ACME_DIRECTORY: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The value of [`ROUTES_LABEL`].
#[must_use]
pub fn label(routes: &[v1::Route]) -> String {
    routes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// The port of the proxy that a published port would take, in either mode.
#[must_use]
pub fn ingress_port(port: &v1::ServicePort) -> Option<u16> {
    INGRESS_PORTS.into_iter().find(|own| port.published == u32::from(*own) && port.protocol == "tcp")
}

/// Identifies a route in a node's description: its 32-bit FNV-1a hash. Nodes of different releases compare it, so it must never change.
#[must_use]
pub fn fingerprint(host: &str, path: &str, service: &str) -> u32 {
    let bytes = [host, path, " ", service].into_iter().flat_map(str::bytes);
    bytes.fold(0x811c_9dc5, |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

impl v1::Route {
    /// Its host and path, which no other route of the cluster has.
    #[must_use]
    pub fn key(&self) -> (&str, &str) {
        (&self.host, &self.path)
    }

    /// `HOST[/PATH]`
    #[must_use]
    pub fn location(&self) -> String {
        format!("{}{}", self.host, self.path.trim_end_matches('/'))
    }
}

/// `HOST[/PATH]:PORT`, or the long form if that cannot express it.
impl fmt::Display for v1::Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if (self.protocol(), self.tls()) == (v1::RouteProtocol::Http, v1::RouteTls::Auto) {
            return write!(f, "{}:{}", self.location(), self.port);
        }
        write!(f, "host={}", self.host)?;
        if self.path.len() > 1 {
            write!(f, ",path={}", self.path)?;
        }
        write!(f, ",port={}", self.port)?;
        if self.protocol() != v1::RouteProtocol::Http {
            write!(f, ",protocol={}", self.protocol().name())?;
        }
        if self.tls() != v1::RouteTls::Auto {
            write!(f, ",tls={}", self.tls().name())?;
        }
        Ok(())
    }
}

impl v1::RouteProtocol {
    /// As users write it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::H2c => "h2c",
        }
    }
}

impl v1::RouteTls {
    /// As users write it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::None => "none",
        }
    }
}

impl v1::IngressSettings {
    /// The URL of the ACME directory.
    #[must_use]
    pub fn directory(&self) -> &str {
        if self.acme_directory.is_empty() { DEFAULT_ACME_DIRECTORY } else { &self.acme_directory }
    }
}

impl v1::Node {
    /// Whether its release can run the proxy, and take a proxy's connections for its tasks.
    #[must_use]
    pub fn supports_routes(&self) -> bool {
        self.description.as_ref().is_some_and(|described| described.feature_level >= ROUTES_LEVEL)
    }
}
