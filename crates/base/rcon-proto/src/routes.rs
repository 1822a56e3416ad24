//! Routes as managers, nodes and clients must agree on them: their normal form, their text form and their limits.

mod options;
mod parse;

use std::fmt;

pub use self::options::subnet;
pub use self::parse::{from_fields, normalise, parse, parse_key, take_label};
use crate::v1;

/// The TCP ports on which ingress nodes serve HTTP and HTTPS.
pub const INGRESS_PORTS: [u16; 2] = [80, 443];
/// The longest text in a node's report of its proxy.
pub const MAX_PROBLEM_BYTES: usize = 1024;
/// The most routes whose faults a node reports.
pub const MAX_ROUTE_FAULTS: usize = 128;
/// The most routes that a node reports as connected.
pub const MAX_CONNECTED_ROUTES: usize = 4096;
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

    /// Whether the proxy answers its requests, and no task gets them.
    #[must_use]
    pub fn is_redirect(&self) -> bool {
        !self.redirect.is_empty()
    }

    /// Whether it has `allow` or `auth`.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        !self.allow.is_empty() || !self.auth.is_empty()
    }

    /// Whether its host stands for any first label.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.host.starts_with("*.")
    }

    /// Whether it has more than a plain host, a path, a port, `protocol=h2c` and `tls=none`.
    #[must_use]
    pub fn has_options(&self) -> bool {
        let has_new_value = self.is_wildcard() || self.protocol() == v1::RouteProtocol::Https || self.tls() == v1::RouteTls::Passthrough;
        has_new_value || self.sticky || self.strip || self.is_redirect() || !self.allow.is_empty() || !self.auth.is_empty()
    }

    /// The fields of the long form that follow the port, without defaults.
    #[must_use]
    pub fn option_fields(&self) -> Vec<String> {
        let single = [
            (self.protocol() != v1::RouteProtocol::Http).then(|| format!("protocol={}", self.protocol().name())),
            (self.tls() != v1::RouteTls::Auto).then(|| format!("tls={}", self.tls().name())),
            self.is_redirect().then(|| format!("redirect={}", self.redirect)),
            self.sticky.then(|| "sticky".to_owned()),
            self.strip.then(|| "strip".to_owned()),
            (!self.auth.is_empty()).then(|| format!("auth={}", self.auth)),
        ];
        single.into_iter().flatten().chain(self.allow.iter().map(|subnet| format!("allow={subnet}"))).collect()
    }
}

impl v1::MeshRoute {
    /// Its route with the real host, which a leader of the previous format sends in `concealed_host`.
    #[must_use]
    pub fn revealed(&self) -> Option<v1::Route> {
        let route = self.route.clone()?;
        Some(if self.concealed_host.is_empty() { route } else { v1::Route { host: self.concealed_host.clone(), ..route } })
    }

    /// Its mesh port and those of its tasks, with repetitions.
    pub fn mesh_ports(&self) -> impl Iterator<Item = u32> {
        self.task_ports.iter().map(|task| task.mesh_port).chain([self.mesh_port])
    }
}

impl v1::Service {
    /// Whether it neither has a route nor lends one to another service.
    #[must_use]
    pub fn serves_no_route(&self) -> bool {
        self.mesh_routes.iter().all(|wire| wire.route.is_none())
    }

    /// Whether it has retired, and only waits for its tasks to stop. It then has no name in the cluster, and is not listed.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.is_retiring && self.serves_no_route()
    }
}

impl v1::ServiceSpec {
    /// The routes whose requests go to its tasks.
    #[must_use]
    pub fn task_routes(&self) -> Vec<v1::Route> {
        self.routes.iter().filter(|route| !route.is_redirect()).cloned().collect()
    }

    /// The names of the secrets in its routes' `auth`, with repetitions.
    pub fn password_files(&self) -> impl Iterator<Item = &str> {
        self.routes.iter().map(|route| route.auth.as_str()).filter(|name| !name.is_empty())
    }
}

/// `HOST[/PATH]:PORT`, or the long form if that cannot express it.
impl fmt::Display for v1::Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = self.option_fields();
        if options.is_empty() {
            return write!(f, "{}:{}", self.location(), self.port);
        }
        write!(f, "host={}", self.host)?;
        if self.path.len() > 1 {
            write!(f, ",path={}", self.path)?;
        }
        if !self.is_redirect() {
            write!(f, ",port={}", self.port)?;
        }
        options.iter().try_for_each(|field| write!(f, ",{field}"))
    }
}

impl v1::RouteProtocol {
    /// As users write it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::H2c => "h2c",
            Self::Https => "https",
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
            Self::Passthrough => "passthrough",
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
