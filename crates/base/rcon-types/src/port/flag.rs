//! `-p [[ADDRESS:]HOST:]CONTAINER[/PROTOCOL]` and `--expose CONTAINER[/PROTOCOL]`; each port may be a range.

use std::collections::BTreeMap;

use super::{ContainerPort, PortError, PortRange, Protocol, Publication};

impl Publication {
    /// What `-p` asks for, one value for each port of the container.
    ///
    /// # Errors
    /// When it has not the form, or ranges do not fit each other.
    pub fn from_flag(text: &str) -> Result<Vec<Self>, PortError> {
        if text.contains('=') {
            return Self::from_short_form(&short_form(text)?);
        }
        Self::from_short_form(text)
    }

    fn from_short_form(text: &str) -> Result<Vec<Self>, PortError> {
        // From the right: an IPv6 address has colons of its own, with or without brackets.
        let mut parts = text.rsplitn(3, ':');
        let (inside, host, address) =
            (parts.next().unwrap_or_default(), parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
        let parsed = (!address.is_empty()).then(|| bare.parse().map_err(|_| PortError::Address(address.to_owned())));
        let (inside, protocol) = split_protocol(inside);
        if inside.is_empty() {
            return Err(PortError::Empty(text.to_owned()));
        }
        let address = parsed.transpose()?;
        let container = PortRange::parse(inside).ok_or_else(|| PortError::Container(inside.to_owned()))?;
        let outside = match host {
            "" | "0" => None,
            _ => Some(PortRange::parse(host).ok_or_else(|| PortError::Host(host.to_owned()))?),
        };
        let protocol: Protocol = protocol.parse()?;
        let count = |range: PortRange| range.ports().len();
        if outside.is_some_and(|outside| count(container) > 1 && count(outside) != count(container)) {
            return Err(PortError::Ranges { container: inside.to_owned(), host: host.to_owned() });
        }
        let host_of = |offset: usize| match outside {
            // One port of the container takes any of several.
            Some(outside) if count(container) > 1 => outside.ports().nth(offset).and_then(|port| PortRange::new(port, port)),
            outside => outside,
        };
        let ports = container.ports().enumerate();
        Ok(ports.map(|(offset, port)| Self { address, host: host_of(offset), container: ContainerPort { port, protocol } }).collect())
    }
}

impl ContainerPort {
    /// What `--expose` and an image's `EXPOSE` ask for.
    ///
    /// # Errors
    /// When it has not the form.
    pub fn from_expose_flag(text: &str) -> Result<Vec<Self>, PortError> {
        let (ports, protocol) = split_protocol(text);
        let protocol = protocol.parse()?;
        let range = PortRange::parse(ports).ok_or_else(|| PortError::Expose(text.to_owned()))?;
        Ok(range.ports().map(|port| Self { port, protocol }).collect())
    }
}

/// `published=8080,target=80,protocol=tcp` in the short form. As in Docker, other keys mean nothing here.
fn short_form(text: &str) -> Result<String, PortError> {
    let mut values = BTreeMap::new();
    for part in text.split(',') {
        let pair = part.split_once('=').filter(|(key, _)| !key.is_empty());
        let (key, value) = pair.ok_or_else(|| PortError::Option(part.to_owned()))?;
        values.insert(key, value);
    }
    let value = |key: &str| values.get(key).copied();
    let (host, inside) = (value("published").unwrap_or_default(), value("target").unwrap_or_default());
    Ok(format!("{host}:{inside}/{}", value("protocol").unwrap_or("tcp")))
}

/// The ports, and the protocol's name.
fn split_protocol(text: &str) -> (&str, &str) {
    match text.split_once('/') {
        Some((ports, protocol)) if !protocol.is_empty() => (ports, protocol),
        Some((ports, _)) => (ports, "tcp"),
        None => (text, "tcp"),
    }
}
