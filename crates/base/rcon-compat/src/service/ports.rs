//! Published ports of services: the syntax of `--publish`, and the column of `service ls` and `service ps`.

use rcon_proto::{convert, v1};
use rcon_rules::text::ip_text;
use rcon_types::{Failure, Publication};

use crate::invalid;

/// Parses `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]` or `published=…,target=…,protocol=…,mode=…`. Each port may be a range.
///
/// # Errors
/// When the text has neither form, or its ranges differ in length.
pub fn parse(text: &str) -> Result<Vec<v1::ServicePort>, Failure> {
    let (short, mode) = if text.contains('=') { long_form(text)? } else { (text.to_owned(), v1::PublishMode::Ingress) };
    let mut ports = Vec::new();
    for publication in Publication::from_flag(&short).map_err(|error| invalid(error.to_string()))? {
        // Unlike `run`, which picks one port of a range, a service is published on all of them.
        ports.extend(publication.host.map_or(0..=0, |range| range.ports()).map(|published| v1::ServicePort {
            protocol: publication.container.protocol.as_str().to_owned(),
            target: publication.container.port.into(),
            published: published.into(),
            mode: mode.into(),
            address: publication.address.map(convert::ip_bytes).unwrap_or_default(),
        }));
    }
    Ok(ports)
}

/// The short form of a list of fields, and its mode.
fn long_form(text: &str) -> Result<(String, v1::PublishMode), Failure> {
    let (mut published, mut target, mut protocol, mut mode) = ("", None, "tcp", v1::PublishMode::Ingress);
    for field in text.split(',') {
        let (key, value) = field
            .split_once('=')
            .filter(|(_, value)| !value.contains('='))
            .ok_or_else(|| invalid(format!("`{field}` is not KEY=VALUE")))?;
        match (key, value) {
            ("published", _) => published = value,
            ("target", _) => target = Some(value),
            ("protocol", _) => protocol = value,
            ("mode", "ingress") => mode = v1::PublishMode::Ingress,
            ("mode", "host") => mode = v1::PublishMode::Host,
            ("mode", _) => return Err(invalid(format!("mode `{value}` is neither ingress nor host"))),
            _ => return Err(invalid(format!("`{key}` is unknown; valid values: published, target, protocol and mode"))),
        }
    }
    let target = target.ok_or_else(|| invalid("target=PORT is required"))?;
    Ok((format!("{published}:{target}/{protocol}"), mode))
}

/// Ports as a table shows them, with consecutive ones as a range: `*:8080-8082->80-82/tcp, 127.0.0.1:53->53/udp`.
pub fn text<'a>(ports: impl IntoIterator<Item = &'a v1::ServicePort>) -> String {
    let mut sorted: Vec<_> = ports.into_iter().collect();
    sorted.sort_by_key(|port| (&port.protocol, &port.address, port.published));
    let is_next = |a: &&v1::ServicePort, b: &&v1::ServicePort| {
        (&a.protocol, &a.address) == (&b.protocol, &b.address)
            && b.published.checked_sub(a.published) == Some(1)
            && b.target.checked_sub(a.target) == Some(1)
    };
    let range = |first: u32, last: u32| if first == last { first.to_string() } else { format!("{first}-{last}") };
    let ranges = sorted.chunk_by(is_next).filter_map(|run| {
        let (first, last) = (run.first()?, run.last()?);
        let address = match ip_text(&first.address) {
            address if address.is_empty() => "*".to_owned(),
            address if address.contains(':') => format!("[{address}]"),
            address => address,
        };
        Some(format!("{address}:{}->{}/{}", range(first.published, last.published), range(first.target, last.target), first.protocol))
    });
    ranges.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_have_a_short_and_a_long_form() {
        for (flag, shown) in [
            ("8080:80", "*:8080->80/tcp"),
            ("53/udp", "*:0->53/udp"),
            ("8080-8082:80-82", "*:8080-8082->80-82/tcp"),
            ("8080-8081:80", "*:8080->80/tcp, *:8081->80/tcp"),
            ("127.0.0.1:80:80", "127.0.0.1:80->80/tcp"),
            ("[::1]:80:81/sctp", "[::1]:80->81/sctp"),
            ("target=80,published=8080,protocol=udp", "*:8080->80/udp"),
        ] {
            assert_eq!(text(&parse(flag).unwrap()), shown);
        }
        assert_eq!(parse("target=80").unwrap()[0].mode(), v1::PublishMode::Ingress);
        assert_eq!(parse("mode=host,target=80").unwrap()[0].mode(), v1::PublishMode::Host);
    }

    #[test]
    fn malformed_ports_are_refused() {
        for flag in ["", "http", "70000", "1-3:1-2", "80/icmp", "published=80", "target=80,mode=mesh", "target=80,x=1", "target=target=80"]
        {
            assert!(parse(flag).is_err(), "{flag}");
        }
    }
}
