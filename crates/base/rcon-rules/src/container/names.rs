//! The DNS settings and extra hosts of a container.

use std::net::IpAddr;

use rcon_proto::{convert, v1};
use rcon_types::Failure;

use crate::invalid;

/// Stands for the host's address in an extra host.
pub const HOST_GATEWAY: &str = "host-gateway";

/// The most DNS servers, search domains, DNS options, extra hosts and links of a container, each.
pub const MAX_ENTRIES: usize = 256;

/// Parses `NAME:ADDRESS` or `NAME=ADDRESS`. There is no address for [`HOST_GATEWAY`].
///
/// # Errors
/// When the name or the address is missing or malformed.
pub fn extra_host(text: &str) -> Result<(&str, Option<IpAddr>), Failure> {
    let (name, address) = split_host(text).ok_or_else(|| invalid(format!("host `{text}` is not NAME:ADDRESS")))?;
    let parsed = if address == HOST_GATEWAY { Ok(None) } else { address.parse().map(Some) };
    let parsed = parsed.map_err(|_| invalid(format!("host `{text}`: `{address}` is neither an IP address nor `{HOST_GATEWAY}`")))?;
    if !is_word(name) {
        return Err(invalid(format!("host `{text}` has no name")));
    }
    Ok((name, parsed))
}

/// A valid extra host in the form that services store, `NAME:ADDRESS`.
#[must_use]
pub fn stored_host(text: &str) -> Option<String> {
    extra_host(text).ok()?;
    split_host(text).map(|(name, address)| format!("{name}:{address}"))
}

/// `NAME:ADDRESS` for each name of `NAME [NAME…]:ADDRESS`.
#[must_use]
pub fn one_host_each(text: &str) -> Vec<String> {
    match text.split_once(['=', ':']).filter(|(names, _)| !names.trim().is_empty()) {
        Some((names, address)) => names.split_whitespace().map(|name| format!("{name}:{address}")).collect(),
        None => vec![text.to_owned()],
    }
}

/// The name and the address of an extra host, without the brackets of an IPv6 address.
pub fn split_host(text: &str) -> Option<(&str, &str)> {
    text.split_once(['=', ':']).map(|(name, address)| (name, address.trim().trim_matches(['[', ']'])))
}

/// The address of a DNS server.
///
/// # Errors
/// When the bytes are no IP address.
pub fn server(bytes: &[u8]) -> Result<IpAddr, Failure> {
    convert::ip("resolver", bytes).ok().flatten().ok_or_else(|| invalid("a DNS server must be an IP address"))
}

/// Checks everything but the targets of links.
///
/// # Errors
/// When a list is too long, or an entry is malformed.
pub fn check(names: &v1::NameSettings) -> Result<(), Failure> {
    let v1::NameSettings { servers, search, options, extra_hosts, links } = names;
    if [servers.len(), search.len(), options.len(), extra_hosts.len(), links.len()].iter().any(|count| *count > MAX_ENTRIES) {
        return Err(invalid(format!(
            "a container has at most {MAX_ENTRIES} DNS servers, search domains, DNS options, hosts and links each"
        )));
    }
    if let Some(word) = search.iter().chain(options).find(|word| !is_word(word)) {
        return Err(invalid(format!("`{word}` is not a single word")));
    }
    servers.iter().try_for_each(|bytes| server(bytes).map(drop))?;
    extra_hosts.iter().try_for_each(|text| extra_host(text).map(drop))
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extra_host_has_one_stored_form() {
        for text in ["db:::1", "db=::1", "db=[::1]", "db: ::1"] {
            assert_eq!(stored_host(text).as_deref(), Some("db:::1"), "{text}");
        }
        assert_eq!(extra_host("gw:host-gateway"), Ok(("gw", None)));
        for text in ["db", ":10.0.0.1", "db:", "a b:10.0.0.1", "db:elsewhere"] {
            assert_eq!(stored_host(text), None, "{text}");
        }
    }
}
