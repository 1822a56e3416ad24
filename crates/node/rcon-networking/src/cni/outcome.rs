//! What plugins say that they have made (CNI specification 1.0, section 5). Pure; whatever they say ends in a place or an error.

use std::net::IpAddr;

use ipnet::IpNet;
use rcon_types::{Failure, FailureKind, MacAddr};
use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;

use crate::attachments::{Lease, Plugged};

/// Interfaces, addresses or routes of one result.
const MOST: usize = 256;

/// Why a result is not that of a container's place.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OutcomeError {
    /// Not what the specification says.
    #[error("the plugins' result is malformed: {0}")]
    Nonsense(String),
    /// The container was left out.
    #[error("the plugins created no interface `{0}` in the container")]
    NoInterface(String),
    /// Loopback, multicast and the like.
    #[error("the plugins gave the container the address {0}, which is not a host address")]
    Address(IpAddr),
}

impl From<OutcomeError> for Failure {
    fn from(error: OutcomeError) -> Self {
        Self::from_error(FailureKind::Internal, &error)
    }
}

#[derive(Deserialize)]
struct Made {
    #[serde(default)]
    interfaces: Option<Vec<Interface>>,
    #[serde(default)]
    ips: Option<Vec<Address>>,
    #[serde(default)]
    routes: Option<Vec<Route>>,
}

#[derive(Deserialize)]
struct Interface {
    name: String,
    #[serde(default)]
    mac: String,
    /// The container's namespace; empty for interfaces of the host.
    #[serde(default)]
    sandbox: String,
}

#[derive(Deserialize)]
struct Address {
    address: IpNet,
    #[serde(default)]
    gateway: Option<IpAddr>,
    /// A place in the list of interfaces.
    #[serde(default)]
    interface: Option<usize>,
}

#[derive(Deserialize)]
struct Route {
    dst: IpNet,
    #[serde(default)]
    gw: Option<IpAddr>,
}

/// A container's place, as the plugins tell it: what its `interface` has.
///
/// # Errors
/// When the result makes no sense, or the interface is not among what was made.
pub fn lease(result: &Value, interface: &str) -> Result<Lease, OutcomeError> {
    let result = Made::deserialize(result).map_err(|error| OutcomeError::Nonsense(error.to_string()))?;
    let (interfaces, addresses, routes) =
        (result.interfaces.unwrap_or_default(), result.ips.unwrap_or_default(), result.routes.unwrap_or_default());
    if [interfaces.len(), addresses.len(), routes.len()].iter().any(|count| *count > MOST) {
        return Err(OutcomeError::Nonsense(format!("it has more than {MOST} entries")));
    }
    let is_it = |made: &Interface| made.name == interface && !made.sandbox.is_empty();
    let position = interfaces.iter().rposition(is_it).ok_or_else(|| OutcomeError::NoInterface(interface.to_owned()))?;
    let mut plugged: Vec<Plugged> = Vec::new();
    for given in addresses.iter().filter(|given| given.interface.is_none_or(|index| index == position)) {
        let address = given.address.addr();
        if address.is_unspecified() || address.is_loopback() || address.is_multicast() {
            return Err(OutcomeError::Address(address));
        }
        if plugged.iter().any(|other| other.address.addr().is_ipv4() == address.is_ipv4()) {
            continue;
        }
        let out = routes.iter().filter(|route| route.dst.prefix_len() == 0 && route.dst.addr().is_ipv4() == address.is_ipv4());
        let gateway = given.gateway.or_else(|| out.into_iter().find_map(|route| route.gw));
        plugged.push(Plugged { address: given.address, gateway: gateway.filter(|gateway| gateway.is_ipv4() == address.is_ipv4()) });
    }
    // One that has none, such as a tunnel's.
    let mac = interfaces.get(position).and_then(|made| made.mac.parse().ok()).unwrap_or(MacAddr([0; 6]));
    Ok(Lease { addresses: plugged.iter().map(|plugged| plugged.address.addr()).collect(), mac, plugged })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_containers_place_is_read_from_what_the_plugins_made() {
        // As Debian's `bridge` with `host-local` answers.
        let result = json!({
            "cniVersion": "1.0.0",
            "interfaces": [
                {"name": "cni0", "mac": "5a:11:22:33:44:55"},
                {"name": "veth1", "mac": "5a:11:22:33:44:56"},
                {"name": "eth0", "mac": "5a:11:22:33:44:57", "sandbox": "/run/netns/one"}],
            "ips": [
                {"interface": 2, "address": "10.22.0.5/16", "gateway": "10.22.0.1"},
                {"interface": 2, "address": "fd00::5/64"},
                {"interface": 2, "address": "10.23.0.5/16", "gateway": "10.23.0.1"},
                {"interface": 0, "address": "10.22.0.1/16"}],
            "routes": [{"dst": "0.0.0.0/0"}, {"dst": "::/0", "gw": "fd00::1"}],
            "dns": {}
        });
        let Lease { addresses, mac, plugged } = lease(&result, "eth0").unwrap();
        assert_eq!(addresses, ["10.22.0.5".parse::<IpAddr>().unwrap(), "fd00::5".parse().unwrap()]);
        assert_eq!(mac.to_string(), "5a:11:22:33:44:57");
        let shown: Vec<String> = plugged.iter().map(|plugged| format!("{} via {:?}", plugged.address, plugged.gateway)).collect();
        assert_eq!(shown, ["10.22.0.5/16 via Some(10.22.0.1)", "fd00::5/64 via Some(fd00::1)"]);
    }

    #[test]
    fn results_that_cannot_be_are_refused() {
        let refused = |result: Value| lease(&result, "eth0").unwrap_err();
        let inside = json!([{"name": "eth0", "sandbox": "/run/netns/one"}]);
        assert!(matches!(refused(json!("done")), OutcomeError::Nonsense(_)));
        assert!(matches!(refused(json!({"interfaces": inside, "ips": [{"address": "10.0.0.1"}]})), OutcomeError::Nonsense(_)));
        assert_eq!(refused(json!({"interfaces": [{"name": "eth0"}]})), OutcomeError::NoInterface("eth0".into()));
        assert_eq!(refused(json!({"interfaces": null})), OutcomeError::NoInterface("eth0".into()));
        let loopback = json!({"interfaces": inside, "ips": [{"address": "127.0.0.1/8"}]});
        assert_eq!(refused(loopback), OutcomeError::Address("127.0.0.1".parse().unwrap()));
        let many = vec![json!({"name": "eth0", "sandbox": "x"}); MOST + 1];
        assert!(matches!(refused(json!({"interfaces": many})), OutcomeError::Nonsense(_)));
    }
}
