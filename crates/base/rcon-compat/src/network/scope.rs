//! A network belongs to one host or to the cluster, and users see both kinds in one namespace. These rules combine the two.

use std::collections::BTreeSet;

use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, network_options};

use super::filter::Filter;
use crate::invalid;

/// Whether networks of this driver belong to the cluster.
#[must_use]
pub fn spans_hosts(driver: &str) -> bool {
    driver == "overlay"
}

/// The specification as the managers take it: Docker's driver option `encrypted` also sets a field. `host` lists this host's networks,
/// which the managers do not know.
///
/// # Errors
/// When a network of this host has the name, or the option is not a boolean.
pub fn cluster_spec(mut spec: v1::NetworkSpec, host: &[v1::HostNetwork]) -> Result<v1::NetworkSpec, Failure> {
    if host.iter().any(|network| network.scope == "local" && network.name == spec.name) {
        return Err(invalid(format!("this host has a local network named `{}`, which its containers would use instead", spec.name)));
    }
    let Some(value) = spec.options.get("encrypted") else { return Ok(spec) };
    match network_options::encrypted(value) {
        Some(true) => spec.encrypted = true,
        Some(false) if spec.encrypted => drop(spec.options.remove("encrypted")),
        Some(false) => {}
        None => return Err(invalid(format!("option `encrypted` must be true or false, not `{value}`"))),
    }
    Ok(spec)
}

/// The networks of both lists that match the filter, each once, sorted by name.
#[must_use]
pub fn merge(mut cluster: Vec<v1::HostNetwork>, host: Vec<v1::HostNetwork>, filter: &Filter) -> Vec<v1::HostNetwork> {
    let known: BTreeSet<String> = cluster.iter().map(|network| network.id.clone()).collect();
    cluster.extend(host.into_iter().filter(|network| !known.contains(&network.id)));
    cluster.retain(|network| filter.fits(network));
    cluster.sort_by(|one, other| one.name.cmp(&other.name));
    cluster
}

/// Combines what this host and, on a manager, the cluster answer for one name.
///
/// # Errors
/// When neither has the network, the cluster cannot be asked, or the name means two networks.
pub fn details(
    host: Result<v1::HostNetworkView, Failure>,
    cluster: Option<Result<v1::NetworkView, Failure>>,
) -> Result<v1::NetworkDetails, Failure> {
    match cluster {
        Some(Ok(_)) if host.as_ref().is_ok_and(|host| host.description.is_some()) => {
            Err(invalid("a local network and a cluster network have this name: `rconctl network ls` shows their ids"))
        }
        Some(Ok(cluster)) => Ok(v1::NetworkDetails { host: host.ok(), cluster: Some(cluster) }),
        Some(Err(failure)) if failure.kind != FailureKind::NotFound || host.is_err() => Err(failure),
        _ => Ok(v1::NetworkDetails { host: Some(host?), cluster: None }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encrypted_option_can_turn_encryption_on_but_never_off() {
        let encrypted = |field: bool, option: Option<&str>| {
            let options = option.map(|value| ("encrypted".to_owned(), value.to_owned())).into_iter().collect();
            cluster_spec(v1::NetworkSpec { encrypted: field, options, ..Default::default() }, &[])
                .map(|spec| (spec.encrypted, spec.options.len()))
        };
        assert_eq!(encrypted(false, None), Ok((false, 0)));
        assert_eq!(encrypted(false, Some("")), Ok((true, 1)));
        assert_eq!(encrypted(false, Some("1")), Ok((true, 1)));
        assert_eq!(encrypted(false, Some("false")), Ok((false, 1)));
        assert_eq!(encrypted(true, None), Ok((true, 0)));
        assert_eq!(encrypted(true, Some("false")), Ok((true, 0)));
        assert!(encrypted(false, Some("perhaps")).is_err());
    }
}
