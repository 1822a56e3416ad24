//! The flags for `/etc/hosts` and `/etc/resolv.conf` of a new container.

use std::net::IpAddr;

use clap::Args;
use rcon_proto::{convert, v1};
use rcon_rules::container::names::one_host_each;

/// What a container finds beside what its networks say.
#[derive(Debug, Args)]
pub struct NameFlags {
    /// DNS server to use instead of the host's (repeatable)
    #[arg(long, value_name = "ADDRESS")]
    dns: Vec<IpAddr>,
    /// DNS search domain to use instead of the host's; `.` for none (repeatable)
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// DNS option for /etc/resolv.conf (repeatable)
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    dns_option: Vec<String>,
    /// Add an entry to /etc/hosts: NAME:ADDRESS; `host-gateway` stands for the host's address (repeatable)
    #[arg(long, value_name = "NAME:ADDRESS")]
    add_host: Vec<String>,
    /// Add a link to another container: CONTAINER[:ALIAS] (repeatable)
    #[arg(long, value_name = "CONTAINER")]
    link: Vec<String>,
}

impl NameFlags {
    /// As the agent is asked for them.
    pub fn into_settings(self) -> v1::NameSettings {
        v1::NameSettings {
            servers: self.dns.into_iter().map(convert::ip_bytes).collect(),
            search: self.dns_search,
            options: self.dns_option,
            extra_hosts: self.add_host.iter().flat_map(|text| one_host_each(text)).collect(),
            links: self.link,
        }
    }
}
