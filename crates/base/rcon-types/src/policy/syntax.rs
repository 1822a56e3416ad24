//! The text form of entries and lists. `Display` writes the canonical form, which parses to the same value.

use std::{collections::BTreeSet, fmt, net::IpAddr, str::FromStr};

use ipnet::IpNet;

use super::{Destination, DestinationRule, ENTRIES_MAX, Mode, Ports, Source, SourceRule};
use crate::{ContainerName, Failure, FailureKind, Protocol};

/// Stands for the empty list.
const NONE: &str = "none";
/// A service with one of these names is written `service:NAME`.
const KEYWORDS: [&str; 3] = [NONE, "service", "stack"];
/// How much of a bad entry an error repeats. Every valid entry is shorter.
const SHOWN_CHARS: usize = 100;

const SOURCE_FORMS: &str = "write SERVICE, stack:NAME or *, with an optional :PORT[-PORT][/udp], as in web:5432";
const DESTINATION_FORMS: &str =
    "write an address, a CIDR or internet, with an optional :PORT[-PORT][/udp], as in 10.0.0.0/8:5432 or [2001:db8::/32]:443";

/// Parses a list. Commas separate entries within a text, and `none` alone is the empty list.
///
/// # Errors
/// For a malformed or empty entry, `none` beside an entry, and more than [`ENTRIES_MAX`] entries.
pub fn parse_list<R: FromStr<Err = Failure> + Ord>(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Result<BTreeSet<R>, Failure> {
    let (mut rules, mut has_none) = (BTreeSet::new(), false);
    for text in texts {
        for entry in text.as_ref().split(',').map(str::trim) {
            if entry == NONE {
                has_none = true;
            } else {
                rules.insert(entry.parse::<R>()?);
            }
            if rules.len() > ENTRIES_MAX {
                let failure = invalid(format!("a list can have at most {ENTRIES_MAX} entries"));
                return Err(failure.hint("combine entries with a port range, a wider CIDR or stack:NAME"));
            }
        }
    }
    if has_none && !rules.is_empty() {
        return Err(invalid("`none` is the empty list, so it cannot stand beside an entry".to_owned()).hint("leave `none` out"));
    }
    Ok(rules)
}

/// A list as one text that [`parse_list`] reads back.
#[must_use]
pub fn format_list<R: fmt::Display>(rules: impl IntoIterator<Item = R>) -> String {
    let entries: Vec<String> = rules.into_iter().map(|rule| rule.to_string()).collect();
    if entries.is_empty() { NONE.to_owned() } else { entries.join(",") }
}

fn invalid(message: String) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS).collect::<String>().escape_debug().to_string()
}

fn invalid_entry(entry: &str, reason: &str, forms: &str) -> Failure {
    if entry.is_empty() {
        return invalid("an entry is empty".to_owned()).hint("write `none` for a list that allows nothing");
    }
    invalid(format!("invalid entry `{}`: {reason}", shown(entry))).hint(forms)
}

/// Digits only: `str::parse` also takes a sign.
fn number<N: FromStr>(text: &str) -> Option<N> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
}

fn split_at_colon(text: &str) -> (&str, Option<&str>) {
    text.split_once(':').map_or((text, None), |(head, rest)| (head, Some(rest)))
}

fn parse_ports(text: &str) -> Result<Ports, String> {
    let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol.parse::<Protocol>().map_err(|_| "the protocol must be tcp, udp or sctp")?;
    let port = |text: &str| number::<u16>(text).filter(|port| *port != 0).ok_or("a port must be a number from 1 to 65535");
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let (first, last) = (port(first)?, port(last)?);
    if first > last {
        return Err("the port range ends before it starts".to_owned());
    }
    Ok(Ports { protocol, first, last })
}

fn parse_name(text: &str) -> Result<String, String> {
    if text.parse::<ContainerName>().is_ok() && !text.contains('.') {
        return Ok(text.to_owned());
    }
    if parse_prefix(text).is_ok() {
        return Err("a client is named by its service, not by its address".to_owned());
    }
    Err("a name has 1 to 63 letters, digits, `_` and `-`, and starts with a letter or digit".to_owned())
}

fn parse_source_rule(text: &str) -> Result<SourceRule, String> {
    let (source, ports) = match split_at_colon(text) {
        ("*", ports) => (Source::Any, ports),
        (kind @ ("service" | "stack"), Some(rest)) => {
            let (name, ports) = split_at_colon(rest);
            let name = parse_name(name)?;
            (if kind == "stack" { Source::Stack(name) } else { Source::Service(name) }, ports)
        }
        (word, _) if KEYWORDS.contains(&word) => return Err(format!("`{word}` is a keyword; a service of that name is `service:{word}`")),
        (name, ports) => (Source::Service(parse_name(name)?), ports),
    };
    Ok(SourceRule { source, ports: ports.map(parse_ports).transpose()? })
}

fn parse_prefix(text: &str) -> Result<IpNet, String> {
    let (address, length) = text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
    let address = address.parse::<IpAddr>().map_err(|_| "it is no address or CIDR; host and service names cannot be destinations")?;
    if address.to_canonical() != address {
        return Err(format!("an IPv4-mapped address matches no packet; use {}", address.to_canonical()));
    }
    let Some(length) = length else { return Ok(IpNet::from(address)) };
    let prefix = number::<u8>(length).and_then(|length| IpNet::new(address, length).ok());
    let prefix = prefix.ok_or("the prefix length must be a number up to 32, or up to 128 for IPv6")?;
    if prefix.trunc() != prefix {
        return Err(format!("it has host bits set; the network is {}, the single address {address}", prefix.trunc()));
    }
    Ok(prefix)
}

fn parse_destination_rule(text: &str) -> Result<DestinationRule, String> {
    let (destination, ports) = match text.strip_prefix('[').map(|rest| rest.split_once(']')) {
        Some(None) => return Err("the closing bracket is missing".to_owned()),
        Some(Some((inside, ""))) => (inside, None),
        Some(Some((inside, rest))) => (inside, Some(rest.strip_prefix(':').ok_or("only :PORT can follow the closing bracket")?)),
        None if text.matches(':').count() > 1 => (text, None),
        None => split_at_colon(text),
    };
    let destination = if destination == "internet" { Destination::Internet } else { Destination::Network(parse_prefix(destination)?) };
    Ok(DestinationRule { destination, ports: ports.map(parse_ports).transpose()? })
}

impl FromStr for SourceRule {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        parse_source_rule(text).map_err(|reason| invalid_entry(text, &reason, SOURCE_FORMS))
    }
}

impl FromStr for DestinationRule {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        parse_destination_rule(text).map_err(|reason| invalid_entry(text, &reason, DESTINATION_FORMS))
    }
}

impl FromStr for Mode {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        match text {
            "enforce" => Ok(Self::Enforce),
            "audit" => Ok(Self::Audit),
            _ => Err(invalid(format!("`{}` is not a policy mode", shown(text))).hint("write enforce or audit")),
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Enforce => "enforce",
            Self::Audit => "audit",
        })
    }
}

/// `PORT[-PORT][/PROTOCOL]`, without the default `/tcp`.
impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.first)?;
        if self.last != self.first {
            write!(f, "-{}", self.last)?;
        }
        if self.protocol != Protocol::Tcp {
            write!(f, "/{}", self.protocol)?;
        }
        Ok(())
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("*"),
            Self::Service(name) if KEYWORDS.contains(&name.as_str()) => write!(f, "service:{name}"),
            Self::Service(name) => f.write_str(name),
            Self::Stack(name) => write!(f, "stack:{name}"),
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Internet => f.write_str("internet"),
            Self::Network(prefix) if prefix.prefix_len() == prefix.max_prefix_len() => write!(f, "{}", prefix.addr()),
            Self::Network(prefix) => write!(f, "{prefix}"),
        }
    }
}

impl fmt::Display for SourceRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ports {
            None => write!(f, "{}", self.source),
            Some(ports) => write!(f, "{}:{ports}", self.source),
        }
    }
}

impl fmt::Display for DestinationRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.destination, self.ports) {
            (destination, None) => write!(f, "{destination}"),
            (destination @ Destination::Network(IpNet::V6(_)), Some(ports)) => write!(f, "[{destination}]:{ports}"),
            (destination, Some(ports)) => write!(f, "{destination}:{ports}"),
        }
    }
}
