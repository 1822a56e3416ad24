//! The DNS settings of a network or a container. Pure.

use std::net::IpAddr;

use rcon_proto::network_dns::NetworkDns;
use serde::{Deserialize, Serialize};

/// Servers, search domains and options. An empty list is unset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DnsSettings {
    /// Upstream servers.
    pub servers: Vec<IpAddr>,
    /// Search domains.
    pub search: Vec<String>,
    /// Options of `resolv.conf`.
    pub options: Vec<String>,
}

impl From<NetworkDns> for DnsSettings {
    fn from(NetworkDns { servers, search, options }: NetworkDns) -> Self {
        Self { servers, search, options }
    }
}

impl DnsSettings {
    /// These settings, with the unset ones taken from `fallback`.
    #[must_use]
    pub fn or(self, fallback: Self) -> Self {
        Self {
            servers: unless_empty(self.servers, fallback.servers),
            search: unless_empty(self.search, fallback.search),
            options: unless_empty(self.options, fallback.options),
        }
    }
}

fn unless_empty<T>(preferred: Vec<T>, fallback: Vec<T>) -> Vec<T> {
    if preferred.is_empty() { fallback } else { preferred }
}
