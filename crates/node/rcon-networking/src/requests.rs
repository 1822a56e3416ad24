//! What users ask of a container's networks, checked as far as that needs nobody else.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;
use rcon_proto::{convert, v1};
use rcon_types::{ContainerId, ContainerName, Failure, FailureKind};

use crate::{
    attachments::{NetworkMode, Requested},
    limits,
    local::{BRIDGE, Driver, LocalNetwork},
    name_settings::Link,
};

/// The network that is none.
const NONE: &str = "none";
/// The host's own.
const HOST: &str = "host";
/// Docker's other word for the network of containers that name none.
const DEFAULT: &str = "default";

/// Link-local addresses, driver options and links of one endpoint, each.
const MAX_ENDPOINT_OPTIONS: usize = 64;
/// The longest alias (RFC 1035 §2.3.4).
const MAX_ALIAS_BYTES: usize = 255;

fn invalid(message: String) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}

/// Understands the networks of a new container: those it is to be on, or whose namespace it shares. `resolve` finds other containers.
/// Refuses what cannot be: `none` and the like beside others, a network twice, malformed addresses and aliases.
///
/// # Errors
/// With what is wrong.
pub fn parse(
    wire: Vec<v1::NetworkAttachment>,
    resolve: impl FnOnce(&str) -> Result<ContainerId, Failure>,
) -> Result<(NetworkMode, Vec<Requested>), Failure> {
    if wire.len() > limits::NETWORKS_A_CONTAINER {
        return Err(invalid(format!("a container joins at most {} networks, not {}", limits::NETWORKS_A_CONTAINER, wire.len())));
    }
    if let Some(alone) = wire.iter().find(|attachment| stands_alone(&attachment.network)) {
        let name = &alone.network;
        if wire.len() > 1 {
            return Err(invalid(format!("`{name}` cannot be combined with other networks")));
        }
        if *alone != (v1::NetworkAttachment { network: name.clone(), ..Default::default() }) {
            return Err(invalid(format!(
                "with network `{name}` a container cannot have an address, an alias or any other endpoint option"
            )));
        }
        let mode = match name.strip_prefix("container:") {
            Some(other) => NetworkMode::Container(resolve(other)?),
            None if name == HOST => NetworkMode::Host,
            None => NetworkMode::Own,
        };
        return Ok((mode, Vec::new()));
    }
    let mut names = BTreeSet::new();
    let networks = wire.into_iter().map(|attachment| {
        let requested = one(attachment)?;
        if !names.insert(requested.network.clone()) {
            return Err(invalid(format!("network `{}` is named twice", requested.network)));
        }
        Ok(requested)
    });
    Ok((NetworkMode::Own, networks.collect::<Result<_, _>>()?))
}

/// Whether a network of this name excludes all others.
fn stands_alone(name: &str) -> bool {
    matches!(name, NONE | HOST) || name.starts_with("container:")
}

fn one(wire: v1::NetworkAttachment) -> Result<Requested, Failure> {
    if wire.aliases.len() > limits::ALIASES_A_NETWORK {
        return Err(invalid(format!("a container has at most {} aliases on a network", limits::ALIASES_A_NETWORK)));
    }
    let is_alias = |alias: &str| (1..=MAX_ALIAS_BYTES).contains(&alias.len()) && alias.bytes().all(|byte| byte.is_ascii_graphic());
    if let Some(alias) = wire.aliases.iter().find(|alias| !is_alias(alias)) {
        return Err(invalid(format!("invalid alias {alias:?}: it must have 1 to {MAX_ALIAS_BYTES} ASCII characters, and no spaces")));
    }
    let network = if wire.network == DEFAULT { BRIDGE.to_owned() } else { wire.network };
    if network == BRIDGE && !wire.aliases.is_empty() {
        return Err(invalid("network aliases are not supported on the default network `bridge`, which has no DNS names".to_owned())
            .hint("create a user-defined network with `rconctl network create`"));
    }
    if network == BRIDGE && !wire.links.is_empty() {
        return Err(
            invalid("links on the network `bridge` are set when a container is created".to_owned()).hint("use `rconctl run --link`")
        );
    }
    if [wire.link_local_ips.len(), wire.driver_options.len(), wire.links.len()].iter().any(|count| *count > MAX_ENDPOINT_OPTIONS) {
        return Err(invalid(format!("an endpoint has at most {MAX_ENDPOINT_OPTIONS} link-local addresses, driver options and links each")));
    }
    let link_local: BTreeSet<IpNet> = wire.link_local_ips.iter().map(|bytes| link_local(bytes)).collect::<Result<_, _>>()?;
    let malformed = |error: convert::Malformed| Failure::from_error(FailureKind::InvalidArgument, &error);
    let mac = if wire.mac.is_empty() { None } else { Some(convert::mac("mac", &wire.mac).map_err(malformed)?) };
    if let Some(mac) = mac.filter(|mac| mac.is_multicast()) {
        return Err(invalid(format!("{mac} is a multicast address")));
    }
    Ok(Requested {
        network,
        aliases: wire.aliases,
        ipv4: convert::ipv4("ip", &wire.ipv4).map_err(malformed)?,
        ipv6: convert::ipv6("ip6", &wire.ipv6).map_err(malformed)?,
        mac,
        reach: None,
        link_local: link_local.into_iter().collect(),
        driver_options: wire.driver_options,
        ignores_foreign_options: false,
        gateway_priority: wire.gateway_priority,
        links: wire.links.iter().map(|text| Link::parse(text)).collect::<Result<_, _>>()?,
    })
}

/// With the prefix lengths of RFC 3927 §2.1 and RFC 4291 §2.5.6.
fn link_local(bytes: &[u8]) -> Result<IpNet, Failure> {
    match convert::ip("link_local_ips", bytes).ok().flatten() {
        Some(address @ IpAddr::V4(v4)) if v4.is_link_local() => Ok(IpNet::new_assert(address, 16)),
        Some(address @ IpAddr::V6(v6)) if v6.is_unicast_link_local() => Ok(IpNet::new_assert(address, 64)),
        _ => Err(invalid("--link-local-ip takes an address from 169.254.0.0/16 or fe80::/10".to_owned())),
    }
}

/// Refuses endpoint options that a network cannot follow. `local` is the network, unless it is an overlay.
///
/// # Errors
/// With the flag and the reason.
pub(crate) fn check_for_driver(requested: &Requested, local: Option<&LocalNetwork>) -> Result<(), Failure> {
    let name = &requested.network;
    let needs_driver = |key: &String| !requested.ignores_foreign_options || key.starts_with("com.docker.");
    if requested.driver_options.keys().any(needs_driver) && local.is_none_or(|network| network.driver != Driver::Plugin) {
        return Err(invalid(format!("--driver-opt is for network plugins, and `{name}` has a built-in driver"))
            .hint("an interface's kernel parameters are set with --sysctl, such as net.ipv4.conf.eth0.rp_filter=2"));
    }
    let Some(network) = local else {
        for alias in &requested.aliases {
            ContainerName::parse_long(alias).map_err(|error| invalid(format!("alias on the overlay `{name}`: {error}")))?;
        }
        let refusal = || {
            invalid(format!("--link-local-ip cannot be used on `{name}`: an overlay drops packets from addresses that it did not assign"))
        };
        return if requested.link_local.is_empty() { Ok(()) } else { Err(refusal()) };
    };
    let lacks_ipv6 = !network.pools.is_empty() && network.pools.iter().all(|pool| pool.prefix.addr().is_ipv4());
    if lacks_ipv6 && requested.link_local.iter().any(|address| address.addr().is_ipv6()) {
        return Err(invalid(format!("--link-local-ip: network `{name}` has no IPv6")).hint("create it with --ipv6"));
    }
    Ok(())
}

/// The refusal of a network that was not made for standalone containers.
#[must_use]
pub(crate) fn not_attachable(network: &str) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, format!("network `{network}` was not created with --attachable"))
        .hint("only services may use it; create it again with --attachable")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> Vec<v1::NetworkAttachment> {
        names.iter().map(|name| v1::NetworkAttachment { network: (*name).to_owned(), ..Default::default() }).collect()
    }

    fn parse(wire: Vec<v1::NetworkAttachment>) -> Result<(NetworkMode, Vec<Requested>), Failure> {
        super::parse(wire, |_| Ok(ContainerId::from_bytes([7; 32])))
    }

    #[test]
    fn none_the_host_and_another_container_stand_alone() {
        assert_eq!(parse(named(&["none"])).unwrap(), (NetworkMode::Own, Vec::new()));
        assert_eq!(parse(named(&["host"])).unwrap().0, NetworkMode::Host);
        assert_eq!(parse(named(&["container:web"])).unwrap().0, NetworkMode::Container(ContainerId::from_bytes([7; 32])));
        for alone in ["none", "host", "container:web"] {
            assert!(parse(named(&[alone, "backend"])).is_err());
            let aliased = v1::NetworkAttachment { network: alone.into(), aliases: vec!["db".into()], ..Default::default() };
            assert!(parse(vec![aliased]).is_err());
        }
        assert_eq!(parse(named(&["backend", "front"])).unwrap().1.len(), 2);
        assert_eq!(parse(named(&["default"])).unwrap().1[0].network, "bridge");
    }

    #[test]
    fn what_cannot_be_is_refused_before_anything_is_made() {
        let bad = |attachment: v1::NetworkAttachment| parse(vec![attachment]).is_err();
        assert!(parse(named(&["backend", "backend"])).is_err());
        assert!(bad(v1::NetworkAttachment { network: "backend".into(), aliases: vec!["a b".into()], ..Default::default() }));
        assert!(bad(v1::NetworkAttachment { network: "backend".into(), ipv4: vec![1, 2].into(), ..Default::default() }));
        assert!(bad(v1::NetworkAttachment { network: "backend".into(), mac: vec![1, 0, 0, 0, 0, 1].into(), ..Default::default() }));
        let link_local = |bytes: [u8; 4]| v1::NetworkAttachment {
            network: "backend".into(),
            link_local_ips: vec![bytes.to_vec().into()],
            ..Default::default()
        };
        assert!(bad(link_local([10, 0, 0, 1])) && !bad(link_local([169, 254, 1, 1])));
        assert!(bad(v1::NetworkAttachment { network: "bridge".into(), aliases: vec!["db".into()], ..Default::default() }));
    }

    #[test]
    fn only_an_overlay_limits_the_characters_of_an_alias() {
        let aliases = vec!["_acme.example".into(), "*.example".into()];
        let (_, requested) = parse(vec![v1::NetworkAttachment { network: "front".into(), aliases, ..Default::default() }]).unwrap();
        assert!(check_for_driver(&requested[0], crate::test_worlds::local(1, "front").values().next()).is_ok());
        assert!(check_for_driver(&requested[0], None).unwrap_err().message.contains("_acme.example"));
    }
}
