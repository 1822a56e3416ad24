//! Ports of a container: wire ↔ types.

use rcon_types::{PortRange, Publication};

use crate::{
    convert::{self, Malformed},
    v1,
};

/// A publication as it travels.
#[must_use]
pub fn to_wire(publication: &Publication) -> v1::PortPublication {
    v1::PortPublication {
        address: publication.address.map(convert::ip_bytes).unwrap_or_default(),
        first_port: publication.host.map_or(0, |range| range.first().into()),
        last_port: publication.host.map_or(0, |range| range.last().into()),
        container_port: publication.container.to_string(),
    }
}

/// A publication that came over the wire.
///
/// # Errors
/// When a part of it cannot be what its comment in the `.proto` file says.
pub fn from_wire(publication: &v1::PortPublication) -> Result<Publication, Malformed> {
    let malformed = |field, why: &dyn ToString| Malformed { field, why: why.to_string() };
    let host = match (publication.first_port, publication.last_port) {
        (0, 0) => None,
        (first, last) => {
            let range = u16::try_from(first).ok().zip(u16::try_from(last).ok()).and_then(|(first, last)| PortRange::new(first, last));
            Some(range.ok_or_else(|| malformed("first_port", &format!("invalid port range {first} to {last}")))?)
        }
    };
    Ok(Publication {
        address: convert::ip("address", &publication.address)?,
        host,
        container: publication.container_port.parse().map_err(|error| malformed("container_port", &error))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_publication_survives_the_wire() {
        for publication in
            ["80", "127.0.0.1:8080:80/udp", "[::1]:8000-8010:80/sctp"].map(|flag| Publication::from_flag(flag).unwrap().remove(0))
        {
            assert_eq!(from_wire(&to_wire(&publication)), Ok(publication));
        }
        let backwards = v1::PortPublication { first_port: 2, last_port: 1, container_port: "80/tcp".into(), ..Default::default() };
        assert!(from_wire(&backwards).is_err() && from_wire(&v1::PortPublication::default()).is_err());
    }
}
