//! What a container finds in `/etc/hosts` and `/etc/resolv.conf`: as Docker writes them. Pure, but for reading the host's file.

use std::{
    fs::File,
    net::{IpAddr, SocketAddr, SocketAddrV6},
};

use nix::net::if_::if_nametoindex;
use rcon_engine::NetworkFiles;
use rcon_netplan::DNS_ADDRESS;
use rcon_proto::{convert, v1};
use rcon_rules::container::names::{self, HOST_GATEWAY};
use rcon_types::{ContainerId, ContainerName, Failure, FailureKind, text};
use serde::{Deserialize, Serialize};

use crate::{dns_settings::DnsSettings, host_routes};

/// The host's resolvers.
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// The port of DNS (RFC 1035 §4.2).
pub(crate) const DNS: u16 = 53;

/// What a user asked for beside what the networks say.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NameSettings {
    /// The host name that it was given, if any: others find it by that, too. Not so by the default one, or a rename would free no name.
    pub hostname: String,
    /// Its domain name, which completes the host name in `/etc/hosts`.
    pub domainname: String,
    /// Resolvers instead of the host's.
    pub servers: Vec<IpAddr>,
    /// Domains instead of the host's.
    pub search: Vec<String>,
    /// Options instead of the host's.
    pub options: Vec<String>,
    /// More lines of `/etc/hosts`; no address: the host's.
    pub extra_hosts: Vec<(String, Option<IpAddr>)>,
    /// Containers that are found under one more name by this one alone.
    pub links: Vec<Link>,
}

/// Another container, and what this one calls it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The other one, if this host had it when the link was made. The default network has no other way to find it.
    pub container: Option<ContainerId>,
    /// Its name, which other networks look up at each query.
    #[serde(default)]
    pub name: String,
    /// Its host name, for `/etc/hosts` on the default network.
    #[serde(default)]
    pub hostname: String,
    /// Its name here.
    pub alias: String,
}

impl Link {
    /// Parses `NAME[:ALIAS]`, also as Docker prints it: `/NAME:/PARENT/ALIAS`.
    ///
    /// # Errors
    /// When either part is no name.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let (name, alias) = text.split_once(':').unwrap_or((text, text));
        let parse = |name: &str| {
            let parsed = ContainerName::parse_long(name.rsplit('/').next().unwrap_or(name)).map(|name| name.to_string());
            parsed.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error).during("a link must be CONTAINER[:ALIAS]"))
        };
        Ok(Self { container: None, name: parse(name)?, hostname: String::new(), alias: parse(alias)? })
    }

    /// As the API shows it.
    #[must_use]
    pub fn to_wire(&self) -> String {
        format!("{}:{}", self.container.map_or_else(|| self.name.clone(), |id| id.to_string()), self.alias)
    }

    /// The names on its line of `/etc/hosts`, in Docker's order.
    fn hosts_names(&self) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        for name in [&self.alias, &self.hostname, &self.name] {
            if !name.is_empty() && !names.contains(name) {
                names.push(name.clone());
            }
        }
        names
    }
}

/// What a `resolv.conf` says (`resolv.conf(5)`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resolvers {
    /// In their order. One that routers announce may be a neighbour of the host, and means something together with an interface alone.
    pub servers: Vec<SocketAddr>,
    /// Domains.
    pub search: Vec<String>,
    /// Options.
    pub options: Vec<String>,
    /// The servers that run on this host, at one of its addresses.
    pub(crate) on_this_host: Vec<SocketAddr>,
}

/// A container's place, as far as its files need it.
#[derive(Debug, Clone, Copy)]
pub struct Place<'a> {
    /// Its host name.
    pub hostname: &'a str,
    /// Its addresses on all its networks.
    pub addresses: &'a [IpAddr],
    /// Whether it asks our name server.
    pub(crate) asks: bool,
    /// What `host-gateway` means.
    pub host: Option<IpAddr>,
    /// The containers that it links to on the default network, with their addresses there.
    pub(crate) linked: &'a [(ContainerId, IpAddr)],
}

impl NameSettings {
    /// Understands what a user asked for; `resolve` completes each link.
    ///
    /// # Errors
    /// When a name or an address is none.
    pub fn parse(wire: v1::NameSettings, resolve: impl Fn(Link) -> Result<Link, Failure>) -> Result<Self, Failure> {
        names::check(&wire)?;
        let host = |text: &String| names::extra_host(text).map(|(name, address)| (name.to_owned(), address));
        Ok(Self {
            hostname: String::new(),
            domainname: String::new(),
            servers: wire.servers.iter().map(|bytes| names::server(bytes)).collect::<Result<_, _>>()?,
            search: wire.search,
            options: wire.options,
            extra_hosts: wire.extra_hosts.iter().map(host).collect::<Result<_, _>>()?,
            links: wire.links.iter().map(|text| resolve(Link::parse(text)?)).collect::<Result<_, _>>()?,
        })
    }

    /// As they were asked for.
    #[must_use]
    pub fn to_wire(&self) -> v1::NameSettings {
        let host = |(name, address): &(String, Option<IpAddr>)| match address {
            Some(address) => format!("{name}:{address}"),
            None => format!("{name}:{HOST_GATEWAY}"),
        };
        v1::NameSettings {
            servers: self.servers.iter().map(|server| convert::ip_bytes(*server)).collect(),
            search: self.search.clone(),
            options: self.options.clone(),
            extra_hosts: self.extra_hosts.iter().map(host).collect(),
            links: self.links.iter().map(Link::to_wire).collect(),
        }
    }

    /// These settings, with each of servers, search domains and options that is unset taken from `inherited`.
    #[must_use]
    pub(crate) fn inheriting(&self, inherited: DnsSettings) -> Self {
        let own = DnsSettings { servers: self.servers.clone(), search: self.search.clone(), options: self.options.clone() };
        let DnsSettings { servers, search, options } = own.or(inherited);
        Self { servers, search, options, ..self.clone() }
    }

    /// The fully qualified host name, then its first label if it has several: `hostname -f` relies on that order.
    fn own_names(&self, hostname: &str) -> Vec<String> {
        let full = if self.domainname.is_empty() { hostname.to_owned() } else { format!("{hostname}.{}", self.domainname) };
        let short = full.split_once('.').map(|(short, _)| short.to_owned());
        [full].into_iter().chain(short).collect()
    }

    /// The domains that a container completes names with. A single dot is none.
    #[must_use]
    pub(crate) fn search_or(&self, host: &Resolvers) -> Vec<String> {
        let search = if self.search.is_empty() { &host.search } else { &self.search };
        search.iter().filter(|domain| *domain != ".").cloned().collect()
    }

    /// The files of a container.
    #[must_use]
    pub fn files(&self, place: Place<'_>, host: &Resolvers) -> NetworkFiles {
        let own_names = self.own_names(place.hostname);
        let own = place.addresses.iter().map(|address| (*address, own_names.clone()));
        let linked = self.links.iter().flat_map(|link| {
            let addresses = place.linked.iter().filter(|(container, _)| link.container == Some(*container));
            addresses.map(|(_, address)| (*address, link.hosts_names()))
        });
        let extra = self.extra_hosts.iter().filter_map(|(name, address)| Some((address.or(place.host)?, vec![name.clone()])));
        let mut options = if self.options.is_empty() { host.options.clone() } else { self.options.clone() };
        let nameservers = if place.asks {
            if !options.iter().any(|option| option.starts_with("ndots:")) {
                options.push("ndots:0".to_owned());
            }
            vec![IpAddr::V4(DNS_ADDRESS)]
        } else if self.servers.is_empty() {
            host.reachable(place.addresses.iter().any(IpAddr::is_ipv6))
        } else {
            self.servers.clone()
        };
        let hosts = extra.chain(linked).chain(own).collect();
        NetworkFiles { hosts, own_names, nameservers, search: self.search_or(host), options, ..NetworkFiles::default() }
    }
}

impl Resolvers {
    /// The host's.
    #[must_use]
    pub fn of_host() -> Self {
        let index = |name: &str| if_nametoindex(name).ok();
        let bytes = File::open(RESOLV_CONF).and_then(|file| text::read_bytes(file, text::FILE_LIMIT_BYTES)).unwrap_or_default();
        let mut found = Self::parse(&text::decode_lossy(&bytes), index);
        found.on_this_host = found.servers.iter().copied().filter(|server| host_routes::is_local(*server)).collect();
        found
    }

    /// Reads a `resolv.conf` as the resolver library does; `index` is that of one of the host's interfaces.
    #[must_use]
    pub fn parse(text: &str, index: impl Fn(&str) -> Option<u32>) -> Self {
        let server = |text: &str| match text.split_once('%') {
            None => Some(SocketAddr::new(text.parse().ok()?, DNS)),
            Some((address, interface)) => {
                let index = interface.parse().ok().or_else(|| index(interface))?;
                Some(SocketAddrV6::new(address.parse().ok()?, DNS, 0, index).into())
            }
        };
        let mut found = Self::default();
        for line in text.lines() {
            let words = line.split_whitespace().take_while(|word| !word.starts_with(['#', ';']));
            match words.collect::<Vec<_>>()[..] {
                ["nameserver", address, ..] => found.servers.extend(server(address)),
                // The last line of these counts.
                ["search" | "domain", ref domains @ ..] => found.search = domains.iter().map(ToString::to_string).collect(),
                ["options", ref options @ ..] => found.options.extend(options.iter().map(ToString::to_string)),
                _ => {}
            }
        }
        found
    }

    /// Whether there are some, and a container can reach none by itself: the host's own forwarder, such as systemd-resolved, or those of a
    /// network with IPv6 alone, where the container has none.
    #[must_use]
    pub(crate) fn are_all_out_of_reach(&self, has_ipv6: bool) -> bool {
        !self.servers.is_empty() && self.reachable(has_ipv6).is_empty()
    }

    /// Those that a container can reach by itself: not on the host's loopback, nor beside one of its interfaces.
    #[must_use]
    pub fn reachable(&self, has_ipv6: bool) -> Vec<IpAddr> {
        let is_open = |server: &&SocketAddr| match server {
            SocketAddr::V4(v4) => !v4.ip().is_loopback(),
            SocketAddr::V6(v6) => has_ipv6 && !v6.ip().is_loopback() && !v6.ip().is_unicast_link_local(),
        };
        self.servers.iter().filter(is_open).map(SocketAddr::ip).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host() -> Resolvers {
        let text = "# nameserver 192.0.2.9\nsearch old\nsearch example.com lan # comment\nnameserver 127.0.0.53\n  nameserver\tfd00::1 # comment\nnameserver fe80::1%eth0\nnameserver fe80::1%eth7\noptions edns0\n";
        Resolvers::parse(text, |name| (name == "eth0").then_some(2))
    }

    const ADDRESSES: [IpAddr; 1] = [IpAddr::V4(std::net::Ipv4Addr::new(172, 17, 0, 2))];

    fn place(asks: bool) -> Place<'static> {
        Place { hostname: "abc", addresses: &ADDRESSES, asks, host: "172.17.0.1".parse().ok(), linked: &[] }
    }

    #[test]
    fn the_hosts_resolvers_are_read_as_the_resolver_library_reads_them() {
        let host = host();
        let servers = ["127.0.0.53:53", "[fd00::1]:53", "[fe80::1%2]:53"].map(|server| server.parse::<SocketAddr>().unwrap());
        assert_eq!(host.servers, servers);
        assert_eq!((host.search.join(" "), host.options.join(" ")), ("example.com lan".to_owned(), "edns0".to_owned()));
    }

    #[test]
    fn what_was_asked_for_is_told_as_it_was_asked_for() {
        let asked = v1::NameSettings {
            servers: vec![convert::ip_bytes("fd00::53".parse().unwrap())],
            search: vec!["lan".into()],
            options: vec!["ndots:1".into()],
            extra_hosts: vec!["one:192.0.2.1".into(), "six:fd00::1".into(), "host:host-gateway".into()],
            links: Vec::new(),
        };
        let understood = NameSettings::parse(asked.clone(), |_| unreachable!()).unwrap();
        assert_eq!(understood.to_wire(), asked);
    }

    #[test]
    fn files_say_what_dockers_say() {
        let both = [ADDRESSES[0], "fd01::2".parse().unwrap()];
        let plain = NameSettings::default().files(Place { addresses: &both, ..place(false) }, &host());
        assert_eq!(plain.nameservers, ["fd00::1".parse::<IpAddr>().unwrap()], "the host's loopback is not the container's");
        let plain = NameSettings::default().files(place(false), &host());
        assert_eq!(plain.hosts, [("172.17.0.2".parse().unwrap(), vec!["abc".to_owned()])]);
        let named = NameSettings::default().files(place(true), &host());
        assert_eq!((named.nameservers[0].to_string(), named.options.join(" ")), ("127.0.0.11".to_owned(), "edns0 ndots:0".to_owned()));
        assert_eq!(named.search, ["example.com", "lan"]);
    }

    #[test]
    fn a_container_without_ipv6_reaches_no_resolver_that_has_nothing_else() {
        let out_of_reach = |text: &str, has_ipv6| Resolvers::parse(text, |_| Some(2)).are_all_out_of_reach(has_ipv6);
        assert!(out_of_reach("nameserver fd00::1", false) && !out_of_reach("nameserver fd00::1", true));
        assert!(out_of_reach("nameserver fe80::1%eth0", true), "a neighbour of the host alone");
        assert!(out_of_reach("nameserver 127.0.0.53", true) && !out_of_reach("nameserver fd00::1\nnameserver 192.0.2.1", false));
        assert!(!out_of_reach("", false), "there is nobody to ask");
    }

    #[test]
    fn flags_go_over_what_the_host_says() {
        let wire = v1::NameSettings {
            servers: vec![vec![9, 9, 9, 9].into()],
            search: vec![".".into()],
            options: vec!["ndots:3".into()],
            extra_hosts: vec!["db:10.0.0.9".into(), "host=host-gateway".into(), "six:[fd00::9]".into()],
            links: vec!["other:db2".into()],
        };
        let id = ContainerId::from_bytes([1; 32]);
        let settings = NameSettings::parse(wire, |link| Ok(Link { container: Some(id), ..link })).unwrap();
        let files = settings.files(place(false), &host());
        assert_eq!(files.nameservers, ["9.9.9.9".parse::<IpAddr>().unwrap()]);
        assert!(files.search.is_empty() && files.options == ["ndots:3"]);
        let hosts: Vec<String> = files.hosts.iter().map(|(address, names)| format!("{address} {}", names.join(" "))).collect();
        assert_eq!(hosts, ["10.0.0.9 db", "172.17.0.1 host", "fd00::9 six", "172.17.0.2 abc"]);
        assert_eq!(settings.links, [Link { container: Some(id), name: "other".into(), hostname: String::new(), alias: "db2".into() }]);
    }

    #[test]
    fn hosts_has_links_and_the_qualified_name_in_dockers_order() {
        let id = ContainerId::from_bytes([1; 32]);
        let link = Link { container: Some(id), hostname: "dbhost".into(), ..Link::parse("/db:/web/store").unwrap() };
        let settings = NameSettings { domainname: "corp.test".into(), links: vec![link], ..NameSettings::default() };
        let linked = [(id, "172.17.0.9".parse().unwrap())];
        let files = settings.files(Place { linked: &linked, ..place(false) }, &host());
        let hosts: Vec<String> = files.hosts.iter().map(|(address, names)| format!("{address} {}", names.join(" "))).collect();
        assert_eq!(hosts, ["172.17.0.9 store dbhost db", "172.17.0.2 abc.corp.test abc"]);
    }

    #[test]
    fn what_would_break_a_file_is_refused() {
        let refuse = |wire| NameSettings::parse(wire, |_| Err(Failure::new(FailureKind::NotFound, "no"))).is_err();
        assert!(refuse(v1::NameSettings { extra_hosts: vec!["db".into()], ..Default::default() }));
        assert!(refuse(v1::NameSettings { extra_hosts: vec!["db:x".into()], ..Default::default() }));
        assert!(refuse(v1::NameSettings { extra_hosts: vec!["a b:10.0.0.1".into()], ..Default::default() }));
        assert!(refuse(v1::NameSettings { search: vec!["a\nnameserver 6.6.6.6".into()], ..Default::default() }));
        assert!(refuse(v1::NameSettings { links: vec!["nobody".into()], ..Default::default() }));
        assert!(refuse(v1::NameSettings { servers: vec![vec![1].into()], ..Default::default() }));
    }
}
