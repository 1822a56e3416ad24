//! Keeps a daemon in a test lab from contacting registries outside it (`docs/testing.md`).

use std::net::IpAddr;

use ipnet::IpNet;

/// The lab's networks in CIDR form, separated by commas. Only a lab sets it.
const VARIABLE: &str = "RCON_LAB_NETWORKS";

/// Refuses a host name or address that is outside the lab, if the daemon runs in one. Resolves nothing.
pub(super) fn check(host: &str) -> Result<(), String> {
    match std::env::var(VARIABLE) {
        Ok(networks) if !covers(&networks, host) => {
            Err(format!("`{host}` is outside the lab, whose daemons refuse such registries ({VARIABLE})"))
        }
        _ => Ok(()),
    }
}

fn covers(networks: &str, host: &str) -> bool {
    let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() else { return host == "localhost" };
    networks.split(',').any(|network| network.parse::<IpNet>().is_ok_and(|network| network.contains(&address)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_localhost_and_addresses_in_the_networks_are_inside_the_lab() {
        let is_inside = |host| super::covers("10.99.0.0/16,fd00:99::/64", host);
        assert_eq!(["localhost", "10.99.0.11", "[fd00:99::11]"].map(is_inside), [true; 3]);
        assert_eq!(["registry-1.docker.io", "10.98.0.11", "[fd00::1]", "10.99.0.11.test", ""].map(is_inside), [false; 5]);
    }
}
